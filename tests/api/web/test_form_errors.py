"""Pages say what went wrong: in the user's words, and never as "No records"."""

from __future__ import annotations

import re

import pytest
from playwright.sync_api import expect

from api.base.errors import Forbidden
from api.base.schemas.encoding import encode
from tests.api.web.conftest import COPPER, PASSWORD, call
from tests.api.web.terminal import market as market
from tests.api.web.test_acting_once import SCRIPT
from tests.api.web.test_pages import ADMIN_PAGES, TRADER_PAGES
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration

EMPTY_LISTS = """() => [...document.querySelectorAll('main .empty')]
    .filter((one) => /^(No records|…)$/.test(one.textContent))
    .map((one) => one.parentElement.ariaLabel)"""


def test_no_list_is_empty_or_loading_after_its_request_has_failed(open_page, market):
    admin = market.admin()
    user = call(admin, "GET", "/api/auth/me")["user_id"]
    account = call(admin, "POST", "/api/account/open", account_name="own")["account_id"]
    page = open_page("admin/nodes", admin, before=lambda page: page.add_init_script(path=SCRIPT))
    expect(page.get_by_role("heading", name="Backup")).to_be_visible()
    refusal = encode({"success": False, "data": None, "error": Forbidden("refused for this test").body})
    # The pages of one user or account show their lists only once this first request has succeeded.
    refused = re.compile(rf"/(api|admin)/(?!cluster|users/{user}$|accounts/{account}$)")
    page.route(refused, lambda route: route.fulfill(status=403, body=refusal, content_type="application/json"))
    console = [*ADMIN_PAGES, "contests", "simulation", f"users/{user}", f"market?instrument={COPPER}"]
    console += [f"accounts/{account}?view={view}" for view in ("trades", "transactions", "statements", "manage")]
    found = {}
    for path in [*TRADER_PAGES, *(f"admin/{one}" for one in console)]:
        page.evaluate("path => showPage(path)", path)
        expect(page.locator("main .empty", has_text=re.compile("^…$")), f"{path} is still loading").to_have_count(0)
        if lists := page.evaluate(EMPTY_LISTS):
            found[path] = lists
    assert found == {"positions": ["positions"]}  # the page got them before the failures, and there are none


@pytest.mark.parametrize(
    ("locale", "roles", "lots"),
    [
        ("en-GB", "Roles: needs at least 1", "Lots: must be a whole number"),
        ("zh-CN", "角色：至少需要 1 项", "手数：须为整数"),
    ],
    ids=["English", "Chinese"],
)
def test_an_error_names_the_field_by_its_label(open_page, market, locale, roles, lots):
    _, trader, _ = market.trader()
    user = call(trader, "GET", "/api/auth/me")["user_id"]
    page = open_page(f"admin/users/{user}", market.admin(), locale=locale)
    form = page.locator("form", has=page.locator("input[name=Trader]"))
    form.locator("input[name=Trader]").uncheck()
    form.get_by_role("button").click()
    expect(form.locator("output")).to_have_text(roles)

    page = open_page("conditional", trader, locale=locale)
    for name, value in {"instrument_id": COPPER, "volume": "1.5", "trigger_price": "69000"}.items():
        page.locator(f"input[name={name}]").fill(value)
    page.keyboard.press("Enter")
    expect(page.locator("form output")).to_have_text(lots)
    expect(page.locator("[aria-invalid=true]")).to_have_attribute("name", "volume")


def test_an_invalid_stop_loss_stays_visible(open_page, market):
    page = open_page(f"trade/{COPPER}", market.trader()[1])
    page.locator("#price").fill("69000")
    page.locator("#stop_loss").press("-")
    page.locator("button.buy").click()
    expect(page.locator("#result")).to_contain_text("Ticks must be")
    expect(page.locator("#stop_loss")).to_have_value("-")
    page.locator("#stop_loss").clear()
    page.locator("button.buy").click()
    expect(page.locator("#result")).to_contain_text("working 0/1")


def test_an_unanswered_login_has_no_unknown_outcome(open_page):
    page = open_page("login")
    page.route("**/api/auth/login", lambda route: route.abort())
    page.get_by_label("Username").fill("alice")
    page.get_by_label("Password").fill("a password")
    page.keyboard.press("Enter")
    expect(page.locator("form output")).to_contain_text("No node is reachable")


def test_an_unanswered_query_has_no_unknown_outcome(open_page, market):
    page = open_page("query", market.trader()[1])
    page.route("**/api/data/query*", lambda route: route.abort())
    page.get_by_role("button", name="Run").click()
    expect(page.locator("main").get_by_role("alert")).to_contain_text("No node is reachable")


def test_a_deposit_is_in_whole_fen(open_page, market):
    _, trader, account = market.trader(1_000)
    for page in (open_page("account", trader), open_page(f"admin/accounts/{account}?view=manage", market.admin())):
        page.on("dialog", lambda dialog: dialog.accept())  # the second deposit equals the first
        form = page.locator("form", has=page.get_by_role("button", name="Deposit"))
        form.get_by_label("Amount").fill("0.001")
        form.get_by_role("button").click()
        expect(form.locator("output")).to_have_text("Amount: a deposit has at most two decimals, not 0.001")
        form.get_by_label("Amount").fill("0.07")
        form.get_by_role("button").click()
        expect(form.get_by_label("Amount")).to_be_empty()
    assert call(trader, "GET", f"/api/account/{account}")["balance"] == 1_000.14


def test_the_consoles_errors_show_no_internal_names(open_page, market):
    page = open_page("admin/risk", market.admin())
    page.locator("input[name=high_percent]").fill("5")
    page.keyboard.press("Enter")
    expect(page.locator("form output.wrong")).to_contain_text(": high must be between")

    go(page, "admin/users")
    form = page.locator("form", has=page.locator("input[name=init_cash]"))
    for name, value in {"username": "newcomer", "password": PASSWORD, "init_cash": "1.005"}.items():
        form.locator(f"input[name={name}]").fill(value)
    page.keyboard.press("Enter")
    expect(form.locator("output")).to_contain_text("a deposit has at most two decimals, not 1.005")
    form.locator("input[name=init_cash]").fill("-5")
    page.keyboard.press("Enter")
    expect(form.locator("output")).to_contain_text("must be positive")
    expect(form.locator("output")).not_to_contain_text("init_cash")


def test_a_traders_forms_reject_odd_input_and_report_failed_reads(open_page, market):
    page = open_page(f"trade/{COPPER}", market.trader()[1])
    page.locator("#price").fill("0")
    page.get_by_role("button", name="Take", exact=True).click()
    expect(page.locator("#price")).to_be_empty()

    refusal = encode({"success": False, "data": None, "error": Forbidden("refused for this test").body})
    refused = re.compile(r"/(banks|second-factor)$")
    page.route(refused, lambda route: route.fulfill(status=403, body=refusal, content_type="application/json"))
    for path, heading in (("account", "Funds"), ("me", "Settings")):
        go(page, path)
        expect(page.locator("h1")).to_contain_text(heading)
        expect(page.locator("main").get_by_role("alert")).to_have_text("refused for this test")
    page.locator("input[name=lots]").fill("-1.5")
    page.keyboard.press("Enter")
    expect(page.locator("form output.wrong")).to_contain_text("must be a whole number from 0 up, not -1.5")
