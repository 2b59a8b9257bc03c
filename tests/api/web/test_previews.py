"""The console shows the effect of a margin change or a settlement before it happens."""

from __future__ import annotations

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import COPPER, Market, OpenPage, call, order
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration


def test_liquidations_are_shown_before_they_are_caused(open_page: OpenPage, market: Market) -> None:
    _, buyer, thin = market.trader(cash=100_000)
    _, seller, rich = market.trader()
    order(buyer, thin, "BUY", 2, 70_000)
    order(seller, rich, "SELL", 2, 70_000)
    admin = market.login("admin", market.cluster.administrator_password or "")
    page = open_page(f"admin/instruments/{COPPER}", admin)
    expect(page.get_by_label("Limit-up rate")).to_have_value("0.1")
    page.locator("[name=margin_long_amount]").fill("60000")
    page.get_by_role("button", name="Update").first.click()
    dialog = page.get_by_role("dialog")
    expect(dialog).to_contain_text("35000 → 60000")
    expect(dialog.locator("tbody tr")).to_have_count(1)
    expect(dialog.locator("tbody tr", has_text=thin)).to_contain_text("elevated → liquidation")
    page.keyboard.press("Escape")
    expect(dialog).to_have_count(0)
    expect(page.locator("output").first).to_have_text("Cancelled. Nothing was sent.")
    expect(page.locator("[name=margin_long_amount]")).to_have_value("60000")
    assert call(buyer, "GET", f"/api/market/instrument/{COPPER}")["margin_long_amount"] == 35_000

    for asked in (open_page("account", buyer), open_page(f"admin/accounts/{thin}?view=manage", admin)):
        form = asked.locator("form", has=asked.get_by_role("button", name="Withdraw"))
        form.get_by_label("Amount").fill("29000")
        form.get_by_role("button").click()
        expect(form.locator("output")).to_contain_text("the withdrawable amount is 26280.78 yuan")
        asked.close()
    assert call(buyer, "GET", f"/api/account/{thin}")["withdraw"] == 0

    go(page, "admin/risk")
    page.locator("[name=high_percent]").fill("65")
    page.locator("form", has=page.locator("[name=high_percent]")).get_by_role("button").click()
    expect(dialog.locator("tbody tr", has_text=thin)).to_contain_text("elevated → high")
    dialog.get_by_role("button", name="Apply the change").click()
    expect(page.get_by_role("status").filter(has_text="Done")).to_be_visible()
    assert call(admin, "GET", "/admin/risk/parameters")["high_percent"] == 65

    def overdue(route):
        answer = route.fetch().json()
        answer["data"]["settlement_warning"] = "overdue"
        route.fulfill(json=answer)

    page.route("**/api/cluster*", overdue)
    go(page, "admin/settlement")
    expect(page.get_by_role("alert")).to_contain_text("The settlement is overdue")
    page.get_by_label(f"Price {COPPER}").fill("63700")
    page.keyboard.press("Enter")
    expect(page.get_by_role("region", name="Would be liquidated")).to_contain_text(thin)
    expect(page.get_by_role("region", name="Largest changes")).to_contain_text("+63,000.00")
    page.unroute_all(behavior="wait")


def test_a_product_is_previewed_and_changed_for_all_its_months(market, open_page):
    admin = market.login("admin", market.cluster.administrator_password or "")
    page = open_page("admin/instruments", admin)
    page.locator("tbody tr", has_text=COPPER).click()
    expect(page.locator("h1")).to_contain_text("SHFE.cu Copper")
    page.locator("[name=volume_max]").fill("499")
    page.get_by_role("button", name="Update").first.click()
    page.get_by_role("dialog").get_by_role("button", name="Apply the change").click()
    expect(page.get_by_role("status").filter(has_text="Done")).to_be_visible()
    assert call(admin, "GET", "/admin/products/cu")["changes"] == {"volume_max": 499}


def test_a_products_preview_names_the_months_even_if_the_main_one_stays(market, open_page):
    def with_more_months(route):
        response = route.fetch().json()
        groups = [("500", ["SHFE.cu2702", "SHFE.cu2703"]), ("900", ["SHFE.cu2705"])]
        months = [{"name": "volume_max", "old": old, "new": "400", "instrument_ids": ids} for old, ids in groups]
        response["data"] |= {"changes": [], "month_changes": months, "warning": "this replaces a month's own value"}
        route.fulfill(json=response)

    page = open_page("admin/instruments/product/SHFE.cu", market.admin())
    page.route("**/preview", with_more_months)  # the test cluster lists only one month
    page.locator("[name=volume_max]").fill("400")
    page.get_by_role("button", name="Update").first.click()
    dialog = page.get_by_role("dialog")
    expect(dialog.locator("tbody tr")).to_contain_text(["500 → 400cu2702, cu2703", "900 → 400cu2705"])
    expect(dialog.get_by_role("note")).to_have_text("this replaces a month's own value")


@pytest.mark.parametrize("route", [COPPER, "product/SHFE.cu"])
def test_editing_one_part_of_a_fee_keeps_the_other(open_page, market, route):
    admin = market.admin()
    call(admin, "PUT", "/admin/products/cu", open_rate=0.0001, open_amount=2)
    page = open_page(f"admin/instruments/{route}", admin)
    page.locator("[name=open_amount]").fill("3")
    page.locator("[name=open_amount]").press("Enter")
    page.get_by_role("dialog").get_by_role("button", name="Apply the change").click()
    expect(page.get_by_role("status").filter(has_text="Done")).to_be_visible()
    terms = call(admin, "GET", f"/admin/instrument/{COPPER}")
    assert (terms["open_rate"], terms["open_amount"]) == (0.0001, 3)
