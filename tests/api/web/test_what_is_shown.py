"""A page shows what is true now, for this account and this user, where it can be seen. Its CSV files agree with it."""

import csv
import re
from decimal import Decimal

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import COPPER, call, order
from tests.api.web.terminal import market as market
from tests.api.web.test_logout import log_in, log_out
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration

STOP = {
    "instrument_id": COPPER, "direction": "SELL", "offset": "OPEN", "volume": 1, "order_type": "MARKET",
    "condition_type": "PRICE_TOUCH", "trigger_condition": "LE", "trigger_price": 69_000,
}  # fmt: skip


def form_of(page, button):
    return page.locator("form", has=page.get_by_role("button", name=button, exact=True))


def submit(form, **values):
    """Fill in a form and send it. Return its result line."""
    for name, value in values.items():
        form.locator(f"[name={name}]").fill(value)
    form.locator(".ends > button").last.click()
    return form.locator("output")


def saved_rows(page, button):
    with page.expect_download() as download:
        button.click()
    return list(csv.DictReader(download.value.path().read_text("utf-8-sig").splitlines()))


def test_forms_filters_and_results_stay_with_their_account_and_user(open_page, market):
    name, http, first = market.trader()
    second = call(http, "POST", "/api/account/open", account_name="second", init_cash=1_000)["account_id"]
    call(http, "POST", "/api/order/conditional", account_id=first, **STOP)
    page = open_page(f"trade/{COPPER}", http)
    accounts = page.locator("header select")
    page.get_by_role("tab", name="Conditional").click()
    for path in (f"trade/{COPPER}", "conditional"):
        go(page, path)
        expect(page.locator("main .split" if "trade" in path else "main .stack")).to_be_visible()
        accounts.select_option(first)
        page.get_by_role("button", name="Amend").click()
        expect(form_of(page, "Update")).to_be_visible()
        accounts.select_option(second)
        expect(form_of(page, "Place")).to_be_visible()

    go(page, "account")
    expect(submit(form_of(page, "Deposit"), amount="0,500")).to_contain_text("Done: 0.50; Equity: 1,000.50")
    form_of(page, "Withdraw").get_by_label("Amount").fill("77")
    page.get_by_label("Filter").last.fill("her filter")
    accounts.select_option(first)
    expect(form_of(page, "Deposit").locator("output")).to_be_empty()
    expect(form_of(page, "Withdraw").get_by_label("Amount")).to_be_empty()
    expect(page.get_by_label("Filter").last).to_be_empty()

    page.get_by_label("Filter").last.fill("her filter")
    go(page, "orders")
    for username, expected in ((name, "her filter"), (market.trader()[0], "")):
        log_out(page)
        log_in(page, username)
        page.evaluate("history.go(-2)")
        expect(page.locator("h1")).to_contain_text("Funds")
        expect(page.get_by_label("Filter").last).to_have_value(expected)
        go(page, "orders")


def test_costs_and_the_banner_follow_the_exchange(open_page, market):
    admin = market.admin()
    (_, http, account), (_, other, other_account) = market.trader(), market.trader()
    expires_ns = call(admin, "GET", "/api/time")["time_ns"] + 3_600 * 10**9
    call(admin, "POST", "/admin/announcements", title="Soon over", content=".", priority="high", expires_ns=expires_ns)
    page = open_page("costs", http)
    expect(page.locator(".pairs dd")).to_have_text(["0.00", "0.00"])
    expect(page.locator(".news")).to_contain_text("Soon over")
    order(other, other_account, "SELL", 1, 70_000)
    order(http, account, "BUY", 1, 70_000)
    funds = call(http, "GET", f"/api/account/{account}")
    # Two hours pass for the page, and the exchange no longer lists the announcement. No message says so.
    listed = {"success": True, "data": {"announcements": []}}
    page.route("**/api/announcements?*", lambda route: route.fulfill(json=listed))
    page.evaluate("{ const now = Date.now; Date.now = () => now() + 7_200_000 }")
    expect(page.locator(".pairs dd")).to_have_text([f"{funds['commission']:,.2f}", f"{funds['margin']:,.2f}"])
    expect(page.locator(".news", has_text="Soon over")).to_have_count(0)
    for one in call(admin, "GET", "/api/announcements")["announcements"]:
        call(admin, "DELETE", f"/admin/announcements/{one['announcement_id']}")


