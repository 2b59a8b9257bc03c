"""Each control sends what it says, and the page reports what the exchange did.

The tests share one page. Each starts with a new account and empty order books.
"""

from __future__ import annotations

import csv
import re

import pytest
from playwright.sync_api import Route, expect

from tests.api.web import random_walk
from tests.api.web.conftest import COPPER, Market, call, order
from tests.api.web.terminal import MEAL, Session, drag
from tests.api.web.terminal import market as market
from tests.api.web.terminal import session as session
from tests.api.web.terminal import shared as shared
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration


def test_a_shortcut_sends_what_its_button_says(session: Session) -> None:
    page = session.page
    session.buy(2, 70_000)
    session.fill_ticket("Close today", 2, 70_500)
    expect(page.locator("button.sell")).to_have_text("Sell to close today 2 70500 s")
    page.get_by_role("link", name="Trade", exact=True).click()  # shortcuts also work with the focus in the menu
    page.keyboard.press("s")
    expect(page.locator("#result")).to_contain_text("working 0/2")
    assert session.sides()[1:] == [("SELL", "CLOSETODAY", 2)]


def test_a_held_key_or_a_double_click_sends_one_order(session: Session) -> None:
    page = session.page

    def hold(key: str) -> None:
        for _ in range(4):
            page.keyboard.down(key)
        page.keyboard.up(key)

    def hold_enter() -> None:
        page.locator("button.buy").focus()
        hold("Enter")

    def press_with_caps_lock() -> None:
        page.locator("#price").dispatch_event("keydown", {"key": "B", "shiftKey": False})

    inputs = (lambda: hold("b"), page.locator("button.buy").dblclick, hold_enter, press_with_caps_lock)
    for lots, send in enumerate(inputs, 1):
        session.fill_ticket("Open", lots, 69_000)
        send()
        expect(page.locator("#result")).to_contain_text(f"working 0/{lots}")
    assert session.sides() == [("BUY", "OPEN", lots) for lots in (1, 2, 3, 4)]


def test_close_reports_the_lots_that_traded(session: Session) -> None:
    page = session.page
    session.buy(5, 70_000)
    close = page.locator(".own tbody tr").get_by_role("button", name="Close")
    close.click()
    expect(page.locator("#result.wrong")).to_contain_text("closed 0 of 5 lots")
    order(session.other, session.other_account, "BUY", 2, 70_000)
    close.click()
    expect(page.locator("#result.wrong")).to_contain_text("closed 2 of 5 lots")
    expect(page.locator(".own tbody input")).to_have_value("3")
    order(session.other, session.other_account, "BUY", 3, 70_000)
    close.click()
    expect(page.locator("#result:not(.wrong)")).to_have_text(f"{COPPER}: closed 3 of 3 lots")
    assert [(one["volume"], one["filled_volume"]) for one in session.orders()[1:]] == [(5, 0), (5, 2), (3, 3)]


def test_a_stop_keeps_its_typed_price_and_reports_its_fills(session: Session) -> None:
    page = session.page
    session.buy(3, 70_000)
    session.tab("Conditional orders")
    page.locator(".own").get_by_label("Lots").fill("3")
    for price, message in (("69904", "multiple of the tick size (10)"), ("69900", "pending")):
        page.get_by_label("Trigger price").fill(price)
        page.get_by_role("button", name="Place").click()
        expect(page.locator(".own")).to_contain_text(message)
    stops = call(session.http, "GET", f"/api/order/conditional/list?account_id={session.account}")["orders"]
    assert [one["trigger_price"] for one in stops] == [69_900]
    order(session.other, session.other_account, "BUY", 2, 69_900)
    order(session.http, session.account, "SELL", 1, 69_900)  # triggers the stop and leaves one lot bid
    expect(page.locator(".notices .wrong").filter(has_text="cancelled 1/3 @ 69900")).to_be_visible()


def test_clicking_a_position_opens_its_own_instrument(session: Session) -> None:
    page = session.page
    session.buy(2, 3_000, MEAL)
    page.locator(".own tbody td", has_text="long").click()
    expect(page.locator(".top h1")).to_contain_text(f"{MEAL} Soybean meal")
    expect(page.locator(".cost")).to_contain_text("Fees")  # previews the sell, not an impossible buy to close
    page.locator("button.sell").click()
    expect(page.locator("#result")).to_contain_text("working 0/2")
    sent = session.orders()[-1]
    assert (sent["instrument_id"], sent["offset"], sent["price"]) == (MEAL, "CLOSE", 3_000)


