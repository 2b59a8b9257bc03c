"""A reader of shared memory gets what a socket would, and has the same effect on the simulated market."""

from contextlib import asynccontextmanager, closing
from dataclasses import replace
from decimal import Decimal

import pytest
import trio

from node.exchange.commands import PlaceOrder
from qaexchange import KlineEvent
from qaexchange.codec import encode
from qaexchange.market_file import MarketFile
from qaexchange.websocket.subscriptions import Subscriptions
from tests.api.client.real import until
from tests.api.client.websocket.test_socket import socket
from tests.api.client.websocket.test_subscriptions import unread
from tests.api.exchange import COPPER, exchange


@asynccontextmanager
async def reading_trades(leader, path):
    """Yield a socket, its feed of trades from the file, and a function that trades at a price in ticks."""
    alice, ours = await leader.add_trader("alice")
    _, theirs = await leader.add_trader("bob")

    async def trade(ticks):
        await leader.apply(PlaceOrder(ours, COPPER, 1, 0, 1, 0, ticks))
        await leader.apply(PlaceOrder(theirs, COPPER, -1, 0, 1, 0, ticks))

    async with socket(leader, alice, shared_memory=str(path)) as opened:
        feed = await opened.subscribe("trades", COPPER)
        with trio.fail_after(60):
            while not opened.shared_memory_subscriptions:
                await trade(7_000)
                await anext(feed)
                await trio.sleep(0.3)
        await opened.query_account(ours)  # the node has now muted the subscription
        yield opened, feed, trade


@pytest.mark.integration
async def test_only_subscribed_contracts_are_quoted_unless_a_reader_has_no_socket(tmp_path):
    async with exchange(tmp_path, shared_memory=str(tmp_path / "memory")) as cluster:
        leader = await cluster.leader()
        path = tmp_path / "memory" / f"{leader.name}.market"
        quoted = leader.hub.market.subscribed
        async with reading_trades(leader, path) as (opened, feed, _):
            assert set(quoted()) == {COPPER}
            with closing(MarketFile(path)):
                await until(lambda: set(quoted()) == set(leader.machine.instruments))
            await opened.unsubscribe(feed)
            await until(lambda: not quoted())


@pytest.mark.integration
async def test_a_follower_that_falls_behind_is_left_without_losing_a_trade(tmp_path, monkeypatch):
    async with exchange(tmp_path, 3, shared_memory=str(tmp_path / "memory")) as cluster:
        leader = await cluster.leader()
        follower, *_ = await cluster.followers()
        async with reading_trades(leader, tmp_path / "memory" / f"{follower.name}.market") as (opened, feed, trade):
            assert set(leader.hub.market.subscribed()) == {COPPER}
            status = follower.context.replica.status
            stuck_at = status().applied_index
            monkeypatch.setattr(follower.context.replica, "status", lambda: replace(status(), applied_index=stuck_at))
            monkeypatch.setattr(follower.hub.market, "observe", lambda *_: None)
            for ticks in (7_001, 7_002, 7_003):
                await trade(ticks)
            await until(lambda: len(feed) >= 3)
            assert [message.trades[0].price for message in await unread(feed)] == [70_010, 70_020, 70_030]
            assert feed.dropped == opened.shared_memory_subscriptions == 0


async def test_a_bar_that_a_bust_has_lowered_is_delivered():
    subscriptions = Subscriptions(None, "unused")
    key = "kline", COPPER, "1m"
    subscriptions.add_feed(key, None)
    one = Decimal(1)
    bars = [KlineEvent(COPPER, "1m", 0, one, one, one, one, trades, one, trades, 0, False) for trades in (2, 3, 1)]
    subscriptions.from_socket(bars[0])
    for bar in bars:
        subscriptions.shm_reader._from_file(" ".join(key).encode(), encode([bar]))
    subscriptions.from_socket(bars[1])
    assert await unread(subscriptions.feeds[key]) == bars
