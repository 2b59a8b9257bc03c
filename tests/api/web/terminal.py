"""Fixtures for tests of the terminal. A module shares one node and one page; each test gets a new account."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import httpx
import pytest
import trio
from playwright.sync_api import Locator, Page, expect

from node.ops.local.cluster import LocalCluster
from tests.api.web.conftest import COPPER, Market, call, order, page_opener
from tests.api.web.test_trading import go
from tests.raft_timings import RELAXED_TIMINGS

MEAL = "DCE.m2701"


@dataclass
class Session:
    """A trader's page and API client, and a second trader as the counterparty."""

    page: Page
    http: httpx.Client
    other: httpx.Client
    other_account: str
    account: str = ""

    def orders(self, query: str = "") -> list[dict[str, Any]]:
        """Return the account's orders as the exchange has them, oldest first."""
        return call(self.http, "GET", f"/api/order/account/{self.account}?{query}")["orders"][::-1]

    def sides(self) -> list[tuple[str, str, int]]:
        return [(one["direction"], one["offset"], one["volume"]) for one in self.orders()]

    def buy(self, lots: int, price: int, instrument: str = COPPER) -> None:
        order(self.other, self.other_account, "SELL", lots, price, instrument_id=instrument)
        order(self.http, self.account, "BUY", lots, price, instrument_id=instrument)

    def quote(self, direction: str, lots: int, price: int, instrument: str = COPPER) -> None:
        """Place an order of the other trader."""
        order(self.other, self.other_account, direction, lots, price, instrument_id=instrument)

    def conditionals(self) -> list[tuple[str, int, int]]:
        """Return the kind, trigger price and lots of the pending conditional orders."""
        found = call(self.http, "GET", f"/api/order/conditional/list?account_id={self.account}&status=PENDING")
        return sorted((one["condition_type"], one["trigger_price"], one["volume"]) for one in found["orders"])

    def tab(self, name: str) -> None:
        self.page.get_by_role("tab", name=name).click()

    def choose(self, name: str) -> None:
        """Click a button of the ticket."""
        self.page.locator(".ticket").get_by_role("button", name=name, exact=True).click()

    def fill_ticket(self, offset: str, lots: int, price: int) -> None:
        self.choose(offset)
        self.page.locator("#volume").fill(str(lots))
        self.page.locator("#price").fill(str(price))


@pytest.fixture(scope="module")
def market(browser: Any, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Market]:
    cluster = LocalCluster.temporary(tmp_path_factory.mktemp("cluster"), 1, raft=RELAXED_TIMINGS)
    cluster.start()
    try:
        yield Market(cluster)
    finally:
        trio.run(cluster.stop)


@pytest.fixture(scope="module")
def shared(browser: Any, market: Market) -> Iterator[Session]:
    _, http, _ = market.trader()
    _, other, other_account = market.trader(1_000_000_000)
    with page_opener(browser, market) as open_page:
        page = open_page(f"trade/{COPPER}", http)
        page.on("dialog", lambda dialog: dialog.accept())
        page.get_by_role("button", name="Got it").click()
        page.get_by_label("One-key orders").check()
        yield Session(page, http, other, other_account)


@pytest.fixture
def session(shared: Session) -> Iterator[Session]:
    user = call(shared.http, "GET", "/api/auth/me")["user_id"]
    opened = call(shared.http, "POST", "/api/account/open", user_id=user, account_name="test", init_cash=10_000_000)
    shared.account = opened["account_id"]
    go(shared.page, f"trade/{COPPER}")
    shared.page.locator("header select").select_option(shared.account)
    shared.tab("Positions")
    shared.choose("Auto")
    shared.choose("Last")
    yield shared
    call(shared.http, "POST", "/api/order/cancel-all", account_id=shared.account)
    for one in call(shared.http, "GET", f"/api/order/conditional/list?account_id={shared.account}&status=PENDING")[
        "orders"
    ]:
        call(shared.http, "DELETE", f"/api/order/conditional/{one['conditional_order_id']}")
    call(shared.other, "POST", "/api/order/cancel-all", account_id=shared.other_account)


def drag(page: Page, label: Locator, pixels: int) -> int:
    """Drag a line's label down by some pixels, and return the price that it shows when it is dropped."""
    label.hover()
    box = label.bounding_box()
    assert box is not None
    before = label.inner_text()
    page.mouse.down()
    page.mouse.move(box["x"] + 9, box["y"] + box["height"] / 2 + pixels, steps=3)
    expect(label).not_to_have_text(before)
    price = int(re.findall(r"[@≥≤] (\d+)", label.inner_text())[0])
    page.mouse.up()
    return price
