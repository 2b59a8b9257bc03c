"""On a laptop and a phone, a trader sees what they hold and can always reach Buy and Sell."""

from __future__ import annotations

from collections.abc import Iterator

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import COPPER, call
from tests.api.web.terminal import MEAL, Session
from tests.api.web.terminal import market as market
from tests.api.web.terminal import session as session
from tests.api.web.terminal import shared as shared
from tests.api.web.test_layout import LAPTOP, PHONE
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration

TOAST_COVERS_BUY = """() => {
  const [toasts, buy] = ['.notices', 'button.buy'].map((name) => document.querySelector(name).getBoundingClientRect())
  return toasts.top < buy.bottom && buy.top < toasts.bottom
}"""
BOXES = "(parts) => parts.map((part) => part.getBoundingClientRect().toJSON())"


@pytest.fixture
def phone(session: Session) -> Iterator[Session]:
    session.page.set_viewport_size(PHONE)
    yield session
    session.page.set_viewport_size(LAPTOP)


def test_a_fill_gives_a_phone_one_toast_that_does_not_cover_buy(phone: Session) -> None:
    page = phone.page
    phone.quote("SELL", 1, 70_000)
    phone.fill_ticket("Open", 1, 70_000)
    page.set_viewport_size({**PHONE, "height": 400})
    page.locator("button.buy").evaluate("(buy) => buy.scrollIntoView({ block: 'end' })")  # the result is out of view
    page.locator("button.buy").click()
    expect(page.locator("#result")).to_contain_text("filled 1/1")
    expect(page.locator(".notices")).to_contain_text("filled 1/1")
    assert page.locator(".notices p").count() == 1
    assert not page.evaluate(TOAST_COVERS_BUY)


def test_a_toast_leaves_the_contracts_name_visible(phone: Session) -> None:
    page = phone.page
    page.evaluate("scrollTo(0, 0)")
    phone.buy(1, 70_000)
    expect(page.locator(".notices")).to_contain_text("filled 1/1")
    name, toasts = page.locator("main h1").bounding_box(), page.locator(".notices").bounding_box()
    assert name["y"] + name["height"] <= toasts["y"]
    assert not page.evaluate(TOAST_COVERS_BUY)


def test_a_phone_shows_the_position_beside_the_ticket_and_keeps_its_frame_in_place(phone: Session) -> None:
    page = phone.page
    page.locator("#bell").dblclick()  # marks all as read
    page.evaluate("scrollTo(0, 0)")
    expect(page.locator(".holding")).to_have_text("No position")
    parts = page.locator("header > :visible, .level, button.buy")
    before = parts.evaluate_all(BOXES)
    phone.buy(2, 70_000)
    expect(page.locator(".holding")).to_have_text("long 20.00Avg. entry price70000")
    expect(page.locator("#bell b")).to_be_visible()
    assert parts.evaluate_all(BOXES) == before
    expect(page.locator(".holding")).to_be_in_viewport(ratio=1)
    buy, tabs = page.locator("button.buy").bounding_box(), page.get_by_role("navigation").bounding_box()
    assert buy["y"] + buy["height"] <= tabs["y"] and tabs["y"] + tabs["height"] == PHONE["height"]

    frame = page.locator("header > :visible").evaluate_all(BOXES)
    page.evaluate("scrollTo(0, document.body.scrollHeight)")
    assert page.evaluate("scrollY") > 0
    assert page.locator("header > :visible").evaluate_all(BOXES) == frame
    page.get_by_role("navigation").get_by_text("More").click()
    page.get_by_role("link", name="Trades").click()
    expect(page.locator("h1")).to_contain_text("Trades")


def test_a_phones_market_list_has_names_and_shows_every_exchange(phone: Session) -> None:
    go(phone.page, "market")
    expect(phone.page.get_by_role("row", name=COPPER).get_by_text("Copper").first).to_be_visible()
    for button in phone.page.get_by_role("group", name="Exchange").get_by_role("button").all():
        expect(button).to_be_in_viewport(ratio=0.99)


def test_a_laptop_shows_the_newest_position_and_can_enlarge_the_list(session: Session) -> None:
    page = session.page
    page.set_viewport_size(LAPTOP)
    listed = call(session.http, "GET", "/api/market/instruments")["instruments"][:4]
    rows = page.locator(".own tbody tr")
    for count, instrument in enumerate(listed, 1):
        session.buy(1, instrument["pre_settlement"], instrument["instrument_id"])
        expect(rows).to_have_count(count)
        expect(rows.filter(has_text=instrument["instrument_id"])).to_be_in_viewport(ratio=0.9)
    expect(page.locator(".watchlist li:has(.held)")).to_have_count(4)
    expect(rows.first).not_to_be_in_viewport(ratio=0.9)
    page.get_by_role("button", name="Enlarge the list").click()
    for row in rows.all():
        expect(row).to_be_in_viewport(ratio=0.9)
    page.get_by_role("button", name="Enlarge the list").click()


def test_the_tickets_lots_do_not_follow_to_another_contract(session: Session) -> None:
    page = session.page
    session.buy(3, 3_000, MEAL)
    page.locator("#volume").fill("20")
    page.locator(".watchlist a", has_text="m2701").click()
    expect(page.locator("#volume")).to_have_value("1")
    go(page, f"trade/{COPPER}")
    page.locator(".own tbody tr", has_text=MEAL).get_by_text("long").click()  # opens it with the position's lots
    expect(page.locator(".top h1")).to_contain_text(MEAL)
    expect(page.locator("#volume")).to_have_value("3")


def test_a_laptop_shows_the_user_menu_and_a_conditional_orders_price(session: Session) -> None:
    page = session.page
    session.tab("Conditional")
    user = page.locator("details.user")
    for width in (1_280, 1_100, 1_000):  # somewhere here, the header needs a second line
        page.set_viewport_size({"width": width, "height": 720})
        user.locator("summary").click()
        expect(user.locator("> div")).to_be_in_viewport(ratio=1)
        user.locator("summary").click()
        price, place = page.locator("[name=limit_price], .split .ends > button").evaluate_all(BOXES)
        assert price["right"] <= place["left"]
    page.set_viewport_size(LAPTOP)
