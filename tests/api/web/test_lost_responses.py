"""A request whose response was lost is not executed twice after a logout, or in another tab."""

from __future__ import annotations

import json

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import call
from tests.api.web.terminal import market as market
from tests.api.web.test_logout import log_in, log_out
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration

DEPOSIT = "**/api/account/deposit"
BOOKED = "was already booked at"
OWN_REQUEST = "probably your request which got no response"
REPEATED = "Repeated request, executed only once"


def deposit(page, amount, **fields):
    form = page.locator("form", has=page.get_by_role("button", name="Deposit"))
    for label, text in {"Amount": amount, **fields}.items():
        form.get_by_label(label).fill(text)
    form.get_by_role("button", name="Deposit").click()
    return form.locator("output")


def lose_response(page, url, submit):
    """Let the exchange execute the request that `submit` sends, and keep the response from the page."""
    statuses = []

    def lose(route):
        statuses.append(route.fetch().status)
        route.abort()

    page.route(url, lose)
    submit()
    while not statuses:
        page.wait_for_timeout(50)
    assert statuses[0] == 200
    page.evaluate("{ const later = Date.now() + 11_000; Date.now = () => later }")  # the page stops retrying
    expect(page.locator("main")).to_contain_text("the outcome is unknown")
    page.unroute(url)


def answer_questions(page, agree):
    """Answer every question of the page, and return the list that collects them."""
    questions = []

    def answer(dialog):
        questions.append(dialog.message)
        if agree:
            dialog.accept()
        else:
            dialog.dismiss()

    page.on("dialog", answer)
    return questions


def balance(http, account):
    return call(http, "GET", f"/api/account/{account}")["balance"]


def log_in_again(page, name, path):
    log_out(page)
    log_in(page, name)
    go(page, path)


def test_a_payment_is_booked_once_after_a_logout(open_page, market):
    name, http, account = market.trader(1_000)
    other_name, other_http, other_account = market.trader(1_000)
    page = open_page("account", market.login(name))
    lose_response(page, DEPOSIT, lambda: deposit(page, "765.43"))

    log_in_again(page, other_name, "account")
    stored = json.dumps(page.evaluate("[{ ...localStorage }, { ...sessionStorage }]"))
    assert "765.43" not in stored and account not in stored
    expect(deposit(page, "765.43")).to_contain_text("1,765.43")
    assert balance(other_http, other_account) == 1_765.43

    log_in_again(page, name, "account")
    expect(deposit(page, "765.43")).to_contain_text(BOOKED)
    assert balance(http, account) == 1_765.43
    answer_questions(page, agree=True)
    expect(deposit(page, "765.43")).to_have_text("Done: 765.43; Equity: 2,530.86")


def test_a_payment_is_booked_once_if_its_response_arrives_after_the_logout(open_page, market):
    name, http, account = market.trader(1_000)
    page, held = open_page("account", market.login(name)), []
    page.route(DEPOSIT, lambda route: held.append((route, route.fetch())), times=1)
    deposit(page, "700")
    while not held:
        page.wait_for_timeout(50)
    log_out(page)
    route, response = held[0]
    route.fulfill(response=response)
    log_in(page, name)
    go(page, "account")
    expect(deposit(page, "700")).to_contain_text(BOOKED)
    assert balance(http, account) == 1_700


def test_a_payment_is_booked_once_from_two_tabs(open_page, market):
    _, http, account = market.trader(1_000)
    first = open_page("account", http)
    lose_response(first, DEPOSIT, lambda: deposit(first, "700"))
    second = first.context.new_page()
    second.goto(first.url)
    for page in (second, first):
        expect(deposit(page, "700")).to_contain_text(BOOKED)
        assert balance(http, account) == 1_700


@pytest.mark.parametrize(("amount", "minutes_later"), [(701, 0), (700, 11)])
def test_a_changed_or_late_payment_asks_first(open_page, market, amount, minutes_later):
    name, http, account = market.trader(1_000)
    page = open_page("account", market.login(name))
    lose_response(page, DEPOSIT, lambda: deposit(page, "700"))
    log_in_again(page, name, "account")
    page.evaluate("ms => { const later = Date.now() + ms; Date.now = () => later }", minutes_later * 60_000)
    page.once("dialog", lambda dialog: dialog.dismiss())
    expect(deposit(page, str(amount))).to_contain_text("Nothing was sent")
    assert balance(http, account) == 1_700
    page.once("dialog", lambda dialog: dialog.accept())
    expect(deposit(page, str(amount))).to_contain_text("Equity")
    expect(deposit(page, "5")).to_contain_text("Done: 5.00")  # the page asks only once
    assert balance(http, account) == 1_705 + amount


