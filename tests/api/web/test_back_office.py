"""The console shows debts, keeps a colleague's changes, and offers each role only what it may do."""

import re

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import PASSWORD, call
from tests.api.web.terminal import market as market
from tests.api.web.test_layout import PHONE
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration

HOURS = [{"start": 9 * 3600, "end": 15 * 3600, "phase": "continuous"}]


def panel(page, title):
    return page.locator("section", has=page.get_by_role("heading", name=title, exact=True))


def update(form):
    with form.page.expect_response(lambda response: response.request.method != "GET" and "read-" not in response.url):
        form.get_by_role("button", name="Update").click()
    expect(form.locator("output")).to_have_text("Done")


def staff(market, role):
    name = next(market.names)
    call(market.admin(), "POST", "/admin/users", username=name, password=PASSWORD, roles=[role])
    return market.login(name)


def test_risk_shows_six_debtors_on_one_page(open_page, market):
    admin = market.admin()
    accounts = [market.trader(100)[2] for _ in range(6)]
    for account in accounts:
        call(admin, "POST", "/admin/corrections/cash", account_id=account, amount=-300, reason="a loss")
    try:
        page = open_page("admin/risk", admin)
        expect(panel(page, "Accounts in debt").locator("tbody tr")).to_have_count(6)
    finally:  # other tests share the market
        for account in accounts:
            call(admin, "POST", "/admin/corrections/cash", account_id=account, amount=300, reason="a refund")


def test_debtors_come_first_and_covering_a_debt_asks(open_page, market):
    admin = market.admin()
    call(admin, "PUT", "/admin/risk/fund", amount=10_000)
    (name, _, small), (other, _, large) = market.trader(100), market.trader(100)
    for account, debit in ((small, -300), (large, -1_000)):
        call(admin, "POST", "/admin/corrections/cash", account_id=account, amount=debit, reason="a loss")
    page = open_page("admin/overview", admin)
    card = page.get_by_role("region", name="Accounts at risk")
    expect(card).to_contain_text(f"2 accounts in debt{other} {large}owes 900.00{name} {small}owes 200.00")
    card.get_by_role("link", name="Risk").click()
    rows = page.locator("tbody").first.locator("tr")
    expect(rows).to_have_text([f"{other} {large}900.00Cover", f"{name} {small}200.00Cover"])

    officer = open_page("admin/risk", staff(market, "RiskManager"))
    expect(officer.locator("tbody").first.locator("tr")).to_have_text([f"{large}900.00", f"{small}200.00"])

    page.once("dialog", lambda question: question.dismiss())
    rows.last.get_by_role("button", name="Cover").click()
    page.on("dialog", lambda question: question.accept())
    rows.first.get_by_role("button", name="Cover").click()
    expect(rows).to_have_text([f"{name} {small}200.00Cover"])
    rows.first.get_by_role("button", name="Cover").click()
    expect(panel(page, "Accounts in debt")).to_have_count(0)
    go(page, "admin/overview")
    expect(card).to_contain_text("None at risk")

    page.route("**/admin/risk/fund*", lambda route: route.fulfill(status=404, json={"success": False}))
    page.reload()
    expect(card.locator(".verdict")).to_have_text("Unknown")


def test_the_roles_form_keeps_a_colleagues_changes(open_page, market):
    admin = market.admin()
    user = call(admin, "POST", "/admin/users", username="ada", password=PASSWORD, roles=["Admin", "Trader"])["user_id"]
    form = panel(open_page(f"admin/users/{user}", admin), "Roles")
    form.locator("[name=Analyst]").check()
    call(admin, "POST", f"/admin/users/{user}/roles", roles=["Trader"])
    update(form)
    assert call(admin, "GET", f"/admin/users/{user}")["roles"] == ["Trader", "Analyst"]
    expect(form.locator("[name=Admin]")).not_to_be_checked()

    call(admin, "POST", f"/admin/users/{user}/roles", roles=["Trader", "Settlement"])
    form.locator("[name=Trader]").uncheck()
    update(form)
    assert call(admin, "GET", f"/admin/users/{user}")["roles"] == ["Settlement"]
    expect(form.locator("[name=Analyst]")).not_to_be_checked()


def test_the_limits_form_keeps_a_colleagues_changes(open_page, market):
    admin, (_, _, account) = market.admin(), market.trader()
    path = f"/admin/accounts/{account}"
    form = panel(open_page(f"admin/accounts/{account}?view=manage", admin), "Limits")
    form.locator("[name=orders_alive]").fill("5")
    update(form)
    expect(form.locator("[name=orders_alive]")).to_have_value("5")
    form.locator("[name=order_volume]").fill("3")
    call(admin, "PUT", f"{path}/limits", orders_alive=9, order_turnover=500_000)
    update(form)
    limits = call(admin, "GET", path)["account_info"]["limits"]
    assert (limits["orders_alive"], limits["order_volume"], limits["order_turnover"]) == (9, 3, 500_000)


def test_a_form_follows_its_record_again_after_an_undone_edit(open_page, market):
    admin, (_, _, account) = market.admin(), market.trader()
    form = panel(open_page(f"admin/accounts/{account}?view=manage", admin), "Limits")
    form.locator("[name=orders_alive]").fill("5")
    form.locator("[name=orders_alive]").fill("0")
    form.get_by_role("button", name="Update").click()
    expect(form.locator("output")).to_have_text("No changes")
    call(admin, "PUT", f"/admin/accounts/{account}/limits", orders_alive=9)
    expect(form.locator("[name=orders_alive]")).to_have_value("9", timeout=20_000)


