"""Seeing the market: as a visitor, in the watch list and the charts, and steering a simulation from the console."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import trio
from playwright.sync_api import Page, expect

from node.ops.local.cluster import LocalCluster
from tests.api.web.conftest import COPPER, Market, OpenPage, call
from tests.api.web.test_pages import check

pytestmark = pytest.mark.integration


DRAWINGS_KEY = f"Object.keys(localStorage).find((key) => key.startsWith('drawings {COPPER} '))"  # ends with the user
DRAWINGS = f"JSON.parse(localStorage[{DRAWINGS_KEY}] ?? '[]')"


@pytest.fixture(scope="module")
def market(browser: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Market]:
    """One node with the generated market and a short history."""
    cluster = LocalCluster.temporary(tmp_path_factory.mktemp("cluster"), nodes=1)
    cluster.start()
    try:
        market = Market(cluster)
        call(market.admin(), "POST", "/admin/generator/start", seed=7, history_days=1)
        yield market
    finally:
        trio.run(cluster.stop)


def drawn(page: Page, *names: str) -> None:
    page.wait_for_function(f"(names) => {DRAWINGS}.map((one) => one.name).join() === names", arg=",".join(names))


def test_a_visitor_sees_live_prices_and_charts_and_then_logs_in(open_page: OpenPage, tools: Path) -> None:
    page = open_page()
    expect(page.locator(".watchlist li").first).to_contain_text("Copper")  # this cluster lists no gold
    page.locator(".watchlist a", has_text="cu2701").click()
    expect(page.locator(".top h1")).to_contain_text(COPPER)
    expect(page.locator(".top h1")).to_contain_text("Simulated")
    expect(page.locator(".level:enabled")).to_have_count(10)
    expect(page.locator(".ticket")).to_have_count(0)
    newest = page.locator(".tape li").first
    expect(newest).not_to_have_text(newest.text_content() or "")  # the socket delivers trades

    page.get_by_role("button", name="Intraday").click()
    expect(page.locator(".intraday svg")).to_contain_text("70000Prev. settlement")
    expect(page.locator(".legend")).to_contain_text(re.compile(r"Average (69|70)\d\d\d.*Open interest \d"))

    page.evaluate((tools / "axe-core" / "axe.min.js").read_text("utf-8"))
    check(page, "visitor", "html")
    page.set_viewport_size({"width": 390, "height": 800})
    page.get_by_role("button", name="5m", exact=True).click()  # the toolbar must stay visible on a phone
    expect(page.locator(".chart canvas").first).to_be_attached()
    check(page, "chart", ".chart")
    assert page.evaluate("document.documentElement.scrollWidth") <= 390

    page.get_by_role("button", name="Watchlist SHFE.cu2701").click()
    expect(page.locator(".watchlist li").first).to_contain_text("cu2701")
    page.get_by_role("button", name="Try it now").click()
    expect(page.locator(".ticket")).to_be_visible()
    expect(page.locator("#link")).to_have_text("connected")
    expect(newest).not_to_have_text(newest.text_content() or "")  # the new socket has the same subscriptions


@pytest.mark.slow
def test_drawings_are_kept_and_can_be_made_without_a_pointer(open_page: OpenPage) -> None:
    page = open_page(f"trade/{COPPER}")
    page.locator(".chart canvas").first.wait_for()
    while not page.evaluate(f"{DRAWINGS}.length"):  # the key does nothing until the bars have loaded
        page.get_by_role("button", name="Trend line").press("Enter")
    drawn(page, "segment")
    page.get_by_role("button", name="Horizontal line").click()
    page.locator(".chart").click(position={"x": 200, "y": 150})
    drawn(page, "segment", "horizontalStraightLine")
    expect(page.get_by_role("button", name="Horizontal line")).to_have_attribute("aria-pressed", "false")
    page.reload()
    page.locator(".chart canvas").first.wait_for()
    page.get_by_role("button", name="Delete the selected or newest drawing").click()
    drawn(page, "segment")


def test_the_console_sends_the_scenario_that_it_shows(open_page: OpenPage, market: Market) -> None:
    admin = market.admin()
    page = open_page("admin/simulation", admin)
    page.get_by_role("combobox", name="Product").select_option("DCE.m")
    page.get_by_label("Price change in %").fill("-1.1")
    page.get_by_role("button", name="Start scenario").click()
    expect(page.get_by_role("row", name="Soybean meal (m)")).to_contain_text("Trend -1.10%")
    products = call(admin, "GET", "/admin/generator")["products"]
    assert [(one["product"], one["scenario"]["change"]) for one in products if one["scenario"]] == [("DCE.m", -0.011)]
    page.get_by_role("button", name="End scenario").click()
    expect(page.get_by_role("button", name="End scenario")).to_have_count(0)


def answer_after_the_next_request(page, pattern):
    """Act like a link that takes longer than the page's polling interval."""
    waiting = []

    def delay(route):
        waiting.append(route)
        if len(waiting) > 1:
            waiting.pop(0).continue_()

    page.route(pattern, delay)


