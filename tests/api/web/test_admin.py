"""The administration pages and the cluster page."""

from __future__ import annotations

import re
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial

import pytest
import trio
from playwright.sync_api import expect

from api.transport.http.unavailable import serve_unavailable
from tests.api.web.conftest import COPPER, PASSWORD, Market, OpenPage, call, order, set_copper_price
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration


def test_an_administrator_runs_and_settles_a_day(open_page: OpenPage, market: Market) -> None:
    _, buyer, his = market.trader()
    name, seller, hers = market.trader()
    order(buyer, his, "BUY", 2, 70_000)
    order(seller, hers, "SELL", 2, 70_000)
    page = open_page("admin/users", market.admin())
    page.get_by_label("Search", exact=True).fill(name.upper())
    page.locator("tbody tr", has_text=name).press("Enter")
    freeze = page.locator("section", has=page.get_by_role("heading", name="Freeze", exact=True))
    freeze.get_by_role("button").click()
    expect(page.locator(".pairs")).to_contain_text("frozen")
    go(page, f"admin/instruments/{COPPER}")
    expect(page.get_by_role("note")).to_contain_text("accounts 2, open lots 2")
    page.get_by_label("Position limit").fill("1,000")
    page.get_by_role("button", name="Update").first.click()
    page.get_by_role("button", name="Apply the change").click()
    expect(page.get_by_role("status").filter(has_text="Done")).to_be_visible()
    assert call(buyer, "GET", f"/api/market/instrument/{COPPER}")["position_limit"] == 1_000
    go(page, "admin/settlement")
    page.get_by_label(f"Price {COPPER}").fill("70010")
    day = call(buyer, "GET", "/api/market/session")["trading_day"]
    page.get_by_role("button", name="Settle the day").click()
    expect(page.get_by_role("alert")).to_contain_text(day)  # the day must be typed to confirm
    page.get_by_label("Type to confirm").fill(day)
    page.get_by_role("button", name="Settle the day").click()
    expect(page.get_by_role("alert")).to_have_text(f"Save or clear the typed prices first: {COPPER}")
    assert call(buyer, "GET", "/api/market/session")["trading_day"] == day
    page.get_by_label(f"Price {COPPER}").press("Enter")
    expect(page.locator("tbody tr", has_text=COPPER).locator("td").nth(4)).to_have_text("70010")
    expect(page.get_by_role("region", name="Largest changes")).to_contain_text("+100.00")
    page.get_by_role("button", name="Settle the day").click()
    expect(page.locator("section", has_text="Settled days").locator("tbody tr")).to_contain_text([day])
    statement = open_page(f"statements/{day}", buyer)
    expect(statement.locator(".statement")).to_contain_text("+100.00")
    text = call(buyer, "GET", f"/api/account/{his}/statement/{day}/text")["text"]
    statement.get_by_role("button", name="Text", exact=True).click()
    expect(statement.locator(".statement pre")).to_have_text(text)
    with statement.expect_download() as saved:
        statement.get_by_role("button", name="Download .txt").click()
    assert (saved.value.suggested_filename, saved.value.path().read_text("utf-8")) == (f"{his}-{day}.txt", text)
    go(statement, "curve")
    expect(statement.locator("tbody tr")).to_contain_text([day])

    call(buyer, "POST", "/api/account/withdraw", account_id=his, amount=5_000_000)
    admin, next_day = market.admin(), call(buyer, "GET", "/api/market/session")["trading_day"]
    set_copper_price(admin, 70_010)
    call(admin, "POST", "/admin/settlement/execute", trading_day=next_day)
    go(page, "orders")  # the administrator has no account
    expect(page.locator("main")).to_contain_text("You have no account yet")
    statement.reload()
    drawdown = statement.locator("tbody tr", has_text=next_day).locator("td").last
    expect(drawdown).to_have_text("0.00%")  # a withdrawal is not a loss