def test_a_rejection_behind_the_tab_bar_pops_up(open_page, market):
    page = open_page(f"trade/{COPPER}", market.trader(100)[1], viewport={"width": 390, "height": 720})
    page.locator("#price").fill("69000")
    bottom = page.locator("button.buy").evaluate("(buy) => buy.getBoundingClientRect().bottom + scrollY")
    page.set_viewport_size({"width": 390, "height": round(bottom) + 60})  # Buy is just above the tab bar
    page.locator("button.buy").click()
    expect(page.locator("#result")).to_contain_text("available")
    result, tabs = page.locator("#result").bounding_box(), page.get_by_role("navigation").bounding_box()
    assert tabs["y"] < result["y"] + 20 <= tabs["y"] + tabs["height"]
    expect(page.locator(".notices")).to_contain_text(page.locator("#result").inner_text())


def test_a_distant_stop_gets_a_question_in_every_form(open_page, market):
    (_, http, account), (_, other, other_account) = market.trader(), market.trader()
    order(other, other_account, "SELL", 1, 70_000)
    order(http, account, "BUY", 1, 70_000)
    page = open_page("conditional", http)
    questions = []
    page.on("dialog", lambda dialog: (questions.append(dialog.message), dialog.dismiss()))
    result = submit(form_of(page, "Place"), instrument_id=COPPER, trigger_price="20")
    expect(result).to_have_text("Cancelled. Nothing was sent.")
    go(page, "positions")
    page.get_by_role("button", name="SL/TP").click()
    expect(submit(form_of(page, "Save"), stop_loss="20")).to_have_text("Cancelled. Nothing was sent.")
    assert ["trigger price 20 is far from the last price 70000" in one for one in questions] == [True, True]
    assert call(http, "GET", f"/api/order/conditional/list?account_id={account}")["orders"] == []


def test_close_keeps_a_resting_order_during_a_halt(open_page, market):
    admin = market.admin()
    (_, http, account), (_, other, other_account) = market.trader(), market.trader()
    order(other, other_account, "SELL", 2, 70_000)
    order(http, account, "BUY", 2, 70_000)
    order(other, other_account, "BUY", 2, 69_000)
    resting = order(http, account, "SELL", 2, 71_000, offset="CLOSETODAY")["order_id"]
    page = open_page("positions", http)
    close = page.get_by_role("button", name="Close", exact=True)
    call(admin, "POST", "/admin/market/halt", reason="test")
    try:
        close.click()
        expect(page.locator("#result")).to_contain_text(re.compile("closed 0 of 2 lots.*halted"))
    finally:
        call(admin, "POST", "/admin/market/resume")
    assert call(http, "GET", f"/api/order/{resting}")["status"] == "Accepted"
    close.click()
    expect(page.locator("#result")).to_have_text(f"Cancelled 1 order {COPPER}: closed 2 of 2 lots")


def test_the_export_of_trades_sums_to_the_pages_totals(open_page, market):
    (_, http, account), (_, other, other_account) = market.trader(), market.trader()
    order(other, other_account, "SELL", 2, 70_000)
    order(http, account, "BUY", 2, 70_000)
    for price in (70_100, 69_900):
        order(other, other_account, "BUY", 1, price)
        order(http, account, "SELL", 1, price, offset="CLOSETODAY")
    newest = call(http, "GET", f"/api/trades/account/{account}")["trades"][0]["trade_id"]
    call(market.admin(), "POST", "/admin/corrections/bust", instrument_id=COPPER, trade_id=newest, reason="test")
    page = open_page("trades", http)
    expect(page.locator("tbody")).to_contain_text("busted")
    for button in ("CSV", "Export all"):
        rows = saved_rows(page, page.get_by_role("button", name=button))
        for column in list(rows[0])[5:7]:  # the fee and the profit
            total = sum(Decimal(row[column] or 0) for row in rows)
            shown = page.locator(".pairs div", has=page.get_by_text(column, exact=True)).locator("dd")
            expect(shown).to_have_text(re.compile(rf"^\+?{total:,.2f}$"))


def test_a_query_shows_and_saves_lists_and_long_decimals(open_page, market):
    page = open_page("query?query.q=an+old+filter", market.trader()[1])
    body = """{"success": true, "data": {"columns": ["prices", "volumes", "sum"], "row_count": 1, "elapsed_ms": 1,
        "data": [[[70000, 69990], [2, 3], 123456789012345.6789]]}}"""
    page.route("**/api/data/query*", lambda route: route.fulfill(body=body, content_type="application/json"), times=1)
    page.get_by_role("button", name="Run").click()
    expect(page.locator("tbody td")).to_have_text(["70000 69990", "2 3", "123456789012345.6789"])
    rows = saved_rows(page, page.locator(".list").get_by_role("button", name="CSV"))
    assert rows == [{"prices": "70000 69990", "volumes": "2 3", "sum": '="123456789012345.6789"'}]

    page.locator("textarea").fill("")
    page.get_by_role("button", name="PARQUET").click()
    expect(page.locator("main").get_by_role("alert")).to_have_text("SQL query: must not be empty")
    expect(page.locator("tbody tr")).to_have_count(1)
