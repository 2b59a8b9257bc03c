"""The console's side bar, Overview and paged lists, and the ticket's warning."""

import re

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import COPPER, PASSWORD, call, order
from tests.api.web.terminal import market as market
from tests.api.web.test_layout import PHONE
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration


def test_the_ticket_warns_before_a_critical_order_and_the_overview_then_names_its_sender(open_page, market):
    admin = market.admin()
    overview = open_page("admin/overview", admin)
    at_risk = overview.get_by_role("region", name="Accounts at risk")
    expect(at_risk).to_contain_text("None at risk")
    expect(overview.locator(".charts")).to_contain_text("begins with the first settlement")

    (name, student, account), (_, other, theirs) = market.trader(360_000), market.trader()
    order(other, theirs, "SELL", 10, 70_000)
    terminal, questions = open_page(f"trade/{COPPER}", student), []
    terminal.locator("button.most.BUY", has_text="10").click()
    expect(terminal.locator(".cost")).to_contain_text(re.compile("97.27%That is critical"))
    terminal.once("dialog", lambda question: questions.append(question.message) or question.dismiss())
    with terminal.expect_event("dialog"):
        terminal.locator("button.buy").click()
    expect(terminal.locator("#result")).to_have_text("")
    assert "97.27%" in questions[0] and call(student, "GET", f"/api/account/{account}")["margin"] == 0
    terminal.once("dialog", lambda question: question.accept())
    terminal.locator("button.buy").click()
    expect(terminal.locator("#result")).to_contain_text("filled 10/10")

    overview.reload()
    expect(at_risk).to_contain_text(f"1 account to watch{name} {account}97.3%")
    at_risk.get_by_role("link", name="Risk").click()
    expect(overview.locator("tbody tr", has_text=account).first).to_contain_text("critical0.00")
    overview.get_by_role("link", name=account).first.click()
    expect(overview.locator(".pairs").first).to_contain_text("Risk levelcriticalTo avoid liquidation0.00")

    call(admin, "POST", "/admin/users", username="officer", password=PASSWORD, roles=["RiskManager"])
    page = open_page("market", market.login("officer"))
    page.get_by_role("link", name="Administration").click()
    side_bar = page.locator(".side-bar a")
    expect(side_bar).to_have_text(["Risk", "Corrections", "Accounts", "All orders and trades", "Audit"])
    expect(page.locator("tbody tr td").first).to_have_text(account)
    page.set_viewport_size(PHONE)
    expect(side_bar.first).to_be_hidden()
    page.locator("summary", has_text="Administration").click()
    page.get_by_role("link", name="Audit").click()
    expect(page.locator("h1")).to_have_text("Audit")

    call(admin, "POST", "/admin/users", username="clerk", password=PASSWORD, roles=["Settlement"])
    page = open_page("admin/settlement", market.login("clerk"))
    expect(page.get_by_role("region", name="Largest changes").get_by_role("link")).to_have_text([account, theirs])
    for closed in ("users", "nodes", "sessions"):
        go(page, f"admin/{closed}")
        expect(page.locator("main .page")).to_have_text("AdministrationYour roles do not allow this page.")
    assert call(admin, "GET", "/admin/audit/logs?result=FAILED")["logs"] == []


def test_a_stop_cancels_what_a_freeze_leaves(open_page, market):
    admin, (_, trader, account), (_, other, theirs) = market.admin(), market.trader(), market.trader()
    order(other, theirs, "SELL", 2, 70_000)
    order(trader, account, "BUY", 2, 70_000)
    order(trader, account, "SELL", 1, 71_000, offset="CLOSETODAY")
    lot = {"account_id": account, "instrument_id": COPPER, "volume": 1, "direction": "SELL", "offset": "CLOSETODAY"}
    stop_loss = {"condition_type": "STOP_LOSS", "trigger_condition": "LE", "trigger_price": 69_000}
    call(trader, "POST", "/api/order/conditional", limit_price=68_000, **stop_loss, **lot)
    page = open_page(f"admin/users/{call(trader, 'GET', '/api/auth/me')['user_id']}", admin)

    def alive():
        found = call(admin, "POST", "/admin/corrections/cancel", account_id=account, reason="count", dry_run=True)
        return len(found["order_ids"]), len(found["conditional_order_ids"])

    page.get_by_role("button", name="Freeze", exact=True).click()
    expect(page.locator("main")).to_contain_text("This user is frozen, but not stopped.")
    assert alive() == (1, 1)
    page.once("dialog", lambda question: question.accept())
    page.get_by_role("button", name="Stop", exact=True).click()
    expect(page.locator(".pairs").first).to_contain_text("Statusstopped")
    assert alive() == (0, 0)
    page.get_by_role("button", name="Unfreeze").click()
    expect(page.locator(".pairs").first).to_contain_text("Statusactive")