def test_an_administrator_sees_people_by_name_and_money_in_yuan(open_page: OpenPage, market: Market) -> None:
    admin = market.admin()
    page = open_page("admin/users", admin)
    for advice in ("password", "two-factor"):  # one banner at a time
        expect(page.locator(".news")).to_contain_text(advice, ignore_case=True)
        page.locator(".news").get_by_role("button", name="Dismiss").click()
    expect(page.locator(".news")).to_have_count(0)
    for label, text in (
        ("Username", "wang"),
        ("Password", PASSWORD),
        ("Name optional", "王芳"),
        ("Opening", "500,000"),
    ):
        page.locator("form").get_by_label(label).fill(text)
    page.get_by_role("button", name="New user").click()
    expect(page.locator("form output")).to_contain_text("ACC_")
    (account,) = call(admin, "GET", "/admin/accounts?search=王芳")["accounts"]
    assert account["balance"] == 500_000
    _, seller, his = market.trader()
    price = call(seller, "GET", f"/api/market/instrument/{COPPER}")["last_price"]
    order(market.login("wang"), account["account_id"], "BUY", 1, price)
    order(seller, his, "SELL", 1, price)
    go(page, "admin/accounts")
    expect(page.locator("tbody")).to_contain_text("王芳 (wang)")
    go(page, "admin/market")
    expect(page.get_by_role("region", name="orders")).to_contain_text(f"王芳 (wang) {account['account_id']}")
    go(page, "admin/audit")
    expect(page.locator("tbody tr", has_text="Deposit").first).to_be_visible()
    expect(page.locator("tbody tr", has_text="Create instrument")).to_have_count(0)
    page.get_by_label("Show automatic records").check()
    expect(page.locator("tbody tr", has_text="Create instrument").first).to_be_visible()
    page.locator("main").get_by_role("searchbox").fill("王")
    expect(page.locator("tbody tr", has_text="Create instrument")).to_have_count(0)
    expect(page.locator("tbody tr", has_text="Deposit")).to_contain_text(["王芳 (wang)"])
    expect(page.locator("tbody tr", has_text=account["account_id"])).to_contain_text(["amount: 500,000.00 yuan"])
    expect(page.locator("tbody tr td:nth-child(3)").first).to_have_text("Login")
    go(page, "rankings")
    link = page.locator("tbody tr", has_text="王芳 (wang)").get_by_role("link")
    expect(link).to_have_attribute("href", f"#/admin/accounts/{account['account_id']}")
    page.get_by_label("Last trading day").fill("2020-01-01")
    expect(page.locator("main")).to_contain_text("No records")
    call(admin, "POST", "/admin/risk/force-liquidate", account_id=account["account_id"], reason="no buyer is left")
    go(page, "admin/risk")
    page.locator("tbody tr", has_text="Being liquidated").get_by_role("link", name="Call off").click()
    expect(page.locator("[name=account_id]")).to_have_value(account["account_id"])
    page.get_by_label("Reason").fill("enough")
    page.get_by_role("button", name="Preview").click()
    page.get_by_role("button", name="Confirm correction").click()
    expect(page.get_by_text("The correction was made")).to_be_visible()


def test_a_halt_shows_on_the_overview_until_trading_resumes(open_page: OpenPage, market: Market) -> None:
    admin = market.admin()
    page = open_page("admin/sessions", admin)
    page.get_by_label("Reason").fill("a faulty feed")
    page.get_by_role("button", name="Halt all trading").click()
    expect(page.get_by_role("button", name="Resume trading")).to_be_visible()
    assert {one["phase"] for one in call(admin, "GET", "/api/market/instruments")["instruments"]} == {"closed"}
    go(page, "admin/overview")
    expect(page.locator("main")).to_contain_text(re.compile("The market has been halted since .* a faulty feed"))
    go(page, "admin/sessions")
    page.get_by_role("button", name="Halt all trading").click()
    expect(page.get_by_role("status").filter(has_text="Done")).to_be_visible()
    page.get_by_role("button", name="Open the market").click()
    expect(page.locator("#result")).to_contain_text("still halted")
    page.get_by_role("button", name="Resume trading").click()
    expect(page.get_by_text("The market is not halted.")).to_be_visible()
    expect(page.get_by_role("status").filter(has_text=re.compile("Done|still halted"))).to_have_count(0)
    assert {one["phase"] for one in call(admin, "GET", "/api/market/instruments")["instruments"]} == {"continuous"}


def test_the_market_can_be_closed_opened_and_settled_early(open_page: OpenPage, market: Market) -> None:
    admin = market.admin()
    page = open_page("admin/sessions", admin)
    page.once("dialog", lambda question: question.accept())
    for button, phase in (("Close the market", "closed"), ("Open the market", "continuous")):
        page.get_by_role("button", name=button).click()
        expect(page.locator("#result")).to_have_text("Done")
        assert {one["phase"] for one in call(admin, "GET", "/api/market/instruments")["instruments"]} == {phase}
        expect(page.get_by_text(re.compile("^0 of" if phase == "closed" else r"^(\d+) of \1 "))).to_be_visible()
    hours = [{"start": 9 * 3600, "end": 15 * 3600, "phase": "continuous"}]
    call(admin, "POST", "/admin/calendar", calendar_id="SHFE.day", exchange="SHFE", day=hours)
    call(admin, "POST", "/admin/session/SHFE", phase="continuous")
    day = call(admin, "GET", "/admin/session")["trading_day"]
    go(page, "admin/settlement")
    expect(page.locator("main")).to_contain_text("Settling closes the market early")
    page.get_by_label("Type to confirm").fill(day)
    page.get_by_role("button", name="Settle the day").click()
    expect(page.locator("section", has_text="Settled days").locator("tbody")).to_contain_text(day)


