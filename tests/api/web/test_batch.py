"""Batch previews its rows in order, and sends each row once."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import call, order
from tests.api.web.terminal import market as market
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration


def preview(page, *rows):
    """Preview rows of side, offset, lots and price, and return their status cells."""
    page.locator("textarea").fill("\n".join(["instrument,side,offset,lots,price", *(f"cu2701,{row}" for row in rows)]))
    page.get_by_role("button", name="Preview").click()
    expect(page.locator("tbody tr")).to_have_count(len(rows))
    return page.locator("tbody td:last-child")


def send(page, result):
    page.get_by_role("button", name="Send all").click()
    expect(page.locator("main output")).to_have_text(result)


def placed(http, account):
    return sorted((one["price"], one["volume"]) for one in call(http, "GET", f"/api/order/account/{account}")["orders"])


def test_a_corrected_table_sends_only_what_is_missing(open_page, market):
    _, http, account = market.trader()
    page = open_page("batch", http)
    preview(page, "buy,open,1,69000", "buy,open,1,1000")
    send(page, "Sent: 1; Rejected: 1")
    go(page, "orders")
    go(page, "batch")
    expect(page.locator("tbody td:last-child")).to_contain_text(["Sent", "is outside"])
    page.reload()
    preview(page, "buy,open,1,69000", "buy,open,1,69000")
    send(page, "Sent: 1; Rejected: 0")
    expect(page.get_by_role("button", name="Send all")).to_be_disabled()
    assert placed(http, account) == [(69_000, 1)] * 2
    page.get_by_role("button", name="New batch").click()
    preview(page, "buy,open,1,69000")
    send(page, "Sent: 1; Rejected: 0")
    assert placed(http, account) == [(69_000, 1)] * 3


def test_the_preview_takes_the_rows_in_order(open_page, market):
    _, http, account = market.trader(1_000_000)
    _, maker, maker_account = market.trader()
    terms = {"account_id": account, "instrument_id": "cu2701", "direction": "BUY", "offset": "OPEN", "price": 68_000}
    most = call(http, "POST", "/api/order/submit?dry_run=true", **terms, volume=1)["max_volume"]
    page = open_page("batch", http)
    statuses = preview(page, f"buy,open,{most - 1},68000", "buy,open,2,68000", "buy,open,1,68000")
    expect(statuses).to_contain_text(["Margin", "The earlier rows leave only", "Margin"])

    order(maker, maker_account, "SELL", 2, 70_000)
    expect(preview(page, "buy,open,2,70000", "sell,close today,1,71000")).to_contain_text(["Margin", "on row 2"])
    send(page, "Sent: 2; Rejected: 0")
    statuses = preview(page, "sell,close today,1,72000", "sell,close today,1,73000")
    expect(statuses).to_contain_text(["Margin", "room for only 0 lots"])
    send(page, "Sent: 1; Rejected: 1")
    assert placed(http, account) == [(70_000, 2), (71_000, 1), (72_000, 1)]


def test_a_large_row_needs_a_confirmation(open_page, market):
    _, http, account = market.trader()
    page = open_page("batch", http)
    preview(page, "buy,open,20,67000", "buy,open,21,67000")
    questions = []
    page.once("dialog", lambda dialog: (questions.append(dialog.message), dialog.dismiss()))
    send(page, "Cancelled. Nothing was sent.")
    assert (questions, placed(http, account)) == (["These rows have more than 20 lots: 3. Send them?"], [])
    page.once("dialog", lambda dialog: dialog.accept())
    send(page, "Sent: 2; Rejected: 0")
