"""Trading in the terminal with mouse and keyboard, and across a failover."""

from __future__ import annotations

import re
import time

import pytest
from playwright.sync_api import Page, expect

from tests.api.web.conftest import COPPER, Market, OpenPage, order

pytestmark = pytest.mark.integration

# Waits for the page to fetch the other pages' bundle by itself, and then for everything that the bundle imports.
OTHER_PAGES_LOADED = """() => new Promise((resolve) => {
    new PerformanceObserver((list) => {
        const bundle = list.getEntries().find((one) => one.name.includes('/assets/all-'))
        if (bundle) resolve(import(bundle.name).then(() => true))
    }).observe({ type: 'resource', buffered: true })
})"""


def go(page: Page, path: str) -> None:
    page.evaluate(f"location.hash = '#/{path}'")


def test_a_demo_user_gets_an_account_and_trades(open_page: OpenPage, market: Market) -> None:
    _, maker, account = market.trader()
    order(maker, account, "SELL", 5, 70_000)
    order(maker, account, "BUY", 5, 69_990)
    page = open_page(viewport={"width": 1366, "height": 650})
    page.get_by_role("button", name="Try it now").click()
    expect(page.locator(".ticket")).to_be_visible()  # a visitor sees the rest of the terminal too
    for code, start in (("m2701", "body"), ("sc2701", "#volume"), ("cu2701", "button.sell")):
        page.locator(start).focus()
        page.keyboard.type(code)  # `s` sells and `2` sets the lots, but only with one-key orders on
        page.keyboard.press("Enter")
        expect(page.locator(".top h1")).to_contain_text(code)
        expect(page.locator(".ticket")).to_be_focused()
    page.keyboard.type("/cu2701\n")  # the contract that is already shown
    expect(page.locator(".ticket")).to_be_focused()
    expect(page.locator("#volume")).to_have_value("1")
    page.locator(".level.ask", has_text="70000").click()
    expect(page.get_by_label("Price", exact=True)).to_have_value("70000")
    expect(page.locator(".cost")).to_contain_text("35,000.00")  # margin and fee are previewed
    expect(page.locator(".cost")).to_contain_text("964,982.50")
    page.get_by_label("One-key orders").check()
    expect(page.locator(".ticket")).to_contain_text("One-key orders are on")
    page.keyboard.press("2")  # the box still has the focus
    page.keyboard.press("b")
    held = page.locator(".own tbody tr")
    expect(held).to_contain_text(["long"])
    expect(held.locator("td").nth(2)).to_have_text("2")
    expect(page.locator("#result")).to_contain_text("filled 2/2 @ 70000")
    for part in (".cost", ".own"):  # they fit a laptop
        expect(page.locator(part)).to_be_in_viewport(ratio=1)
    held.get_by_role("spinbutton").fill("1")
    held.get_by_role("button", name="Close", exact=True).click()
    expect(held.locator("td").nth(2)).to_have_text("1")
    page.get_by_role("tab", name="Trades").click()
    expect(page.locator(".own tbody tr")).to_have_count(2)
    page.get_by_role("tab", name="Order history").click()
    expect(page.locator(".own tbody tr")).to_have_count(2)  # typing sent nothing
    page.keyboard.press("?")
    expect(page.get_by_role("dialog")).to_contain_text("Buy to close")


def test_the_terminal_survives_a_leader_kill(open_page: OpenPage, market: Market) -> None:
    _, trader, _ = market.trader()
    name, url = market.leader()
    page = open_page(f"trade/{COPPER}", trader)
    expect(page.locator("#link")).to_have_text("connected")
    page.evaluate(OTHER_PAGES_LOADED)
    market.cluster.kill(name)
    killed = time.monotonic()
    page.locator(f'#link.live:not([title="{url.removeprefix("http://")}"])').wait_for()  # connected to another node
    back_s = time.monotonic() - killed
    page.get_by_label("Price", exact=True).fill("69500")
    page.locator("button.buy").click()
    expect(page.locator(".level.bid", has_text="69500")).to_be_visible()
    go(page, "cluster")
    expect(page.locator(".member.dead")).to_have_text([re.compile("unreachable")])
    expect(page.locator(".quorum")).to_contain_text("2 reachable, quorum 2")
    print(f"connected again {back_s:.2f} s after the kill")