def test_dragging_a_line_moves_all_its_orders_or_snaps_back(session: Session, market: Market) -> None:
    page = session.page
    for price in (2_980, 3_020):  # trades, so that the chart has a scale
        session.buy(1, price, MEAL)
    order(session.http, session.account, "BUY", 1, 3_010, instrument_id=MEAL)
    go(page, f"trade/{MEAL}")
    expect(page.locator(".top h1")).to_contain_text(MEAL)
    page.get_by_role("button", name="3s").click()
    label = page.locator(".lines .BUY .handle")
    expect(label).to_have_text("Buy 1 @ 3010")  # no arrow: the bars have arrived, and the price is in view
    order(session.http, session.account, "BUY", 3, 3_010, instrument_id=MEAL)  # joins the existing line
    expect(label).to_have_text("Buy 4 @ 3010")
    price = drag(page, label, 40)
    expect(page.locator("#result")).to_have_text(f"Moved 2 of 2 orders to {price}")
    assert [one["price"] for one in session.orders("alive=true")] == [price, price]
    assert price < 3_010

    admin = market.admin()
    call(admin, "POST", f"/admin/instrument/{MEAL}/status", status="suspended")  # to reject the next drag
    try:
        expect(page.locator(".cost")).to_contain_text("suspended")  # the preview must not hide the same rejection
        drag(page, label, 40)
        expect(page.locator("#result.wrong")).to_contain_text("suspended")
        expect(label).to_have_text(f"Buy 4 @ {price}")
    finally:
        call(admin, "POST", f"/admin/instrument/{MEAL}/status", status="active")
    assert {one["price"] for one in session.orders("alive=true")} == {price}
    page.get_by_role("button", name=f"Cancel Buy 4 @ {price}").click()
    expect(label).to_have_count(0)
    assert session.orders("alive=true") == []


def test_the_terminal_follows_the_trading_phase(session: Session, market: Market) -> None:
    admin = market.admin()
    for status, text in (("auction", "call auction"), ("active", "trading")):
        call(admin, "POST", f"/admin/instrument/{COPPER}/status", status=status)
        expect(session.page.locator(".phase")).to_have_text(re.compile(rf"^\s*{text}\b"))


def test_transfers_go_the_chosen_way_and_are_listed_with_their_sign(session: Session) -> None:
    page = session.page
    go(page, "account")
    form = page.locator("section", has=page.get_by_role("heading", name="Bank transfer"))
    form.get_by_label("Direction").select_option(label="To bank")
    form.get_by_label("Amount").fill("500")
    form.get_by_role("button").dblclick()
    expect(page.locator("tbody tr", has_text="To bank")).to_contain_text("-500.00")
    assert call(session.http, "GET", f"/api/account/{session.account}")["balance"] == 9_999_500


def test_a_working_order_is_listed_behind_200_newer_orders(session: Session) -> None:
    page = session.page
    working = order(session.http, session.account, "BUY", 7, 69_000)
    terms = {"instrument_id": MEAL, "direction": "BUY", "offset": "OPEN", "volume": 1, "price": 2_900}
    for _ in range(3):
        batch = [terms | {"time_condition": "IOC"}] * 70
        result = call(session.http, "POST", "/api/order/batch", account_id=session.account, orders=batch)
        assert result["success_count"] == 70
    page.reload()
    page.get_by_role("tab", name="Working 1").click()
    page.locator(".own tbody tr", has_text="69000").get_by_role("button", name="Cancel").click()
    expect(page.locator(".own tbody tr")).to_have_count(0)
    assert call(session.http, "GET", f"/api/order/{working['order_id']}")["status"] == "Cancelled"


def test_price_modes_follow_the_book(session: Session) -> None:
    page = session.page
    session.fill_ticket("Open", 1, 60_000)
    session.choose("Take")
    page.keyboard.press("b")
    expect(page.locator("#result.wrong")).to_have_text("There is no ask")
    session.quote("BUY", 9, 69_950)
    session.quote("SELL", 9, 70_050)
    expect(page.locator("button.buy b")).to_have_text("70050")
    session.quote("SELL", 9, 70_040)
    for mode, button, price in (
        ("Take", "buy", 70_040),
        ("Take +1", "sell", 69_940),
        ("Last", "buy", 69_950),
        ("Join", "sell", 70_040),
    ):
        session.choose(mode)
        expect(page.locator(f"button.{button} b")).to_have_text(str(price))
        page.locator(f"button.{button}").click()
        expect(page.locator("#result")).to_contain_text(f"{button.title()} to open")
        assert session.orders()[-1]["price"] == price


def test_max_fills_in_the_most_lots_that_the_exchange_accepts(session: Session) -> None:
    page = session.page
    session.fill_ticket("Auto", 9_999, 69_000)
    page.locator(".most.BUY").click()
    page.keyboard.press("b")
    expect(page.locator("#result")).to_contain_text("working")
    assert session.sides() == [("BUY", "OPEN", 285)]  # 10,000,000 yuan, at 35,000 of margin and 17.25 of fees per lot
    expect(page.locator(".most.BUY")).to_have_text("Max 0")


