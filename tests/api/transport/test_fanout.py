"""Market data is sent in rounds that keep to their share, and conflation loses nothing that clients need."""

from __future__ import annotations

import random
from types import SimpleNamespace

import pytest
import trio

from api.socket_backend.values import BookUpdate
from api.transport.sockets import fanout
from api.transport.sockets.fanout import Fanout
from node.exchange.commands import PlaceOrder
from tests.api.exchange import COPPER, client, exchange
from tests.api.fix.peer import Peer
from tests.api.fix.test_market_data import NET_CHANGE, entries, request, trade_three_times
from tests.api.sockets import Trader
from tests.api.ws.test_books import Copy

TELL_S = 0.001
ENTRIES = 200


class Feed:
    """A feed whose subscribers each take `TELL_S` of a simulated clock."""

    def __init__(self, clock, monkeypatch, subscribers):
        self.clock, self.fanout, self.cpu_s = clock, Fanout(), 0.0
        self.readers = [Reader(self) for _ in range(subscribers)]
        simulated = SimpleNamespace(perf_counter=trio.current_time, thread_time=lambda: self.cpu_s)
        monkeypatch.setattr(fanout, "time", simulated)

    def watchers(self):
        return self.readers

    def publish_update(self, update):
        self.fanout.post(self, update.log_index)

    async def trade(self, *, played=False):
        """Apply an entry every 10 ms. Return how late the latest one was."""
        late_s = 0.0
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self.fanout.run)
            for index in range(ENTRIES):
                due = trio.current_time() + 0.01
                update = BookUpdate(None, index, index, 0, (), False, None, played=played)
                self.fanout.offer(self, update, conflate=self.fanout.is_conflating)
                await trio.sleep_until(due)
                late_s = max(late_s, trio.current_time() - due)
            await trio.sleep(1)
            nursery.cancel_scope.cancel()
        return late_s


class Reader:
    def __init__(self, feed):
        self.feed, self.got, self.is_broken = feed, [], False

    def tell(self):
        feed = self.feed
        self.got += [index for _, index in feed.fanout.messages({feed}, 0, feed.fanout.round_end)]
        feed.cpu_s += TELL_S
        feed.clock.jump(TELL_S)

    def broken(self):
        self.is_broken = True


async def test_many_subscribers_get_the_newest_update_within_the_share(autojump_clock, monkeypatch):
    feed = Feed(autojump_clock, monkeypatch, 100)
    assert await feed.trade() < 3 * TELL_S
    assert feed.cpu_s <= fanout.SHARE * trio.current_time() + fanout.BURST_S
    for reader in feed.readers:
        assert 4 < len(reader.got) < ENTRIES / 4 and reader.got[-1] == ENTRIES - 1
    assert feed.fanout.delay_s >= 100 * TELL_S
    await trio.sleep(2 * fanout.DELAY_WINDOW_S)
    assert feed.fanout.delay_s == 0


@pytest.mark.parametrize(("subscribers", "played"), [(fanout.FEW, False), (200, True)])
async def test_nothing_is_conflated_for_few_subscribers_or_a_playback(autojump_clock, monkeypatch, subscribers, played):
    feed = Feed(autojump_clock, monkeypatch, subscribers)
    await feed.trade(played=played)
    assert all(reader.got == list(range(ENTRIES)) for reader in feed.readers)


async def test_slow_rounds_conflate_even_if_they_get_less_cpu_than_their_share(autojump_clock, monkeypatch):
    feed = Feed(autojump_clock, monkeypatch, 400)
    fanout.time.thread_time = lambda: feed.cpu_s / 10
    await feed.trade()
    assert all(len(reader.got) < ENTRIES / 2 and reader.got[-1] == ENTRIES - 1 for reader in feed.readers)


async def test_after_a_slow_round_each_write_carries_only_the_newest_update(autojump_clock, monkeypatch):
    feed, sizes = Feed(autojump_clock, monkeypatch, 400), []
    fanout.time.thread_time = lambda: feed.cpu_s / 10
    feed.readers[0].tell = lambda: sizes.append(feed.fanout.round_end - feed.fanout.delivered)
    await feed.trade()
    assert set(sizes[2:]) == {1}


