"""One intention acts once: in every form and button, after a double click, a lost response or a failover."""

from __future__ import annotations

from pathlib import Path

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import COPPER, call, order
from tests.api.web.terminal import market as market

pytestmark = pytest.mark.integration

SCRIPT = Path(__file__).with_name("every_form.js")
# These create something or move money, so their second execution would not be harmless.
KEYED = {"Deposit", "Withdraw", "Transfer", "Open an account", "Place", "Publish", "New user", "Liquidate"}
BUTTONS = "main button[type=button]:enabled:not(.choice *, th *, .pager *, .appearance *, .list > .tools *, .more)"


def show(page, path, selector):
    page.evaluate("path => showPage(path)", path)
    if path == "account":  # this form appears last, when the account and then its banks have loaded
        page.get_by_role("button", name="Transfer").wait_for()
    page.locator(selector).first.wait_for(state="attached")
    page.evaluate("finishReading()")
    return page.locator(selector)


@pytest.fixture(scope="module")
def ids(market):
    """Give the administrator something to change on every page, and return its ids."""
    admin = market.admin()
    _, trader, account = market.trader()
    user = call(trader, "GET", "/api/auth/me")["user_id"]
    own = call(admin, "POST", "/api/account/open", account_name="own", init_cash=10_000_000)["account_id"]
    order(trader, account, "SELL", 1, 70_000)
    order(admin, own, "BUY", 2, 70_000)
    call(admin, "POST", "/admin/announcements", title="News", content="Text")
    contest = call(admin, "POST", "/admin/contests", name=f"Class of {user}", capital=1_000)["contest_id"]
    call(admin, "POST", f"/admin/contests/{contest}/entrants", username="pupil", name="Li", password="k7mq-w2xd")
    return {"account": account, "user": user, "contest": contest}


@pytest.fixture
def page(open_page, market, ids):
    """Return an administrator's page whose writes are only recorded."""
    page = open_page("admin/nodes", market.admin(), before=lambda page: page.add_init_script(path=SCRIPT))
    expect(page.get_by_role("heading", name="Backup")).to_be_visible()
    return page


def test_every_form_writes_once(page, ids):
    paths = [
        "account", "conditional", "me", "admin/users", "admin/users/{user}", "admin/accounts/{account}?view=manage",
        "admin/announcements", "admin/contests", "admin/contests/{contest}?view=settings",
        f"admin/instruments/{COPPER}", "admin/instruments/new", "admin/sessions", "admin/risk?account={account}",
        "admin/settlement", "admin/simulation", "admin/nodes",
    ]  # fmt: skip
    written = []
    for path in (one.format(**ids) for one in paths):
        for index in range(show(page, path, "form.form").count()):
            if not page.url.endswith(path):
                show(page, path, "form.form")
            form = page.locator("form.form").nth(index)
            if form.get_by_role("button", name="Unfreeze", disabled=True).count():
                continue  # nothing is frozen
            seen = form.evaluate("form => submitForm(form)")
            name, lost, sent = seen["name"], seen["lost"], seen["sent"]
            if not lost["keys"]:
                assert (path, name) in (("me", "Save"), ("admin/nodes", "Backup")), seen  # these change no data
                continue
            written.append(name)
            assert seen["repeats"] == 0, (path, seen)
            assert sent["count"] >= 1, (path, seen)
            if lost["keys"] == [None]:
                assert name not in KEYED and sent["questions"] >= 1, (path, seen)
            else:
                assert lost["keys"] == sent["keys"][:1], (path, seen)
    assert set(written) >= KEYED


def test_every_button_writes_once(page, ids):
    paths = ["orders", "positions", "admin/announcements", "admin/sessions", "admin/users/{user}"]
    written = set()
    for path in (one.format(**ids) for one in [*paths, "admin/contests/{contest}?view=entrants"]):
        for button in reversed(show(page, path, BUTTONS).element_handles()):
            seen = button.evaluate("button => pressButton(button)")
            page.keyboard.press("Escape")
            assert seen["repeats"] == 0, (path, seen)
            if seen["count"]:
                written.add(seen["name"])
    assert written >= {"Cancel", "Cancel all", "Close", "Lock", "Revoke", "Remove", "Start"}


def test_a_second_click_does_not_undo_a_freeze(open_page, market):
    admin = market.admin()
    user = call(market.trader()[1], "GET", "/api/auth/me")["user_id"]
    page = open_page(f"admin/users/{user}", admin, before=lambda page: page.clock.install())
    freeze = page.get_by_role("button", name="Freeze", exact=True)
    freeze.hover()
    page.clock.pause_at(page.evaluate("Date.now()") / 1000 + 1)
    page.mouse.down()
    page.mouse.up()
    unfreeze = page.get_by_role("button", name="Unfreeze")
    expect(unfreeze).to_be_enabled()
    page.mouse.down()
    page.mouse.up()
    page.keyboard.press("Enter")
    page.clock.resume()
    expect(freeze).to_be_disabled()
    assert call(admin, "GET", f"/admin/users/{user}")["status"] == "frozen"


def test_a_held_button_says_that_it_is_disabled(open_page, market):
    page = open_page("account", market.trader()[1], before=lambda page: page.clock.install())
    form = page.locator("form", has=page.get_by_role("button", name="Deposit"))
    form.get_by_role("button").hover()
    page.clock.pause_at(page.evaluate("Date.now()") / 1000 + 60)
    form.get_by_label("Amount").press("Enter")
    expect(form.get_by_role("alert")).to_be_visible()
    expect(form.get_by_role("button")).to_be_disabled()
    page.clock.resume()
    expect(form.get_by_role("button")).to_be_enabled()


@pytest.mark.parametrize("form", ["deposit", "adjustment"])
def test_a_payment_is_booked_once_after_a_reload(open_page, market, form):
    _, trader, account = market.trader(1_000)
    if form == "deposit":
        page, path, buttons = open_page("account", trader), "/api/account/deposit", ["Deposit"]
    else:
        page = open_page(f"admin/corrections?kind=cash&account_id={account}", market.admin())
        path, buttons = "/admin/corrections/cash", ["Preview", "Confirm"]
    booked = []

    def keep_the_response(route):
        if route.request.post_data_json.get("dry_run"):
            route.continue_()
        else:
            booked.append(route.fetch().status)

    def pay():
        page.locator("form", has=page.get_by_role("button", name=buttons[0])).get_by_label("Amount").fill("700")
        if form == "adjustment":
            page.get_by_label("Reason").fill("typo")
        for name in buttons:
            page.locator("form").get_by_role("button", name=name).click()

    page.route(f"**{path}", keep_the_response)
    pay()
    while not booked:
        page.wait_for_timeout(50)
    page.reload()
    page.unroute(f"**{path}")
    pay()
    expect(page.locator("body")).to_contain_text("was already booked at")
    assert (booked[0], call(trader, "GET", f"/api/account/{account}")["balance"]) == (200, 1_700)
