"""The Corrections page."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import Market, OpenPage, call, order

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
    expect(page.locator(".pairs")).to_contain_text("→ 100.00")
    expect(page.locator(".pairs")).to_contain_text("1: O")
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