def test_a_first_deposit_that_a_freeze_forbids_opens_no_account(open_page, market):
    admin, (_, trader, account) = market.admin(), market.trader()
    user = f"/admin/users/{call(trader, 'GET', '/api/auth/me')['user_id']}"
    call(admin, "POST", f"/admin/accounts/{account}/freeze", freeze_type="full", reason="review")
    page = open_page(user.removeprefix("/"), admin)
    page.locator("[name=init_cash]").fill("100")
    page.locator("[name=init_cash]").press("Enter")
    expect(page.get_by_role("alert")).to_contain_text("frozen")
    assert call(admin, "GET", user)["accounts"] == [account]


def test_the_price_list_starts_with_held_contracts_and_keeps_typed_prices_across_pages(open_page, market):
    def with_many_contracts(route):
        answer = route.fetch().json()
        row = answer["data"]["prices"][0]
        answer["data"]["prices"] = [row | {"instrument_id": f"SIM.x{at}", "held": at == 39} for at in range(40)]
        route.fulfill(json=answer)

    page = open_page(
        "admin/settlement", market.admin(), lambda page: page.route("**/settlement/prices*", with_many_contracts)
    )
    prices = page.locator("section", has=page.get_by_role("heading", name="Settlement prices"))
    expect(prices.locator("tbody tr")).to_contain_text(["Held by users", "SIM.x39", "Other contracts", "SIM.x0"])
    expect(page.get_by_role("button", name="Settle the day")).to_be_in_viewport()
    page.get_by_label("Price SIM.x39").fill("5")
    prices.get_by_role("button", name="Next").dblclick()  # two quick clicks turn two pages
    expect(prices.locator(".pager")).to_contain_text("31–40 / 40")
    prices.get_by_role("searchbox").fill("x3")
    expect(page.get_by_label("Price SIM.x39")).to_have_value("5")
    page.unroute_all(behavior="wait")


def test_the_overview_stops_saying_no_problems_when_nobody_answers(open_page, market):
    page = open_page("admin/overview", market.admin(), lambda page: page.clock.install())
    cluster = page.get_by_role("region", name="Cluster").locator(".verdict")
    expect(cluster).to_contain_text("problem")
    page.route("**/api/cluster*", lambda route: route.abort())
    with page.expect_event("requestfailed"):
        page.clock.fast_forward(2_000)
    page.clock.fast_forward(11_000)  # past the time for which a request is repeated silently
    expect(cluster).to_have_text("Unknown")
    for _ in range(7):  # a read that is not polled would now pause for a minute
        with page.expect_event("requestfailed"):
            page.clock.fast_forward(61_000)
        page.clock.fast_forward(11_000)
        page.clock.run_for(1_000)
    page.unroute_all(behavior="wait")
    expect(cluster).to_contain_text("problem")


def test_the_csv_button_says_when_it_has_only_the_loaded_rows(open_page, market):
    def with_more_records(route):
        answer = route.fetch().json()
        answer["data"] |= {"logs": answer["data"]["logs"][:1], "total": 900}
        route.fulfill(json=answer)

    page = open_page("admin/audit", market.admin(), lambda page: page.route("**/audit/logs*", with_more_records))
    expect(page.get_by_role("button", name="CSV")).to_have_text("CSV of 1 loaded row")
    page.unroute_all(behavior="wait")