@pytest.mark.slow
def test_administrators_control_a_recording_in_the_terminal(
    open_page: OpenPage, market: Market, tmp_path: Path
) -> None:
    rows = [f"rb2405,2024-01-02 09:{n // 60:02d}:{n % 60:02d},3960,{n},3960,5,3961,5\n" for n in range(1, 3_000)]
    (tmp_path / "ticks.csv").write_text(
        "symbol,datetime,last,volume,bid1,bid_volume1,ask1,ask_volume1\n" + "".join(rows)
    )
    admin = market.admin()
    play = ["market", "play", tmp_path / "ticks.csv", "--paused", "--config", market.cluster.config.path]
    token = {"QAEXCHANGE_TOKEN": admin.headers["Authorization"].removeprefix("Bearer ")}
    subprocess.run([sys.executable, "-m", "node", *play], env=os.environ | token, check=True, capture_output=True)
    page, visitor = open_page("trade/SHFE.rb2405", admin), open_page("trade/SHFE.rb2405")
    expect(visitor.locator(".playback")).to_contain_text("paused")
    expect(visitor.locator(".playback button")).to_have_count(0)
    answer_after_the_next_request(visitor, "**/api/market/playback")
    before = call(admin, "GET", "/api/market/playback")["time_ns"]
    page.get_by_role("button", name="+10 s").click()
    expect(page.locator(".playback time")).to_have_text(re.compile("2024-01-02 09:00:1[01]"))
    assert call(admin, "GET", "/api/market/playback")["time_ns"] == before + 10 * 10**9
    page.get_by_label("Speed").select_option("10")
    page.get_by_role("button", name="Resume").click()
    expect(visitor.locator(".playback")).to_contain_text("10×")
    page.get_by_role("button", name="Pause").click()
    expect(visitor.locator(".playback")).to_contain_text("paused")


def test_the_market_page_groups_main_contracts_and_finds_every_month(market: Market, open_page: OpenPage) -> None:
    admin = market.admin()
    for code in ("rb3505", "rb3510"):
        call(admin, "POST", "/admin/instrument/create", instrument_id=f"SHFE.{code}", pre_settlement=3000)
    page = open_page("market", admin)
    rows = page.locator("tbody tr")
    expect(rows.first).to_have_text("SHFE · Base metals")
    expect(rows.filter(has_text="SHFE")).to_contain_text(["Base metals", COPPER, "Ferrous", "rb3505"])
    expect(rows.filter(has_text="rb3510")).to_have_count(0)
    page.get_by_role("button", name="Every month").click()
    expect(rows.filter(has_text="rb3510")).to_have_count(1)
    page.get_by_role("button", name="Main contracts").click()
    page.get_by_role("searchbox", name="Filter").fill("rb35")
    expect(rows).to_contain_text(["Ferrous", "rb3505", "rb3510"])