def test_a_batch_is_placed_once_after_a_logout(open_page, market):
    name, http, account = market.trader()
    page = open_page("batch", market.login(name))

    def send():
        page.locator("textarea").fill("instrument,side,lots,price\ncu2701,buy,1,69000\ncu2701,buy,1,69000")
        page.get_by_role("button", name="Preview").click()
        page.get_by_role("button", name="Send all").click()

    lose_response(page, "**/api/order/batch", send)
    log_in_again(page, name, "batch")
    send()
    expect(page.locator("main")).to_contain_text("Sent: 2")
    assert call(http, "GET", f"/api/order/account/{account}")["total"] == 2


def test_a_reference_is_not_stored_and_its_reuse_is_explained(open_page, market):
    _, http, account = market.trader(1_000)
    page = open_page(f"admin/accounts/{account}?view=manage", market.admin())
    lose_response(page, "**/admin/deposit", lambda: deposit(page, "700", Remark="her rent", Reference="slip-7"))
    stored = json.dumps(page.evaluate("[{ ...localStorage }, { ...sessionStorage }]"))
    assert "her rent" not in stored and "slip-7" not in stored
    page.once("dialog", lambda dialog: dialog.accept())
    expect(deposit(page, "701")).to_contain_text("You have already used the reference slip-7")
    assert balance(http, account) == 1_700


def test_a_payment_from_another_computer_is_noticed(open_page, market):
    _, http, account = market.trader(1_000)
    call(market.admin(), "POST", "/admin/deposit", account_id=account, amount=5_000)
    page = open_page(f"admin/accounts/{account}?view=manage", market.admin())
    questions = answer_questions(page, agree=False)
    expect(deposit(page, "5000")).to_contain_text(BOOKED)
    assert balance(http, account) == 6_000
    (question,) = questions
    assert account in question and "5,000.00" in question and question.endswith("Book it again?")
    assert OWN_REQUEST not in question


def test_a_rejection_is_shown_after_its_form_was_left(open_page, market):
    _, _, account = market.trader(1_000)
    page, held = open_page(f"admin/accounts/{account}?view=manage", market.admin()), []
    page.route("**/admin/withdraw", lambda route: held.append(route), times=1)
    form = page.locator("form", has=page.get_by_role("button", name="Withdraw"))
    form.get_by_label("Amount").fill("2000")
    form.get_by_role("button", name="Withdraw").click()
    while not held:
        page.wait_for_timeout(50)
    go(page, "admin/accounts")
    expect(form).to_have_count(0)
    held[0].continue_()
    expect(page.get_by_text("A form that you have left reports").first).to_contain_text("withdrawable amount")


def test_a_payment_with_a_reference_is_checked_too(open_page, market):
    _, http, account = market.trader(1_000)
    for remark in ("rent", "savings"):
        call(market.admin(), "POST", "/admin/deposit", account_id=account, amount=5_000, remark=remark)
    page = open_page(f"admin/accounts/{account}?view=manage", market.admin())
    result = deposit(page, "5000", Reference="slip-2")
    for text in (BOOKED, "(rent)", "(savings)"):
        expect(result).to_contain_text(text)
    assert balance(http, account) == 11_000


@pytest.mark.parametrize("reference", ["", "slip-4"])
@pytest.mark.parametrize(("agree", "result", "total"), [(False, BOOKED, 1_700), (True, "Done", 2_400)])
def test_a_colleagues_payment_is_noticed_after_the_check(open_page, market, reference, agree, result, total):
    _, http, account = market.trader(1_000)
    name, colleague, _ = market.trader()
    user_id = call(colleague, "GET", "/api/auth/me")["user_id"]
    call(market.admin(), "POST", f"/admin/users/{user_id}/roles", roles=["Admin"])
    path = f"admin/accounts/{account}?view=manage"
    slow, held = open_page(path, market.admin()), []
    questions = answer_questions(slow, agree)
    slow.route("**/admin/deposit", lambda route: held.append(route), times=1)
    output = deposit(slow, "700", Reference=reference)
    while not held:
        slow.wait_for_timeout(50)
    expect(deposit(open_page(path, market.login(name)), "700", Remark="slip 4")).to_have_text("Done: 700.00")
    with slow.expect_event("dialog"):
        held[0].continue_()
    expect(output).to_contain_text(result)
    assert (balance(http, account), len(questions)) == (total, 1)
    assert questions[0].endswith("Book it again?")


