"""A DIFF client has each of the day's trades once, however few of them memory holds."""

from __future__ import annotations

import random

import pytest

from api.base.errors import SERVICE_UNAVAILABLE, ApiError
from api.diff import past_trades
from api.operations.queries.whole_lists import HistoryReader
from api.operations.responses import objects as render
from api.socket_backend import history, portfolios
from node.exchange import types
from node.exchange.commands import PlaceOrder
from node.exchange.events import TradeExecuted
from node.exchange.execution import matching
from node.views import tape
from tests.api.diff.client import Client
from tests.api.diff.market_data.test_continuous import Copper
from tests.api.diff.test_returning import log_in, token_of
from tests.api.exchange import COPPER

pytestmark = pytest.mark.interpreted
KEPT = 5
IOC = int(types.TimeCondition.IOC)


@pytest.fixture(autouse=True)
def _small_memory(monkeypatch):
    monkeypatch.setattr(tape, "ACCOUNT_FILLS_MAX", KEPT)
    monkeypatch.setattr(portfolios, "FINISHED_MAX", 2)
    monkeypatch.setattr(history, "FILLS_PER_PAGE", 7)


class Desk:
    """Alice's trading, and a record of her trades that is built only from the events."""

    def __init__(self, market):
        self.market = market
        self.trades = {}
        self.order_count = 0

    async def buy(self, lots):
        """Fill one order of Alice's with a trade for each lot, all in one log entry."""
        alice, bob = self.market.accounts
        self.order_count += 1
        name = f"buy-{self.order_count}"
        offers = [PlaceOrder(bob, COPPER, -1, 0, 1, 0, 7_000) for _ in range(lots)]
        *_, events = await self.market.node.apply(
            *offers, PlaceOrder(alice, COPPER, 1, 0, lots, 0, 7_000, client_order_id=name)
        )
        for event in events:
            if isinstance(event, TradeExecuted):
                self.trades[f"{name}|{render.trade_id(event.trade_id)}"] = event.volume, event.buy_fee_units
        return name

    async def miss(self, count):
        order = PlaceOrder(self.market.accounts[0], COPPER, 1, 0, 1, 0, 6_900, IOC)
        await self.market.node.apply(*[order] * count)


def trades_of(client):
    return {
        key: (trade["volume"], trade["commission"] * types.MONEY_SCALE) for key, trade in client.mine("trades").items()
    }


@pytest.mark.parametrize("orders_kept", [10_000, 4], ids=["all orders", "evicted orders"])
async def test_new_slow_and_returning_programs_have_every_trade_once(node, monkeypatch, orders_kept):
    for module in (matching, types):
        monkeypatch.setattr(module, "FINISHED_ORDERS_PER_ACCOUNT_MAX", orders_kept)
    node.machine.matcher.stay_ns = 0
    rng = random.Random(orders_kept)
    desk = Desk(await Copper.on(node))
    token = await token_of(node)
    returning = await log_in(node, token)
    async with Client.trader(node, "alice", "/td") as slow:
        for _ in range(5):
            for _ in range(rng.randint(1, 3)):
                await desk.buy(rng.randint(1, 2 * KEPT))
                await desk.miss(rng.randint(1, 5))
            await slow.order(await desk.buy(1))
            known = dict(returning.mine("trades"))
            returning = await log_in(node, token, returning)
            new = await log_in(node, await token_of(node))
            assert trades_of(slow) == trades_of(returning) == trades_of(new) == desk.trades
            assert slow.mine("trades") == new.mine("trades")
            assert known.items() <= new.mine("trades").items(), "a reconnect changes no trade"
            assert len(new.mine("orders")) == len(node.machine.accounts[desk.market.accounts[0]].orders)


async def test_a_program_gets_the_trades_that_it_missed_before_a_settlement(node):
    desk = Desk(await Copper.on(node))
    token = await token_of(node)
    returning = await log_in(node, token)
    await desk.buy(2 * KEPT)
    yesterday = set(desk.trades)
    await desk.market.end_day()
    await desk.buy(2 * KEPT)
    assert trades_of(await log_in(node, token, returning)) == desk.trades
    new = await log_in(node, await token_of(node))
    assert new.mine("trades").keys() == desk.trades.keys() - yesterday


@pytest.mark.parametrize("cause", ["too many", "no history"])
async def test_a_program_is_told_of_missing_trades_and_its_orders_still_add_up(node, monkeypatch, cause):
    async def fail(*_):
        raise ApiError(SERVICE_UNAVAILABLE, "busy")

    if cause == "too many":
        monkeypatch.setattr(past_trades, "TRADES_MAX", KEPT + 1)
    else:
        monkeypatch.setattr(HistoryReader, "page", fail)
    desk = Desk(await Copper.on(node))
    await desk.buy(2 * KEPT)
    async with Client.trader(node, "alice", "/td") as client:
        assert (await client.notified("成交记录不完整"))["level"] == "WARNING"
        assert sum(trade["volume"] for trade in client.mine("trades").values()) == 2 * KEPT
