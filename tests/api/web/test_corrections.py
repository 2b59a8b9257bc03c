"""The Corrections page."""

from __future__ import annotations

import pytest
from playwright.sync_api import Page, expect

from tests.api.web.conftest import Market, OpenPage, call, order, set_copper_price

pytestmark = pytest.mark.integration


def test_only_the_previewed_correction_can_be_confirmed(open_page: OpenPage, market: Market) -> None:
    _, owner, account = market.trader()
    order(owner, account, "BUY", 1, 69_000)
    balance = call(owner, "GET", f"/api/account/{account}")["balance"]
    page = open_page("admin/corrections?kind=cash", market.admin())
    preview, confirm = page.get_by_role("button", name="Preview"), page.get_by_role("button", name="Confirm correction")
    page.locator("[name=account_id]").fill(account)
    page.get_by_label("Amount").fill("-1")
    page.get_by_label("Reason").fill("<b>typo</b>")
    preview.click()
    expect(confirm).to_be_visible()
    page.get_by_label("Amount").fill(str(100 - balance))
    expect(confirm).to_be_hidden()
    preview.click()
    expect(page.locator(".pairs").last).to_contain_text("→ 100.00")
    expect(page.locator(".pairs").last).to_contain_text("1: O")
    assert call(owner, "GET", f"/api/account/{account}")["balance"] == balance
    confirm.click()
    expect(page.get_by_text("The correction was made")).to_be_visible()
    assert call(owner, "GET", f"/api/account/{account}")["balance"] == 100


def test_bust_and_settlement_forms_reach_their_routes(open_page: OpenPage, market: Market) -> None:
    (_, seller, his), (name, buyer, hers) = market.trader(), market.trader()
    order(seller, his, "SELL", 1, 70_000)
    order(buyer, hers, "BUY", 1, 70_000)
    (trade,) = call(buyer, "GET", f"/api/trades/account/{hers}")["trades"]
    call(buyer, "GET", "/api/data/statistics/trades")  # start the query process, which the page would not wait for
    page = open_page("admin/corrections?kind=bust", market.admin())
    page.locator("[name=instrument_id]").fill(trade["instrument_id"])
    page.get_by_label("Trade ID").fill(trade["trade_id"])
    page.get_by_label("Reason").fill("typo")
    page.get_by_role("button", name="Preview").click()
    expect(page.get_by_text(f"{name} {hers}: Equity")).to_be_visible()
    page.get_by_role("button", name="Confirm correction").click()
    expect(page.get_by_text("The correction was made")).to_be_visible()
    assert call(buyer, "GET", f"/api/account/{hers}")["margin"] == 0

    page = open_page("admin/corrections?kind=settlement", market.admin())
    page.locator("[name=instrument_id]").fill(trade["instrument_id"])
    page.locator("[name=settlement_price]").fill("70000")
    page.get_by_label("Reason").fill("typo")
    page.get_by_role("button", name="Preview").click()
    expect(page.get_by_text("can no longer be corrected")).to_be_visible()


def preview(open_page: OpenPage, market: Market, query: str) -> Page:
    page = open_page(f"admin/corrections?{query}", market.admin())
    page.get_by_label("Reason").fill("mistake")
    page.get_by_role("button", name="Preview").click()
    expect(page.get_by_role("button", name="Confirm correction")).to_be_visible()
    return page


def test_a_debit_that_would_now_leave_a_debt_asks_again(open_page: OpenPage, market: Market) -> None:
    _, owner, account = market.trader(100)
    page = preview(open_page, market, f"kind=cash&account_id={account}&amount=-80")
    expect(page.locator("main")).to_contain_text("leaves no debt")
    call(owner, "POST", "/api/account/withdraw", account_id=account, amount=90)
    page.get_by_role("button", name="Confirm correction").click()
    expect(page.get_by_role("alert")).to_contain_text("nothing was applied")
    expect(page.locator("main")).to_contain_text("Would be left in debt1")
    assert call(owner, "GET", f"/api/account/{account}")["balance"] == 10
    page.get_by_role("button", name="Confirm correction").click()
    expect(page.get_by_text("The correction was made")).to_be_visible()
    assert call(owner, "GET", f"/api/account/{account}")["balance"] == -70


def test_only_the_second_button_cancels_orders_that_follow_the_preview(open_page: OpenPage, market: Market) -> None:
    _, owner, account = market.trader()
    order(owner, account, "BUY", 1, 69_000)
    page = preview(open_page, market, f"kind=cancel&account_id={account}")
    order(owner, account, "BUY", 1, 69_000)
    page.get_by_role("button", name="Confirm correction").click()
    expect(page.locator("main")).to_contain_text("Orders that would be cancelled2")
    order(owner, account, "BUY", 1, 69_000)
    page.get_by_role("button", name="Cancel all, including new ones").click()
    expect(page.locator("main")).to_contain_text("Orders cancelled3")


def test_a_settlement_asks_again_after_a_colleagues_price(open_page: OpenPage, market: Market) -> None:
    admin = market.admin()
    day = call(admin, "GET", "/admin/session")["trading_day"]
    page = open_page("admin/settlement", admin)
    expect(page.locator("main")).to_contain_text("leaves no debt")

    def after_a_colleague(route):
        set_copper_price(admin, 70_010)
        route.continue_()

    page.route("**/settlement/execute*", after_a_colleague, times=1)
    page.get_by_label("Type to confirm").fill(day)
    page.get_by_role("button", name="Settle the day").click()
    expect(page.get_by_role("alert")).to_contain_text("The day was not settled")
    assert call(admin, "GET", "/admin/session")["trading_day"] == day