async def test_a_failure_disconnects_only_its_own_subscriber(autojump_clock, monkeypatch):
    feed = Feed(autojump_clock, monkeypatch, 2)
    first, second = feed.readers
    first.tell = lambda: 1 / 0
    await feed.trade()
    assert (first.is_broken, second.is_broken, len(second.got)) == (True, False, ENTRIES)


@pytest.fixture
def stepped(monkeypatch):
    """Make every node conflate, and leave its rounds to the test. Returns the list of their fan-outs."""
    found = []

    async def run(self):
        found.append(self)

    monkeypatch.setattr(Fanout, "run", run)
    monkeypatch.setattr(Fanout, "is_conflating", True)
    monkeypatch.setattr("tests.api.exchange.FIX", True)
    return found


async def test_a_socket_stays_consistent_wherever_a_round_is_interrupted(tmp_path, stepped, monkeypatch):
    rng, subscribe = random.Random(1), {"type": "subscribe", "instruments": [COPPER], "depth": 5}
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        accounts = {side: (await node.add_trader(f"side{side}", 10**9))[1] for side in (1, -1)}
        async with Trader.connect(node, alice) as steady, Trader.connect(node, alice) as restless:
            for reader in (steady, restless):
                await reader.ask(**subscribe, channels=["tick", "orderbook", "trades"])
            steps = iter(())
            for _ in range(120):
                monkeypatch.setattr(Fanout, "is_conflating", rng.random() < 0.9)
                side = rng.choice((1, -1))
                await node.apply(PlaceOrder(accounts[side], COPPER, side, 0, 1, 0, rng.randint(6_997, 7_003)))
                if next(steps, "ended"):
                    steps = stepped[0]._round()
                if rng.random() < 0.2:
                    await restless.ask(**subscribe, channels=["orderbook", "tick"])
            assert [*steps, *stepped[0]._round()]
            market = node.hub.market.market_snapshot(COPPER, 5)
            for reader in (steady, restless):
                await reader.ask(type="ping")
                book = Copy(reader.others("orderbook")[0])
                for message in reader._others:
                    if message["type"] == "orderbook":
                        book = Copy(message)
                    elif message["type"] == "orderbook_delta":
                        book.apply(message)
                    elif message["type"] == "tick" and reader is steady:
                        assert message["bid_price"] == max(book.sides["bids"], default=None)
                assert [row["volume"] for row in book.rows("asks")] == [level[1] for level in market.asks]
                assert len(reader.others("orderbook_delta")) < 80
                volumes = [tick["volume"] for tick in reader.others("tick")]
                assert volumes == sorted(volumes)
                assert len(reader.others("trades")) == volumes[-1] == market.day_volume > 0
        async with client(node) as http:
            assert "\nqaexchange_market_data_delay_seconds " in (await http.get("/metrics")).text


async def test_conflated_fix_updates_have_the_net_change_and_every_trade(tmp_path, stepped):
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        alice = await Peer.trader(node)
        await alice.send("V", *request("early"))
        await alice.expect("W")
        await trade_three_times(node, *[(await node.add_trader(name))[1] for name in ("bob", "carol")])
        await alice.send("V", *request("late"))
        assert entries(await alice.expect("W")) == []
        list(stepped[0]._round())
        for name in ("early", "late"):
            assert [(one[269], one[270]) for one in entries(await alice.expect("X", (262, name)))] == NET_CHANGE


async def test_other_work_that_counts_against_the_share_cannot_starve_subscribers(autojump_clock, monkeypatch):
    feed = Feed(autojump_clock, monkeypatch, 20)
    for _ in range(600):  # a minute in which the requests of DIFF clients take half a core
        await trio.sleep(0.1)
        feed.fanout.spend(0.05)
    await feed.trade()
    assert all(reader.got[-1:] == [ENTRIES - 1] for reader in feed.readers)
