"""No figure is cut off or covered on a laptop or a phone, and an entrant's report is right."""

from __future__ import annotations

import re
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import httpx
import msgspec
import pytest
from playwright.sync_api import Page, Route, expect

from api.base.errors import SERVICE_UNAVAILABLE, ApiError
from tests.api.web.conftest import COPPER, TIMEOUT_MS, Market, OpenPage, call, order, page_opener, set_copper_price
from tests.api.web.terminal import MEAL
from tests.api.web.terminal import market as market

pytestmark = pytest.mark.integration

LAPTOP, PHONE = {"width": 1366, "height": 650}, {"width": 390, "height": 750}
LOCALES = ("en-GB", "zh-CN")
CANDLES_MIN_PX = 270  # on the laptop
# Returns the texts with a digit of which a part is cut off at the side or lies under another element.
SPOILT_FIGURES = """() => {
  for (const toasts of document.querySelectorAll('.notices')) toasts.style.display = 'none' // they go by themselves
  const found = [], texts = document.createTreeWalker(document.querySelector('main'), NodeFilter.SHOW_TEXT)
  while (texts.nextNode()) {
    const text = texts.currentNode, owner = text.parentElement
    if (!/\\d/.test(text.data) || !owner.checkVisibility() || owner.closest('.hidden, option')) continue
    if (owner.matches('.watchlist small:nth-child(3), .bar button')) continue // names of contracts and periods
    owner.scrollIntoView({ block: 'center', inline: 'nearest' })
    for (let box = owner; box; box = box.parentElement) box.scrollLeft = 0
    const range = document.createRange()
    range.selectNodeContents(text)
    for (const { left, right, top, bottom, width } of range.getClientRects()) {
      const shown = [left + 2, left + width / 2, right - 2].map((x) =>
        (owner.closest('button') ?? owner).contains(document.elementFromPoint(x, (top + bottom) / 2)))
      if (width && shown.includes(false)) found.push(text.data)
    }
  }
  return found
}"""
# Keeps the texts that each canvas shows.
RECORD_LABELS = """{
  const { fillText, clearRect } = CanvasRenderingContext2D.prototype
  Object.assign(CanvasRenderingContext2D.prototype, {
    clearRect(...given) { this.canvas.labels = []; clearRect.apply(this, given) },
    fillText(...given) { this.canvas.labels?.push(given[0]); fillText.apply(this, given) },
  })
}"""
AXIS = """() => {
  const labels = [...document.querySelectorAll('.chart canvas')].find((one) => one.clientWidth < 100)?.labels
  return labels?.some((one) => one > 1000) && labels
}"""


@dataclass
class Student:
    http: httpx.Client
    terminals: dict[str, Page]  # by locale; opened before the first trade, which ends the guide


@pytest.fixture(scope="module")
def student(browser: Any, market: Market) -> Iterator[Student]:
    admin, (name, http, _) = market.admin(), market.trader()
    call(admin, "POST", "/admin/contests", name="Finance", capital=10_000_000)
    account = call(admin, "POST", "/admin/contests/K1/entrants", username=name, name="Ada")["account_id"]
    call(admin, "POST", "/admin/contests/K1/open", round=1)
    with page_opener(browser, market) as open_page:
        terminals = {locale: open_page(f"trade/{COPPER}", http, locale=locale) for locale in LOCALES}
        for page in terminals.values():
            expect(page.locator(".news[role=status]")).to_contain_text("Finance")
            page.set_viewport_size(LAPTOP)
            expect(page.locator(".guide li").last).to_be_in_viewport(ratio=1)
        trade(market, admin, http, account)
        yield Student(http, terminals)


def trade(market: Market, admin: httpx.Client, http: httpx.Client, mine: str) -> None:
    """Have an overnight winner liquidated, then open two positions, one with a bracket."""
    _, other, theirs = market.trader(10**9)

    def buy(lots: int, price: int, instrument: str = COPPER) -> None:
        order(other, theirs, "SELL", lots, price, instrument_id=instrument)
        order(http, mine, "BUY", lots, price, instrument_id=instrument)

    buy(1, 70_000)
    day = set_copper_price(admin, 72_000)
    call(admin, "POST", "/admin/settlement/execute", trading_day=day["trading_day"])
    order(other, theirs, "BUY", 1, 71_000)
    call(admin, "POST", "/admin/risk/force-liquidate", account_id=mine, reason="too much risk")
    deadline = time.monotonic() + TIMEOUT_MS / 1_000
    while any(one["liquidating"] for one in call(admin, "GET", "/admin/risk/accounts")["accounts"]):
        assert time.monotonic() < deadline, "the liquidation did not end"
        time.sleep(0.1)
    buy(20, 3_000, MEAL)
    buy(1, 3_001, MEAL)
    buy(12, 71_000)
    buy(1, 71_990)
    legs = {"stop_loss": 69_000, "take_profit": 75_000}
    call(http, "POST", "/api/order/bracket/attach", account_id=mine, instrument_id=COPPER, side="LONG", **legs)
    order(http, mine, "BUY", 10, 70_500)
    order(other, theirs, "BUY", 120, 70_990)
    order(other, theirs, "SELL", 120, 72_000)