def test_reverse_opens_nothing_unless_the_close_fills(session: Session) -> None:
    page = session.page
    session.buy(3, 70_000)
    session.quote("BUY", 1, 70_000)
    page.get_by_role("button", name="Reverse").click()
    expect(page.locator("#result.wrong")).to_contain_text("closed 1 of 3 lots")
    order(session.http, session.account, "SELL", 1, 71_000, offset="CLOSETODAY")  # holds a lot that Reverse needs
    session.quote("BUY", 9, 70_000)
    expect(page.get_by_role("tab", name="Working 1")).to_be_visible()
    expect(page.locator(".own tbody input")).to_have_value("2")
    session.choose("1")
    session.choose("Take")
    expect(page.locator("button.sell b")).to_have_text("70000")
    page.get_by_role("button", name="Reverse").click()
    expect(page.locator("#result")).to_have_text(f"Cancelled 1 order {COPPER}: closed 2 of 2 lots, opened 2 of 2 short")
    assert session.sides()[3:] == [("SELL", "CLOSETODAY", 2), ("SELL", "OPEN", 2)]
    assert session.orders("alive=true") == []


def test_close_all_goes_on_after_a_position_without_buyers(session: Session) -> None:
    page = session.page
    session.buy(2, 3_000, MEAL)
    session.buy(1, 70_000)
    order(session.http, session.account, "BUY", 1, 69_000)
    session.quote("BUY", 1, 70_000)
    entry = {"instrument_id": COPPER, "direction": "BUY", "offset": "OPEN", "volume": 4, "order_type": "MARKET"}
    when = {"condition_type": "PRICE_TOUCH", "trigger_condition": "GE", "trigger_price": 71_000}
    call(session.http, "POST", "/api/order/conditional", account_id=session.account, **entry, **when)
    expect(page.get_by_role("tab", name="Working 1")).to_be_visible()
    page.get_by_role("button", name="Close all").click()
    expect(page.locator("#result.wrong")).to_contain_text("Cancelled 1 conditional opening order")
    assert session.conditionals() == []
    expect(page.locator("#result.wrong")).to_contain_text(f"{COPPER}: closed 1 of 1 lots")
    expect(page.locator("#result.wrong")).to_contain_text(f"{MEAL}: closed 0 of 2 lots")
    assert [one["filled_volume"] for one in session.orders()[2:]] == [0, 0, 1]
    assert session.orders("alive=true") == []


def test_a_bracket_is_set_in_the_ticket_dragged_and_replaced(session: Session) -> None:
    page = session.page
    for price in (69_700, 70_300):  # trades, so that the chart has a scale
        session.buy(1, price)
    session.quote("SELL", 2, 70_000)
    session.fill_ticket("Auto", 2, 70_000)
    page.locator("#stop_loss").fill("10")
    page.locator("#take_profit").fill("20")
    page.keyboard.press("b")
    expect(page.locator(".own .legs")).to_have_text("69900 / 70200 (2/4)")
    assert session.conditionals() == [("STOP_LOSS", 69_900, 2), ("TAKE_PROFIT", 70_200, 2)]
    for field in ("#stop_loss", "#take_profit"):
        page.locator(field).fill("")

    stop, profit = (page.locator(".lines .handle", has_text=name) for name in ("Stop loss", "Take profit"))
    expect(profit).to_have_text("Take profit 2 @ 70200 (+2,000.00)")  # no arrow: both prices are in view
    expect(stop).to_have_text("Stop loss 2 @ 69900 (-1,000.00)")
    price = drag(page, stop, 20)
    expect(page.locator("#result")).to_have_text(f"Stop loss moved to {price}")
    expect(stop).to_contain_text(f"@ {price}")  # the label has come to rest
    drag(page, stop, -150)  # past the last price, where it would close the position at once
    expect(page.locator("#result.wrong")).to_contain_text("must be below the last price 70000")
    expect(stop).to_contain_text(f"@ {price}")
    assert session.conditionals()[0] == ("STOP_LOSS", price, 2)

    page.locator(".own .legs").click()
    expect(page.get_by_role("dialog").get_by_label("Lots")).to_have_value("2")  # those that are protected
    page.get_by_role("dialog").get_by_label("Lots").fill("4")
    page.get_by_role("dialog").get_by_label("Take profit").fill("")
    page.keyboard.press("Enter")
    expect(page.locator(".own .legs")).to_have_text(f"{price} / –")
    expect(page.locator(".own .legs")).to_be_focused()
    assert session.conditionals() == [("STOP_LOSS", price, 4)]

    terms = {"instrument_id": COPPER, "direction": "BUY", "volume": 4, "price": 70_000, "stop_loss": 69_950}
    call(session.http, "POST", "/api/order/bracket", account_id=session.account, **terms)
    session.quote("SELL", 3, 70_000)  # the order stays live, with a stop of its own
    expect(page.locator(".own .legs")).to_have_text(f"69950, {price} / –")
    page.locator(".own .legs").click()
    page.get_by_role("dialog").get_by_label("Stop loss").fill("69500")
    page.keyboard.press("Enter")
    expect(page.locator("#result")).to_contain_text("69500 / –")
    assert session.conditionals() == [("STOP_LOSS", 69_500, 3), ("STOP_LOSS", 69_500, 4)]
    session.quote("SELL", 1, 70_000)
    session.quote("BUY", 8, 69_990)
    expect(page.locator(".own tbody input")).to_have_value("8")
    page.get_by_role("button", name="Lock").click()
    expect(page.locator("#result")).to_have_text(f"{COPPER}: locked 8 of 8 lots")
    assert session.sides()[-1] == ("SELL", "OPEN", 8)


