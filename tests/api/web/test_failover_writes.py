"""The leader dies after it has executed a page's write, and before the page has the response."""

from __future__ import annotations

from contextlib import contextmanager

import pytest
import trio
from playwright.sync_api import expect

from tests.api.web.conftest import call
from tests.api.web.test_batch import placed, preview

pytestmark = pytest.mark.integration


@contextmanager
def leader_killed_during(page, market, path):
    name, url = market.leader()
    statuses = []

    def kill(route):
        statuses.append(route.fetch().status)
        market.cluster.kill(name)
        route.abort()

    page.route(url + path, kill, times=1)
    yield
    assert statuses == [200]
    trio.run(market.cluster.restart, name)


def finish(output, button, success):
    """Wait for the page's own retries. If the election outlasts them, press the button again as the page advises."""
    expect(output).not_to_be_empty()
    while "outcome is unknown" in output.inner_text():
        button.click()
        expect(output).not_to_be_empty()
    expect(output).to_contain_text(success)


def test_a_deposit_is_booked_once(open_page, market):
    name, _, account = market.trader(1_000)
    page = open_page(f"admin/accounts/{account}?view=manage", market.admin())
    form = page.locator("form", has=page.get_by_role("button", name="Deposit"))
    form.get_by_label("Amount").fill("700")
    with leader_killed_during(page, market, "/admin/deposit"):
        form.get_by_role("button").click()
        finish(form.locator("output"), form.locator("button"), "700.00")  # as a repeat, or as already booked
    assert call(market.login(name), "GET", f"/api/account/{account}")["balance"] == 1_700


def test_a_batch_is_placed_once(open_page, market):
    name, http, account = market.trader()
    page = open_page("batch", http)
    preview(page, "buy,open,1,69000", "buy,open,2,68000")
    send = page.get_by_role("button", name="Send all")
    output = page.locator("main output")
    with leader_killed_during(page, market, "/api/order/batch"):
        send.click()
        expect(output).not_to_contain_text("Nothing has been sent")
        finish(output, send, "Sent: 2; Rejected: 0")
    assert placed(market.login(name), account) == [(68_000, 2), (69_000, 1)]