@pytest.mark.parametrize("locale", LOCALES)
@pytest.mark.parametrize("viewport", [LAPTOP, PHONE], ids=["laptop", "phone"])
def test_no_figure_is_cut_off_or_covered(open_page: OpenPage, student: Student, viewport: Any, locale: str) -> None:
    page = student.terminals[locale]
    page.set_viewport_size(viewport)
    page.locator(".own").get_by_role("tab").first.click()
    expect(page.locator(".own .legs", has_text="69000")).to_be_visible()
    expect(page.locator(".level.ask", has_text="72000")).to_be_visible()
    expect(page.locator(".guide")).to_have_count(0)
    expect(page.locator(".lines .handle").first).to_be_visible()
    for tab in page.locator(".own").get_by_role("tab").all():
        tab.click()
        expect(tab).to_have_attribute("aria-selected", "true")
        expect(page.locator(".own tbody tr").first).to_be_visible()
        assert page.evaluate(SPOILT_FIGURES) == [], tab.inner_text()
    page = open_page("contest", student.http, viewport=viewport, locale=locale)
    expect(page.locator("tbody tr")).to_contain_text("Ada")
    assert page.evaluate(SPOILT_FIGURES) == []
    page.get_by_role("link", name=re.compile("My report|我的")).click()
    expect(page.locator(".report tbody tr")).to_have_count(6)
    assert page.evaluate(SPOILT_FIGURES) == []


def test_the_report_counts_from_the_opening_price_and_marks_a_forced_close(
    open_page: OpenPage, student: Student
) -> None:
    page = open_page("contest", student.http)
    page.get_by_role("link", name="My report").click()
    expect(page.get_by_role("row", name="Sell to close")).to_contain_text(re.compile(r"\(forced\)71000.*\+5,000\.00"))


def test_a_report_shows_why_it_waits_and_tries_again(open_page: OpenPage, student: Student) -> None:
    busy = ApiError(SERVICE_UNAVAILABLE, "the history is busy", retry="after_ms", retry_after_ms=500)

    def reject(route: Route) -> None:
        route.fulfill(status=503, json={"success": False, "error": msgspec.to_builtins(busy.body)})

    page = open_page("contest", student.http, lambda page: page.clock.install())
    page.route("**/statistics/trades?*", reject)
    with page.expect_response("**/statistics/trades?*"):
        page.get_by_role("link", name="My report").click()
    page.clock.fast_forward(11_000)  # past the time for which a request is repeated silently
    expect(page.locator("main").get_by_role("alert")).to_have_text("the history is busy")
    page.unroute("**/statistics/trades?*")
    expect(page.locator(".report tbody tr")).to_have_count(6)
    expect(page.get_by_role("alert")).to_have_count(0)


def test_a_quiet_market_has_a_tall_chart_with_whole_ticks(open_page: OpenPage, student: Student) -> None:
    page = open_page(f"trade/{MEAL}", student.http, lambda page: page.add_init_script(RECORD_LABELS), viewport=LAPTOP)
    expect(page.locator(".news[role=status]")).to_contain_text("Finance")
    expect(page.locator(".lines .handle")).to_be_visible()
    labels = page.wait_for_function(AXIS).json_value()[:-1]  # the last one marks the last price
    assert len(labels) > 3 and [int(one) for one in labels] == list(range(int(labels[0]), int(labels[-1]) + 1))
    page.wait_for_function("least => document.querySelector('.lines').clientHeight >= least", arg=CANDLES_MIN_PX)


def test_the_ticket_reads_the_point_of_any_keyboard(open_page: OpenPage, student: Student) -> None:
    page = open_page("trade/INE.sc2701", student.http)
    for typed, price in (("516。4", "516.4"), ("516,5", "516.5"), ("５１６．６", "516.6"), ("516。。7", "–")):
        page.locator("#price").clear()
        page.locator("#price").press_sequentially(typed)
        expect(page.locator("button.buy b")).to_have_text(price)
