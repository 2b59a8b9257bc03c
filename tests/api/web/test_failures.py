"""Page behaviour on lost responses, revoked sessions, clock skew and dead connections."""

from __future__ import annotations

import re
import time
from typing import Any

import pytest
from playwright.sync_api import expect

from api.base.errors import removed
from api.base.schemas.encoding import encode
from tests.api.web.conftest import COPPER, Market, OpenPage, call

pytestmark = pytest.mark.integration


def test_an_order_is_placed_once_if_its_response_is_lost(open_page: OpenPage, market: Market) -> None:
    _, trader, account = market.trader()
    page = open_page(f"trade/{COPPER}", trader)
    expect(page.locator("#link")).to_have_text("connected")
    lost = []

    def lose(route: Any) -> None:
        """Let the exchange execute the first request, but drop its response."""
        if not lost:
            lost.append(route.fetch())
            route.abort()
        else:
            route.continue_()

    page.route("**/api/order/submit", lose)
    page.get_by_label("Price", exact=True).fill("69900")
    page.locator("button.buy").click()
    expect(page.locator("#result")).to_contain_text("working 0/1")
    assert len(lost) == 1 and lost[0].status == 200
    placed = call(trader, "GET", f"/api/order/account/{account}")
    assert (placed["total"], placed["orders"][0]["price"]) == (1, 69_900)


def test_an_order_rejected_by_a_removed_node_is_retried_elsewhere(open_page: OpenPage, market: Market) -> None:
    _, trader, _ = market.trader()
    page = open_page(f"trade/{COPPER}", trader)
    expect(page.locator("#link")).to_have_text("connected")
    refusal, requested = removed("this node was removed from the cluster", {}), set()

    def reject_on_first_node(route: Any) -> None:
        """Reject orders and dry runs until the page tries a second node, which redirects it to the leader."""
        requested.add(route.request.url.partition("?")[0])
        if len(requested) == 1:
            body = encode({"success": False, "data": None, "error": refusal.body})
            route.fulfill(status=refusal.status, body=body, content_type="application/json")
        else:
            route.continue_()

    page.route(re.compile("/api/order/submit"), reject_on_first_node)
    page.get_by_label("Price", exact=True).fill("69700")
    page.locator("button.buy").click()
    expect(page.locator("#result")).to_contain_text("working 0/1")
    assert len(requested) > 1


def test_a_revoked_session_returns_to_the_login_page(open_page: OpenPage, market: Market) -> None:
    _, trader, _ = market.trader()
    page = open_page("market", trader)
    expect(page.locator("#link")).to_have_text("connected")
    page.route(lambda url: url.endswith("/"), lambda route: route.abort())  # the login page's first request
    call(trader, "POST", "/api/auth/logout")
    expect(page.get_by_role("alert")).to_contain_text("Your session has expired")
    expect(page.get_by_label("Username")).to_be_visible()

    page.clock.set_system_time(time.time() + 60)  # that request is retried for ten seconds
    expect(page.locator(".login")).to_contain_text("No node is reachable")
    page.unroute_all()
    expect(page.get_by_role("button", name="Try it now")).to_be_visible()
    expect(page.locator(".login")).not_to_contain_text("No node is reachable")


def test_clock_skew_shows_a_warning(open_page: OpenPage, market: Market) -> None:
    _, trader, _ = market.trader()
    page = open_page("market", trader, before=lambda page: page.clock.install(time=time.time() + 3_600))
    expect(page.locator(".news")).to_contain_text(re.compile(r"clock differs from the exchange by 3[56]\d\d s"))
    expect(page.locator("tbody")).to_contain_text(COPPER)


def test_a_silent_connection_is_replaced(open_page: OpenPage, market: Market) -> None:
    """The connection stays open but carries no data, as after a laptop sleeps."""
    _, trader, _ = market.trader()
    page = open_page(f"trade/{COPPER}", trader)
    expect(page.locator("#link")).to_have_text("connected")
    names = [node.name for node in market.cluster.config.nodes]
    for name in names:
        market.cluster.pause(name)
    expect(page.locator("#link")).to_have_text("reconnecting")
    for name in names:
        market.cluster.resume(name)
    expect(page.locator("#link")).to_have_text("connected")
    page.get_by_label("Price", exact=True).fill("69800")
    page.locator("button.buy").click()
    expect(page.locator(".level.bid", has_text="69800")).to_be_visible()


def test_orders_and_quotes_move_from_a_paused_leader(open_page: OpenPage, market: Market) -> None:
    _, trader, _ = market.trader()
    page = open_page(f"trade/{COPPER}", trader)
    expect(page.locator("#link")).to_have_text("connected")
    page.get_by_label("Price", exact=True).fill("69600")
    name, _ = market.leader()
    try:
        with page.expect_response(re.compile("/api/cluster/leader")):
            market.cluster.pause(name)
            page.locator("button.buy").click()
        expect(page.locator("#result")).to_contain_text("working 0/1")
        expect(page.locator(".level.bid", has_text="69600")).to_be_visible()
    finally:
        market.cluster.resume(name)