def test_export_all_saves_every_order_as_the_page_shows_it(session: Session) -> None:
    page = session.page
    terms = {"instrument_id": MEAL, "direction": "BUY", "offset": "OPEN", "volume": 1, "price": 2_900}
    session.buy(2, 70_000)
    call(session.http, "POST", "/api/order/batch", account_id=session.account, orders=[terms] * 200)
    go(page, "orders")
    with page.expect_download() as download:
        page.get_by_role("button", name="Export all").click()
    rows = list(csv.DictReader(download.value.path().read_text("utf-8-sig").splitlines()))
    assert len({row["Order ID"] for row in rows}) == len(rows) == 201
    assert re.fullmatch(
        r"[\d-]{10} [\d:]{8} O\d{10} 2", " ".join(rows[-1][name] for name in ("Time (UTC+8)", "Order ID", "Filled"))
    )


def test_a_batch_can_be_sent_again_after_a_lost_response_without_duplicates(session: Session) -> None:
    page = session.page

    def lose_the_response(route: Route) -> None:
        route.fetch()
        page.evaluate("() => { const now = Date.now; Date.now = () => now() + 11_000 }")  # the page stops retrying
        route.abort()

    go(page, "batch")
    page.locator("textarea").fill("instrument,side,lots,price\ncu2701,buy,1,69000")
    page.get_by_role("button", name="Preview").click()
    page.route("**/api/order/batch", lose_the_response)
    page.get_by_role("button", name="Send all").click()
    expect(page.locator("output.wrong")).to_contain_text("the outcome is unknown")
    page.unroute("**/api/order/batch")
    page.get_by_role("button", name="Send all").click()
    expect(page.locator("main")).to_contain_text("Sent: 1")
    assert session.sides() == [("BUY", "OPEN", 1)]
    page.reload()  # restores the clock


def test_the_ladder_trades_with_one_click_only_while_one_key_orders_are_on(session: Session) -> None:
    page = session.page
    session.buy(1, 70_000)
    session.fill_ticket("Auto", 1, 69_000)
    expect(page.locator(".last b")).to_have_text("70000")
    page.get_by_label("One-click ladder").check()
    page.get_by_role("button", name="Buy 1 at 69980").dblclick()
    page.get_by_role("button", name="Cancel 1 at 69980").click()
    expect(page.get_by_role("button", name="Cancel 1 at 69980")).to_have_count(0)
    page.get_by_role("button", name="Sell 1 at 70030").click()
    expect(page.get_by_role("button", name="Cancel 1 at 70030")).to_be_visible()
    assert [(one["direction"], one["offset"], one["price"]) for one in session.orders()[1:]] == [
        ("BUY", "OPEN", 69_980),
        ("SELL", "CLOSETODAY", 70_030),
    ]
    page.get_by_label("One-key orders").uncheck()
    expect(page.get_by_label("One-click ladder")).to_have_count(0)
    page.get_by_label("One-key orders").check()
    expect(page.get_by_label("One-click ladder")).not_to_be_checked()


def test_the_positions_page_lists_each_fill(session: Session) -> None:
    session.buy(2, 70_020)
    session.buy(1, 70_000)
    go(session.page, "positions")
    rows = session.page.get_by_role("region", name="lots").locator("tbody tr")
    expect(rows).to_contain_text(["270020-200.00", "1700000.00"])


@pytest.mark.parametrize(
    ("seed", "steps"), [(1, 14), *(pytest.param(seed, 150, marks=pytest.mark.slow) for seed in (2, 3, 4))]
)
def test_the_page_agrees_with_the_api_during_a_random_walk(session: Session, seed: int, steps: int) -> None:
    random_walk.Walk(session, seed).run(steps)