def test_the_fund_form_asks_before_it_replaces_a_changed_balance(open_page, market):
    admin = market.admin()
    page = open_page("admin/risk", admin)
    form = panel(page, "Insurance fund")
    form.get_by_label("Amount").fill("5")
    call(admin, "PUT", "/admin/risk/fund", amount=777)
    form.get_by_role("button", name="Update").click()  # Playwright dismisses the question
    expect(form.locator("output")).to_have_text("Cancelled. Nothing was sent.")
    expect(form.get_by_label("Amount")).to_have_value("5")
    assert call(admin, "GET", "/admin/risk/fund")["fund"] == 777


def test_an_account_is_picked_by_its_owners_name_and_lists_its_transactions(open_page, market):
    admin = market.admin()
    person = {"username": "wang", "password": PASSWORD, "real_name": "王芳", "roles": ["Trader"]}
    user = call(admin, "POST", "/admin/users", **person)["user_id"]
    account = call(admin, "POST", "/api/account/open", user_id=user, account_name="hedge", init_cash=900)["account_id"]
    call(admin, "POST", "/admin/withdraw", account_id=account, amount=250, remark="wire 7")
    page = open_page("admin/corrections?kind=cash", admin)
    page.locator("[name=account_id]").fill("王")
    page.get_by_role("button", name=f"王芳 (wang) hedge {account}").click()
    page.get_by_label("Amount").fill("1")
    page.get_by_label("Reason").fill("typo")
    page.get_by_role("button", name="Preview").click()
    expect(page.locator(".pairs")).to_contain_text("650.00 → 651.00")
    page.locator(".pairs").get_by_role("link").click()
    page.get_by_role("button", name="Transactions").click()
    expect(page.locator("tbody tr")).to_contain_text([re.compile("250.00650.00.*wire 7admin"), "900.00"])

    form = panel(open_page("admin/risk", staff(market, "RiskManager")), "Liquidate")
    form.locator("[name=account_id]").fill("王")
    expect(form).to_contain_text("No account matches")
    form.locator("[name=account_id]").fill("hedge")
    form.get_by_role("button", name=account).click()
    expect(form.locator("label.danger")).to_contain_text(account)
    expect(form).not_to_contain_text("王")

    _, _, other = market.trader()
    go(form.page, f"admin/risk?account={other}")
    expect(form.locator("label.danger")).to_contain_text(other)
    expect(form.locator("[name=account_id]")).to_have_value(other)
    expect(form).not_to_contain_text(account)


def test_staff_see_only_the_controls_that_they_may_use(open_page, market):
    _, _, account = market.trader()
    page = open_page(f"admin/accounts/{account}?view=manage", staff(market, "RiskManager"))
    expect(page.locator(".choice button")).to_have_text(["Positions", "Transactions", "Statements", "Manage"])
    expect(page.locator(".panels h2")).to_have_text(["Freeze", "Unfreeze", "Limits", "Position limit"])
    expect(page.locator(".pairs a")).to_have_count(0)
    go(page, "admin/risk")
    expect(page.locator(".panels")).to_contain_text("100%")
    expect(panel(page, "Insurance fund")).to_be_visible()
    expect(page.get_by_role("button", name="Update")).to_have_count(0)
    page.set_viewport_size(PHONE)
    go(page, "admin/audit")
    expect(page.get_by_role("columnheader", name="User", exact=True)).to_be_visible()
    expect(page.locator("tbody tr").first).not_to_have_class("opens")

    page = open_page(f"admin/accounts/{account}?view=manage", staff(market, "Settlement"))
    expect(page.locator(".choice button")).to_have_text(["Positions", "Transactions", "Statements"])
    expect(page.locator("main form")).to_have_count(0)


def test_a_calendars_form_keeps_a_colleagues_holidays(open_page, market):
    admin = market.admin()
    calendar = {"calendar_id": "SHFE.day", "exchange": "SHFE", "day": HOURS}
    call(admin, "POST", "/admin/calendar", **calendar, holidays=["2037-04-06", "2037-04-07"])
    form = open_page("admin/sessions", admin).locator("details", has_text="SHFE.day")
    form.locator("summary").click()
    form.locator("[name=day]").fill("09:00-14:00 continuous")
    call(admin, "POST", "/admin/holidays", holidays=["2037-04-08"])
    update(form)
    expect(form.locator("[name=holidays]")).to_have_value("2037-04-06 2037-04-07 2037-04-08")
    (saved,) = call(admin, "GET", "/admin/calendar")["calendars"]
    assert saved["day"][0]["end"] == 14 * 3600

    form.locator("[name=holidays]").fill("2037-04-07 2037-04-08 2037-04-09")
    call(admin, "POST", "/admin/calendar", **calendar, holidays=["2037-04-06", "2037-04-07", "2037-04-10"])
    update(form)
    (saved,) = call(admin, "GET", "/admin/calendar")["calendars"]
    assert (saved["day"], saved["holidays"]) == (HOURS, ["2037-04-07", "2037-04-09", "2037-04-10"])


def test_only_an_administrator_is_promised_an_early_close(open_page, market):
    admin = market.admin()
    call(admin, "POST", "/admin/calendar", calendar_id="SHFE.day", exchange="SHFE", day=HOURS)
    call(admin, "POST", "/admin/session/SHFE", phase="continuous")
    page, clerk = open_page("admin/settlement", admin), open_page("admin/settlement", staff(market, "Settlement"))
    expect(page.locator("main")).to_contain_text("Settling closes the market early")
    expect(panel(page, re.compile("^Preview")).locator(".pairs")).to_be_visible()
    expect(page.locator("main")).not_to_contain_text("SHFE.day")
    expect(clerk.locator("main")).to_contain_text("ask an administrator")
    expect(clerk.locator("main")).not_to_contain_text("Settling closes")
    call(admin, "POST", "/admin/session/SHFE", phase="closed")
    expect(clerk.locator("main")).not_to_contain_text("ask an administrator")
