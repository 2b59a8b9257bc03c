"""The page for CTP programs finds a library's version, and downloads its replacement."""

from __future__ import annotations

import re
import zipfile
from pathlib import Path
from typing import Any

import pytest
from playwright.sync_api import expect

from api.ctp.library.binaries import examine
from node.server.up_hooks import ctp_port
from tests.api.ctp.stand_ins import elf, pe
from tests.api.web.conftest import Market, OpenPage, call

pytestmark = pytest.mark.integration


@pytest.mark.timeout(1_200)  # for zig's first build
def test_a_student_gets_the_libraries_and_the_settings(open_page: OpenPage, market: Market, tmp_path: Path) -> None:
    def without_windows(route: Any) -> None:
        answer = route.fetch().json()
        answer["data"]["systems"] = ["linux"]
        route.fulfill(json=answer)

    name, trader, _ = market.trader()
    phone = {"width": 390, "height": 800}
    page = open_page("ctp", trader, lambda page: page.route("**/api/ctp", without_windows), viewport=phone)
    main, button = page.locator("main"), page.get_by_role("button", name="Download")
    expect(page.get_by_text("Choose the file…")).to_be_visible()
    expect(main).to_contain_text("No front has been announced")
    with ctp_port.announce(market.cluster.config.data_dir, 8_401):
        page.reload()
        expect(page.locator("dd code")).to_have_text(["tcp://127.0.0.1:8401", "main", name])
    assert ctp_port.announced(market.cluster.config.data_dir) is None

    for library, text in (
        (pe("Trader", bits=32), "is a 32-bit library"),
        (pe("Trader", "V1.6.3"), "CTP Mini"),
        (elf("Trader", "v6.7.1_20230613"), "is CTP 6.7.1, which this exchange does not know"),
        (pe("Trader", "v3.7.0_20230901"), "stock option"),
        (pe("Md", "v6.3.19_P1_20200106"), re.compile(r"is CTP 6\.3\.19\..*pip install 'qaexchange\[ctp\]'")),
        (elf("Trader", "v6.6.9_20220820"), "is CTP 6.6.9."),
    ):
        expect(button).to_be_disabled()
        page.locator("input[type=file]").set_input_files({"name": "a", "mimeType": "", "buffer": library})
        expect(main).to_contain_text(text)
        assert page.evaluate("document.documentElement.scrollWidth") <= phone["width"]
    with page.expect_download(timeout=1_000_000) as download:
        button.click()
    assert download.value.suggested_filename == "qaexchange-ctp-6.6.9-linux.zip"
    library = examine(Path(zipfile.ZipFile(download.value.path()).extract("libthosttraderapi_se.so", tmp_path)))
    assert library is not None
    assert (library.is_ours, library.version, library.fault) == (True, "6.6.9", "")


@pytest.mark.parametrize(
    ("names", "shown"),
    [(["期货实训"], "期货实"), (["Cup #2"], "Cup"), (["Finance 101", "Finance 102"], re.compile(r"^\d{8}$"))],
    ids=["long", "a later round", "ambiguous"],
)
def test_the_broker_id_chooses_the_account(open_page: OpenPage, market: Market, names: list[str], shown: Any) -> None:
    trader = market.trader()[1]
    opened = [call(trader, "POST", "/api/account/open", account_name=name, init_cash=5) for name in names]
    page, account_id = open_page("ctp", trader), opened[-1]["account_id"]
    page.locator(f"select:has(option[value={account_id}])").select_option(account_id)
    expect(page.locator("dd code").first).to_have_text(shown)
