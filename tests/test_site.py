"""The manual builds as a site, which can be searched and needs no other host. A broken link fails the build."""

from __future__ import annotations

import importlib.util
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

import qaexchange
from qaexchange.operation import Operation

pytestmark = pytest.mark.integration

ROOT = Path(__file__).parents[1]
(OPTIONS,) = re.findall(r"sphinx-build (.+) \. build/site", (ROOT / "CONTRIBUTING.md").read_text("utf-8"))


def require(found: object, remedy: str) -> None:
    if not found:
        (pytest.fail if os.environ.get("CI") else pytest.skip)(f"the site is not tested: {remedy}")


def build(source: Path, target: Path) -> subprocess.CompletedProcess[str]:
    require(importlib.util.find_spec("sphinx"), "install the extra `docs`")
    command = [sys.executable, "-m", "sphinx", *OPTIONS.split(), source, target]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True)


def write(directory: Path, pages: dict[str, str]) -> Path:
    (directory / "docs").mkdir(parents=True)
    for name, text in pages.items():
        (directory / "docs" / name).write_text(text, "utf-8")
    return directory


def public_modules() -> list[str]:
    return re.findall(r"^\| `(qaexchange[\w.]*)` \|", (ROOT / "docs/compatibility.md").read_text("utf-8"), re.MULTILINE)


def test_each_public_module_has_a_page_in_the_python_reference() -> None:
    assert sorted(page.stem for page in (ROOT / "docs/python").glob("*.md")) == sorted(public_modules())
    assert "qaexchange.backtest" in public_modules()


@pytest.mark.timeout(900)
@pytest.mark.slow
def test_the_manual_builds_with_the_python_reference_and_loads_nothing_from_other_hosts(tmp_path: Path) -> None:
    result = build(ROOT, tmp_path)
    assert result.returncode == 0, result.stderr

    index = (tmp_path / "docs/README.html").read_text("utf-8")
    sections = re.findall(r'class="caption-text">([^<]+)', index)
    assert sections[:3] == ["Quick start", "Tutorials", "Trading guides"] and sections[-2] == "Reference"

    assert "--no-export" in (tmp_path / "docs/commands.html").read_text("utf-8")
    pages = {module: (tmp_path / f"docs/python/{module}.html").read_text("utf-8") for module in public_modules()}
    assert [module for module, page in pages.items() if f'id="module-{module}"' not in page] == []
    assert 'id="qaexchange.AsyncClient"' in pages["qaexchange"]
    assert "on_all_bars" in pages["qaexchange.strategy"]
    assert "days_per_year" in pages["qaexchange.backtest"]
    assert "night_date" in pages["qaexchange.backtest"]  # a field of ReadOptions
    described = set(re.findall(r'id="([\w.]+)"', "".join(pages.values())))
    assert {f"qaexchange.backtest.{name}" for name in ("ReadOptions", "Result", "backtest", "sweep")} <= described
    assert {"qaexchange.market_file.MarketFile.read", "qaexchange.vnpy.QaexchangeGateway.connect"} <= described
    members = {name: getattr(qaexchange.SyncClient, name) for name in dir(qaexchange.SyncClient)}
    calls = {f"SyncClient.{call.__name__}" for call in members.values() if isinstance(call, Operation)}
    assert len(calls) > 100
    assert {f"qaexchange.{name}" for name in (*qaexchange.__all__, *calls)} <= described
    assert {"qaexchange.models.PriceType", "qaexchange.admin.Role", "qaexchange.bodies.mifi.MifiBar"} <= described

    remote = re.compile(r"""(?:\bsrc=|<link[^>]* href=|url\(|@import )["']?(?:https?:)?//""")
    files = [*tmp_path.rglob("*.html"), *tmp_path.rglob("*.css")]
    assert [file for file in files if remote.search(file.read_text("utf-8"))] == []


@pytest.mark.slow
def test_broken_links_and_pages_outside_the_index_fail_the_build(tmp_path: Path) -> None:
    pages = {
        "README.md": "# Index\n\n## Guides\n\n* [Guide](guide.md)\n",
        "guide.md": "# Guide\n\n[a](no-page.md) [b](README.md#no-heading) [c](no-file.py) [d](#no-section)\n",
        "unlisted.md": "# Unlisted\n",
    }
    result = build(write(tmp_path / "source", pages), tmp_path / "site")
    assert result.returncode == 1
    for fault in ("no-page", "no-heading", "no-file.py", "no-section", "unlisted.md"):
        assert fault in result.stderr


@pytest.mark.slow
def test_search_finds_english_and_chinese_words(tmp_path: Path) -> None:
    chromium = shutil.which("chromium")
    require(chromium, "install chromium")
    pages = {
        "README.md": "# Index\n\n## Guides\n\n* [One](one.md)\n* [Two](two.md)\n",
        "one.md": "# One\n\n用Raft演练故障切换。Followers vote.\n",
        "two.md": "# Two\n\n磁盘故障。Followers vote.\n",
    }
    assert build(write(tmp_path / "source", pages), tmp_path / "site").returncode == 0
    url = (tmp_path / "site/search.html").as_uri() + "?q=故障切换+follower"
    flags = ["--headless", "--no-sandbox", "--host-resolver-rules=MAP * ~NOTFOUND", "--virtual-time-budget=10000"]
    command = [str(chromium), *flags, f"--user-data-dir={tmp_path / 'profile'}", "--dump-dom", url]
    shown = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    assert re.findall(r'<a href="([^"#?]+)[^"]*" data-score', shown) == ["docs/one.html"]
