"""The terminal on a touch screen, and the pages in the dark theme."""

import re

import pytest
from playwright.sync_api import expect

from tests.api.web.conftest import COPPER, call, order
from tests.api.web.terminal import market as market
from tests.api.web.test_layout import PHONE
from tests.api.web.test_pages import check
from tests.api.web.test_trading import go

pytestmark = pytest.mark.integration

CHART_PIXELS = "() => [...document.querySelectorAll('.chart canvas')].map((canvas) => canvas.toDataURL()).join()"


@pytest.fixture
def trader(market):
    """Return the client and account of a trader with a position and a working order, on a chart that has a scale."""
    (_, http, account), (_, other, other_account) = market.trader(), market.trader()
    for price in (69_700, 70_300):
        order(other, other_account, "SELL", 1, price)
        order(http, account, "BUY", 1, price)
    order(http, account, "BUY", 1, 70_100)
    yield http, account
    call(http, "POST", "/api/order/cancel-all", account_id=account)


def swipe(page, label, pixels):
    """Put a finger on a label, move it down, and lift it."""
    label.hover()  # waits until the label has come to rest
    box = label.bounding_box()
    x, y = box["x"] + 9, box["y"] + box["height"] / 2
    screen = page.context.new_cdp_session(page)
    for step in range(4):
        point = {"x": x, "y": y + pixels * step / 3}
        screen.send("Input.dispatchTouchEvent", {"type": "touchMove" if step else "touchStart", "touchPoints": [point]})
    screen.send("Input.dispatchTouchEvent", {"type": "touchEnd", "touchPoints": []})


def test_a_finger_drags_an_order_only_after_a_tap(open_page, trader):
    http, account = trader
    page = open_page(f"trade/{COPPER}", http, viewport=PHONE, has_touch=True, is_mobile=True)
    changes = []
    page.on("request", lambda request: request.method == "PUT" and changes.append(request.url))
    label = page.locator(".lines .BUY .handle")
    expect(label).to_have_text("Buy 1 @ 70100")
    swipe(page, label, 45)  # scrolls
    label.tap()
    expect(label).to_contain_class("tapped")
    assert changes == []
    swipe(page, label, 45)
    expect(page.locator("#result")).to_contain_text("Moved 1 of 1 orders to")
    price = int(re.findall(r"to (\d+)", page.locator("#result").inner_text())[0])
    (moved,) = call(http, "GET", f"/api/order/account/{account}?alive=true")["orders"]
    assert moved["price"] == price < 70_100
    expect(label).not_to_contain_class("tapped")


def test_the_dark_theme_is_legible_and_the_choice_outlasts_a_reload(open_page, market, trader, tools):
    axe = (tools / "axe-core" / "axe.min.js").read_text("utf-8")
    console = open_page("admin/overview", market.admin(), color_scheme="dark")
    console.evaluate(axe)
    for path, text in (("overview", "Orders/s"), ("accounts", "main")):
        go(console, f"admin/{path}")
        expect(console.locator("main")).to_contain_text(text)
        check(console, path, "main")

    page = open_page(f"trade/{COPPER}", trader[0], color_scheme="dark")
    expect(page.locator("html")).to_have_css("color-scheme", "dark")
    expect(page.locator(".lines .BUY .handle")).to_have_text("Buy 1 @ 70100")
    page.evaluate(axe)
    check(page, "terminal", "html")
    page.locator("details.user summary").click()
    dark_chart = page.evaluate(CHART_PIXELS)
    page.get_by_role("button", name="Light").click()
    page.wait_for_function(f"(dark) => ({CHART_PIXELS})() !== dark", arg=dark_chart)
    page.reload()
    expect(page.locator(".ticket")).to_be_visible()
    expect(page.locator("html")).to_have_css("color-scheme", "light")
