"""A `kline` feed delivers every closed bar once and in order across reconnects, or reports the gap."""

import random
from decimal import Decimal

import pytest
import trio
from msgspec.structs import asdict

from qaexchange import KlineEvent, QueryResult, TrioClient, Unavailable
from qaexchange.websocket import bar_feed, reconnect
from tests.api.client.real import CU, order, running, trader

MINUTE_NS = 60 * 10**9


def bar(minute, closed):
    price = Decimal(minute) + Decimal("0.1")
    return KlineEvent(CU, "1m", minute * MINUTE_NS, price, price, price, price, 1, price, 1, 0, closed)


class Market:
    """A market that goes on trading while its history is being queried."""

    def __init__(self, rng, failure_rate):
        self.rng = rng
        self.failure_rate = failure_rate
        self.minute = 10
        self.has_traded = False
        self.closed = [bar(9, True)]  # from before the subscription
        self.feed = bar_feed.BarFeed(("kline", CU, "1m"), 10 * MINUTE_NS)

    def advance(self, send):
        for _ in range(self.rng.choice([0, 1, 3, 20])):
            if self.rng.random() < 0.5:
                self.has_traded = True
                send(bar(self.minute, False))
                continue
            if self.has_traded:
                self.closed.append(bar(self.minute, True))
                send(self.closed[-1])
            self.has_traded = False
            self.minute += 1

    async def klines(self, instrument_id, period, start_ns, limit):
        self.advance(self.feed.take)
        found = [closed for closed in self.closed if closed.start_ns >= start_ns][:limit]
        await trio.sleep(1)
        self.advance(self.feed.take)
        if self.rng.random() < self.failure_rate:
            raise Unavailable("no history")
        rows = [[closed.start_ns, closed.start_ns + MINUTE_NS, *asdict(closed).values()] for closed in found]
        return QueryResult(["timestamp", "closed_at", *KlineEvent.__struct_fields__], [], rows)

    async def reconnect(self, lost_again_after_s):
        self.advance(lambda missed: None)
        self.feed.interrupt()
        if self.has_traded:
            self.feed.take(bar(self.minute, False))
        with trio.move_on_after(lost_again_after_s):
            await self.feed.catch_up(self.klines, trio.CapacityLimiter(1))
        self.advance(self.feed.take)


@pytest.mark.parametrize(
    "failure_rate", [0, *(pytest.param(rate, marks=pytest.mark.integration) for rate in (0.2, 0.9))]
)
async def test_random_reconnects(autojump_clock, monkeypatch, failure_rate):
    monkeypatch.setattr(bar_feed, "PAGE_ROWS", 6)
    monkeypatch.setattr(bar_feed, "CATCH_UP_S", 90)  # each of these tiny pages takes a second
    for seed in range(100):
        rng = random.Random(seed)
        market = Market(rng, failure_rate)
        for seconds in [*rng.choices([0, 0.5, 1.5, 100], k=3), 100]:
            await market.reconnect(seconds)
        market.feed.close(StopAsyncIteration())
        updates = [update async for update in market.feed]
        places = [(update.start_ns, update.closed) for update in updates]
        closed = [update for update in updates if update.closed]
        assert places == sorted(places), seed
        assert len(closed) == len({update.start_ns for update in closed}), seed
        if market.feed.dropped:
            assert failure_rate == 0.9, seed
        else:
            assert closed == market.closed[1:], seed


async def test_old_bars_are_skipped_and_a_gap_counts_once(autojump_clock):
    async def hang(*_, **__):
        await trio.sleep_forever()

    feed = bar_feed.BarFeed(("kline", CU, "1m"), 10 * MINUTE_NS)
    for update in (bar(8, False), bar(9, True), bar(10, True), bar(11, False)):
        feed.take(update)
    feed.interrupt()
    feed.take(bar(10, True))
    feed.take(bar(13, False))
    await feed.catch_up(hang, trio.CapacityLimiter(1))
    feed.close(StopAsyncIteration())
    assert [update async for update in feed] == [bar(10, True), bar(11, False), bar(13, False)]
    assert feed.dropped == 1


@pytest.mark.parametrize(("last_pruned_day", "dropped"), [(19700105, 0), (19700111, 1)])
async def test_only_a_recent_pruned_day_is_a_gap(autojump_clock, last_pruned_day, dropped):
    async def klines(*_, **__):
        return QueryResult([], [], [], pruned={"klines": (19700101, last_pruned_day)})

    feed = bar_feed.BarFeed(("kline", CU, "1m"), 10 * 24 * 60 * MINUTE_NS)
    feed.interrupt()
    await feed.catch_up(klines, trio.CapacityLimiter(1))
    assert feed.dropped == dropped


@pytest.mark.integration
async def test_a_fetched_bar_equals_the_one_that_another_socket_got(tmp_path, monkeypatch):
    async def next_closed(feed):
        while not (update := await anext(feed)).closed:
            pass
        return update

    async with (
        running(tmp_path, 1) as cluster,
        TrioClient(cluster.urls, timeout_s=60) as buyer,
        TrioClient(cluster.urls, timeout_s=60) as seller,
    ):
        hers = await trader(buyer)
        his = await trader(seller, "bob")
        async with buyer.open_socket() as steady, seller.open_socket() as interrupted:
            live, fetched = [await socket.subscribe("kline", "cu", period="3s") for socket in (steady, interrupted)]
            may_return = trio.Event()
            serve = interrupted._connection._serve_connection

            async def serve_later(*arguments):
                await may_return.wait()
                return await serve(*arguments)

            monkeypatch.setattr(interrupted._connection, "_serve_connection", serve_later)
            interrupted._connection._leave(reconnect.LinkLost("cut"))
            await interrupted.wait_disconnected()
            await buyer.submit(order(hers))
            await seller.submit(order(his, "SELL"))
            missed = await next_closed(live)
            may_return.set()
            assert await anext(fetched) == missed
            assert fetched.dropped == 0
