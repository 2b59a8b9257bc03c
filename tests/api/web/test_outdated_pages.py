"""A click on an outdated page undoes nothing that a colleague has done, and the page catches up."""

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import COPPER, call

pytestmark = pytest.mark.integration


def before_next(page, pattern, action):
    """Run an action between the page's next click and the arrival of its request."""

    def delay(route):
        action()
        route.continue_()

    page.route(pattern, delay, times=1)


@pytest.mark.parametrize("button", ["Freeze", "Unfreeze"])
def test_a_colleagues_stop_stays(open_page, market, button):
    admin = market.admin()
    path = f"/admin/users/{call(market.trader()[1], 'GET', '/api/auth/me')['user_id']}"
    if button == "Unfreeze":
        call(admin, "POST", f"{path}/freeze", reason="mine")
    page = open_page(path[1:], admin)
    before_next(page, "**/*freeze", lambda: call(admin, "POST", f"{path}/stop", reason="runaway"))
    page.get_by_role("button", name=button, exact=True).click()
    expect(page.locator("output.wrong")).to_contain_text("nothing was changed")
    expect(page.locator(".pairs").first).to_contain_text("StatusstoppedReasonrunaway")
    call(admin, "POST", f"{path}/unfreeze")
    expect(page.locator(".pairs").first).to_contain_text("Statusactive")


def test_a_colleagues_freeze_does_not_delay_a_stop(open_page, market):
    admin = market.admin()
    path = f"/admin/users/{call(market.trader()[1], 'GET', '/api/auth/me')['user_id']}"
    page = open_page(path[1:], admin)
    before_next(page, "**/stop", lambda: call(admin, "POST", f"{path}/freeze", reason="theirs"))
    page.once("dialog", lambda dialog: dialog.accept())
    page.get_by_role("button", name="Stop", exact=True).click()
    expect(page.locator(".pairs").first).to_contain_text("Statusstopped")


@pytest.mark.parametrize("subject", ["user", "account"])
def test_a_click_meant_for_freeze_lifts_no_freeze_that_has_just_appeared(open_page, market, subject):
    admin, (_, trader, account) = market.admin(), market.trader()
    if subject == "user":
        path, fields = f"/admin/users/{call(trader, 'GET', '/api/auth/me')['user_id']}", {}
    else:
        path, fields = f"/admin/accounts/{account}", {"freeze_type": "full"}
    page = open_page(f"{path[1:]}?view=manage", admin)
    freeze, unfreeze = (page.get_by_role("button", name=name, exact=True) for name in ("Freeze", "Unfreeze"))
    expect(unfreeze).to_be_disabled()
    freeze.hover()
    call(admin, "POST", f"{path}/freeze", reason="fraud", **fields)
    expect(unfreeze).to_be_enabled()
    expect(freeze).to_be_enabled(enabled=subject == "account")  # an account's freeze can be made stricter
    page.mouse.down()
    page.mouse.up()
    expect(unfreeze).to_be_enabled()
    assert "fraud" in str(call(admin, "GET", path))


def test_a_colleagues_freeze_and_limit_stay(open_page, market):
    admin, path = market.admin(), f"/admin/accounts/{market.trader()[2]}"
    call(admin, "POST", f"{path}/freeze", freeze_type="withdraw", reason="mine")
    page = open_page(f"{path[1:]}?view=manage", admin)
    before_next(page, "**/unfreeze", lambda: call(admin, "POST", f"{path}/freeze", freeze_type="full", reason="fraud"))
    page.get_by_role("button", name="Unfreeze").click()
    expect(page.locator("output.wrong")).to_contain_text("nothing was changed")
    expect(page.locator(".pairs").first).to_contain_text("fraud")

    field = page.locator("[name=order_volume]")
    field.fill("50")
    call(admin, "PUT", f"{path}/limits", order_volume=2)
    field.press("Enter")
    expect(page.locator("output.wrong").last).to_contain_text("someone else has just changed the same limit")
    expect(field).to_have_value("2")


def test_the_settlement_page_follows_a_newer_price_and_a_lost_response(open_page, market):
    admin = market.admin()
    day = call(admin, "GET", "/admin/session")["trading_day"]
    page = open_page("admin/settlement", admin)
    field = page.get_by_label(f"Price {COPPER}")
    field.fill("70100")
    field.press("Enter")
    expect(page.get_by_text(f"{COPPER}: 70100")).to_be_visible()
    call(admin, "POST", "/admin/settlement/set-price", instrument_id=COPPER, settlement_price=70_200)
    expect(page.get_by_text(f"{COPPER}: 70100")).to_have_count(0, timeout=20_000)

    def lose_response(route):
        route.fetch()
        route.abort()

    page.route("**/admin/settlement/execute", lose_response)
    page.get_by_label("Type to confirm").fill(day)
    page.get_by_role("button", name="Settle the day").click()
    expect(page.get_by_text(f"{day}: settled")).to_be_visible()
    expect(page.get_by_label("Type to confirm")).to_have_value("")
    expect(page.get_by_text("No response")).to_have_count(0)


def test_an_accounts_page_follows_its_payments_trades_and_owner(open_page, market):
    admin, (name, trader, account_id) = market.admin(), market.trader()
    lot = {"account_id": account_id, "instrument_id": COPPER, "volume": 1}
    page = open_page(f"admin/accounts/{account_id}?view=transactions", admin)
    rows = page.locator("main tbody tr")
    expect(rows).to_have_count(1)
    call(admin, "POST", "/admin/deposit", account_id=account_id, amount=4_321)
    expect(rows.first).to_contain_text("4,321")

    page.get_by_role("button", name="Trades", exact=True).click()
    expect(page.locator("main .empty")).to_be_visible()
    _, seller, seller_id = market.trader()
    opening = {**lot, "offset": "OPEN", "price": 70_000}
    call(seller, "POST", "/api/order/submit", **opening | {"account_id": seller_id}, direction="SELL")
    call(trader, "POST", "/api/order/submit", **opening, direction="BUY")
    expect(rows).to_have_count(1)

    stop_loss = {"condition_type": "STOP_LOSS", "trigger_condition": "LE", "trigger_price": 68_120}
    closing = {"direction": "SELL", "offset": "CLOSETODAY", "limit_price": 68_000}
    call(trader, "POST", "/api/order/conditional", **lot, **stop_loss, **closing)
    page.get_by_role("button", name="Positions", exact=True).click()
    expect(page.locator("main")).to_contain_text("68120")

    user_id = call(trader, "GET", "/api/auth/me")["user_id"]
    users = open_page(f"admin/users?find={name}", admin)
    expect(users.locator("main tbody")).to_contain_text("active")
    call(admin, "POST", f"/admin/users/{user_id}/stop", reason="runaway")
    expect(users.locator("main tbody")).to_contain_text("stopped")
    expect(page.locator(".pairs").first).to_contain_text("Statusowner stopped")
    expect(page.locator("main")).not_to_contain_text("68120")