def test_an_account_with_many_payments_gets_each_equal_one(open_page, market):
    _, http, account = market.trader(1_000)
    admin = market.admin()
    page = open_page(f"admin/accounts/{account}?view=manage", admin)
    expect(deposit(page, "700")).to_have_text("Done: 700.00")
    for _ in range(215):
        call(admin, "POST", "/admin/deposit", account_id=account, amount=1)
    answer_questions(page, agree=True)
    for amount in (5, 700, 5):
        expect(deposit(page, str(amount))).to_have_text(f"Done: {amount}.00")
    assert balance(http, account) == 2_625


@pytest.mark.parametrize(
    ("reference", "result", "total"), [("", "Done", 1_000), ("slip-5", "use another reference", 3_000)]
)
def test_a_rejected_withdrawal_is_not_answered_with_its_old_error(open_page, market, reference, result, total):
    _, http, account = market.trader(1_000)
    page = open_page(f"admin/accounts/{account}?view=manage", market.admin())
    form = page.locator("form", has=page.get_by_role("button", name="Withdraw"))

    def withdraw():
        form.get_by_label("Amount").fill("2000")
        form.get_by_label("Reference").fill(reference)
        form.get_by_role("button", name="Withdraw").click()
        return form.locator("output")

    expect(withdraw()).to_contain_text("withdrawable amount")
    call(market.admin(), "POST", "/admin/deposit", account_id=account, amount=2_000)
    expect(withdraw()).to_contain_text(result)
    assert balance(http, account) == total


def test_a_second_equal_payment_is_booked_after_one_question(open_page, market):
    _, http, account = market.trader(1_000)
    page = open_page(f"admin/accounts/{account}?view=manage", market.admin())
    lose_response(page, "**/admin/deposit", lambda: deposit(page, "5000"))
    questions = answer_questions(page, agree=True)
    expect(deposit(page, "5000")).to_have_text("Done: 5,000.00")
    assert (balance(http, account), len(questions)) == (11_000, 1)
    assert OWN_REQUEST in questions[0]


def test_a_payment_that_is_not_listed_yet_is_retried_under_its_key(open_page, market):
    _, http, account = market.trader(1_000)
    page = open_page("account", http)
    lose_response(page, DEPOSIT, lambda: deposit(page, "700"))
    page.route("**/transactions?*", lambda route: route.fulfill(json={"success": True, "data": {"records": []}}))
    expect(deposit(page, "700")).to_have_text(f"{REPEATED}: 700.00")
    assert balance(http, account) == 1_700


def test_no_payment_is_sent_if_the_transactions_cannot_be_read(open_page, market):
    _, http, account = market.trader(1_000)
    page = open_page("account", http)
    page.route("**/transactions?*", lambda route: route.continue_(url=route.request.url + "&page=0"))
    expect(deposit(page, "700")).to_contain_text("could not be checked, so nothing was sent")
    assert balance(http, account) == 1_000


@pytest.mark.parametrize(("amount", "reference", "result"), [(300, "slip-3", REPEATED), (-300, "", BOOKED)])
def test_a_repeated_adjustment_is_not_shown_as_done(open_page, market, amount, reference, result):
    _, http, account = market.trader(1_000)
    page = open_page(f"admin/corrections?kind=cash&account_id={account}", market.admin())
    answer_questions(page, agree=bool(reference))
    for label, text in {"Amount": str(amount), "Reference": reference, "Reason": "typo"}.items():
        page.get_by_label(label).fill(text)
    preview, confirm = (page.get_by_role("button", name=name) for name in ("Preview", "Confirm"))
    preview.click()
    confirm.wait_for()
    lose_response(page, "**/admin/corrections/cash", confirm.click)
    preview.click()
    confirm.click()
    expect(page.locator("main")).to_contain_text(result)
    expect(page.locator("main")).not_to_contain_text("Done")
    if reference:
        expect(page.locator("main")).not_to_contain_text("1,600")
    assert balance(http, account) == 1_000 + amount
