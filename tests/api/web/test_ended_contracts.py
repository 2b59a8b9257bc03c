"""The pages fetch an ended contract only when they show it."""

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import COPPER, call, order
from tests.api.web.terminal import market as market

pytestmark = pytest.mark.integration


def test_an_ended_contract_is_fetched_on_demand(market, open_page):
    _, http, account = market.trader()
    placed = order(http, account, "BUY", 1, 69_870)
    call(http, "POST", "/api/order/cancel", account_id=account, order_id=placed["order_id"])
    call(market.admin(), "DELETE", f"/admin/instrument/{COPPER}")
    urls = []

    page = open_page("orders", http, lambda page: page.on("request", lambda request: urls.append(request.url)))
    expect(page.get_by_role("cell", name="69870", exact=True)).to_be_visible()  # with the decimals of its tick
    assert {url.partition("?")[2] for url in urls if "/market/instruments" in url} == {"live=true", "main=true"}

    _, other, _ = market.trader()
    page = open_page("market", other)
    page.locator(".search input").fill("cu2701")
    page.get_by_role("option", name=COPPER).click()
    expect(page.locator(".top h1")).to_contain_text(COPPER)
    page.reload()
    expect(page.locator(".top h1")).to_contain_text(COPPER)