@contextmanager
def starting_node(name: str, url: str) -> Iterator[None]:
    """Respond at a stopped node's address as the node does while it starts."""
    stop, port = threading.Event(), int(url.rpartition(":")[2])

    async def serve() -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(partial(serve_unavailable, f"{name} is starting", host="127.0.0.1", port=port))
            await trio.to_thread.run_sync(stop.wait)
            nursery.cancel_scope.cancel()

    thread = threading.Thread(target=trio.run, args=(serve,))
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()


SLOW_BROWSER = """
    window.quickFetch = fetch.bind(window)
    window.fetch = (...request) => new Promise((done) => setTimeout(done, 1200)).then(() => quickFetch(...request))
    new MutationObserver(() => {
        window.sawUnreachable ||= document.body?.textContent.includes('No node is reachable')
    }).observe(document, { subtree: true, childList: true, characterData: true })
"""


def test_the_cluster_page_graphs_a_failover_and_gives_it_one_duration(open_page: OpenPage, market: Market) -> None:
    _, trader, account = market.trader()
    page = open_page("cluster", before=lambda page: page.add_init_script(SLOW_BROWSER))
    expect(page.locator(".quorum")).to_contain_text("is leader")
    assert not page.evaluate("window.sawUnreachable")
    page.evaluate("window.fetch = window.quickFetch")
    rate, _, latency = (page.locator(".spark").nth(at) for at in range(3))
    expect(rate).to_contain_text("peak 0.0")
    order(trader, account, "BUY", 1, 69_000)
    expect(rate).not_to_contain_text("peak 0.0")
    expect(latency).to_contain_text(re.compile(r"peak (?!0\.0 )[\d.]+ ms"))
    page.wait_for_function("""() => {
        const hashes = [...document.querySelectorAll('.member code')].map((one) => one.textContent)
        return hashes.length === 3 && new Set(hashes).size === 1
    }""")

    old, old_url = market.leader()
    market.cluster.kill(old)
    timeline = page.locator("section", has=page.get_by_role("heading", name="Timeline")).locator("li.leader b").first
    expect(timeline).to_contain_text(" s")
    newest = call(market.admin(), "GET", "/api/cluster/elections")["elections"][0]
    shown = timeline.inner_text()
    assert abs(float(shown.split()[-2]) * 1_000 - newest["without_leader_ms"]) <= 10
    expect(page.get_by_text(shown)).to_have_count(5)  # the timeline, the elections and the three graphs
    expect(rate.locator(".outage")).not_to_have_count(0)

    with starting_node(old, old_url):
        expect(page.locator(".member.dead")).to_have_text([re.compile("starting")])
    market.cluster.start(old)


def test_the_console_neither_undoes_nor_silently_repeats_a_colleague(open_page: OpenPage, market: Market) -> None:
    admin = market.admin()
    call(admin, "POST", "/admin/users", username="colleague", password=PASSWORD, roles=["Admin"])
    colleague, (_, _, account) = market.login("colleague"), market.trader()
    call(colleague, "POST", "/admin/deposit", account_id=account, amount=500, request_id="slip-77")
    page = open_page(f"admin/accounts/{account}?view=manage", admin)
    deposit = page.locator("form", has=page.get_by_role("button", name="Deposit"))
    deposit.get_by_label("Amount").fill("500")
    deposit.get_by_label("Reference").fill("slip-77")
    page.once("dialog", lambda dialog: dialog.accept())
    deposit.get_by_role("button").click()
    expect(deposit.locator("output")).to_contain_text("colleague has already booked")

    go(page, "admin/risk")
    page.locator("[name=elevated_percent]").fill("55")
    call(colleague, "PUT", "/admin/risk/parameters", high_percent=85)
    page.locator("[name=elevated_percent]").press("Enter")
    page.get_by_role("dialog").get_by_role("button", name="Apply the change").click()
    expect(page.locator("[name=high_percent]")).to_have_value("85")
    assert call(admin, "GET", "/admin/risk/parameters")["elevated_percent"] == 55

    set_copper_price(colleague, 70_010)
    go(page, "admin/settlement")
    page.get_by_role("button", name="Remove").click()
    expect(page.get_by_role("button", name="Remove")).to_have_count(0)
