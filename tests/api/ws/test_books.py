"""Order book snapshots, deltas and checksums, and the trade and last price channels."""

from __future__ import annotations

import random
from decimal import Decimal
from typing import Any
from zlib import crc32

import pytest
import trio
import trio.testing

from api.operations.responses import book
from api.transport.sockets import connection
from api.ws import subscriptions
from node.exchange.commands import PlaceOrder
from tests.api.client.real import until
from tests.api.exchange import COPPER, Node, client, order
from tests.api.sockets import Trader
from tests.node.exchange.driver import copper


class Copy:
    """A client's copy of a book, written from the documentation without using our code."""

    def __init__(self, snapshot: dict[str, Any]) -> None:
        self.seq = snapshot["seq"]
        self.sides = {side: {row["price"]: row for row in snapshot[side]} for side in ("bids", "asks")}
        assert self.checksum() == snapshot["checksum"]

    def apply(self, delta: dict[str, Any]) -> None:
        assert delta["prev_seq"] == self.seq, (delta, self.seq)
        self.seq = delta["seq"]
        for side, levels in self.sides.items():
            for row in delta[side]:
                if row["volume"]:
                    levels[row["price"]] = row
                else:
                    del levels[row["price"]]
        assert self.checksum() == delta["checksum"]

    def rows(self, side: str) -> list[dict[str, Any]]:
        return [self.sides[side][at] for at in sorted(self.sides[side], reverse=side == "bids")]

    def checksum(self) -> int:
        best = self.rows("bids")[:10] + self.rows("asks")[:10]
        return crc32("|".join(f"{row['price']}:{row['volume']}" for row in best).encode())


def test_the_documented_checksum_vectors() -> None:
    assert book.checksum([], []) == 0
    assert book.checksum([(70_010, 3, 1), (70_000, 5, 2)], [(70_020, 1, 1)]) == crc32(b"70010:3|70000:5|70020:1")
    assert book.checksum([(Decimal("12.5"), 100, 4)], [(13, 7, 1)]) == crc32(b"12.5:100|13:7")


@pytest.mark.integration
@pytest.mark.parametrize("depth", [1, 5, 10, 20])
async def test_snapshot_and_deltas_reproduce_the_book(node: Node, depth: int) -> None:
    """One socket trades at random and another follows the book. The result must match REST."""
    rng = random.Random(depth)
    alice, ours = await node.add_trader("alice", cash=10**9)
    bob, _ = await node.add_trader("bob", cash=10**9)
    async with Trader.connect(node, alice) as maker, Trader.connect(node, bob) as reader, client(node, bob) as http:
        await maker.ask(type="submit_order", **order(ours, price=69_900))
        answer = await reader.ask(type="subscribe", channels=["orderbook"], instruments=[COPPER], depth=depth)
        assert answer["success"]
        copy = Copy(await reader.next("orderbook"))
        for _ in range(40):
            batch: list[dict[str, Any]] = []
            for _ in range(rng.randint(1, 6)):
                side = rng.choice(["BUY", "SELL"])
                price = 70_000 + rng.randint(-15, 12) * 10 * (1 if side == "BUY" else -1)
                batch.append(
                    {"type": "submit_order", **order(ours, direction=side, price=price, volume=rng.randint(1, 3))}
                )
            if rng.random() < 0.2:
                batch.append({"type": "cancel_all", "account_id": ours})
            await maker.send(batch)
            await maker.reply()
        await reader.ask(type="unsubscribe", channels=["orderbook"], instruments=[COPPER])
        final = (await http.get(f"/api/market/orderbook/{COPPER}", params={"depth": depth})).json()["data"]
        for delta in reader.others("orderbook_delta"):
            copy.apply(delta)
        assert copy.rows("bids") == final["bids"] and copy.rows("asks") == final["asks"]
        assert copy.checksum() == final["checksum"]


async def test_trades_and_last_prices_are_sent_once_per_entry(node: Node) -> None:
    alice, ours = await node.add_trader("alice")
    bob, theirs = await node.add_trader("bob")
    async with Trader.connect(node, alice) as reader, Trader.connect(node, bob) as trader:
        await reader.ask(type="subscribe", channels=["trades", "last_price"], instruments=[COPPER])
        assert (await reader.next("last_price"))["last_price"] == 70_000
        await reader.ask(type="submit_order", **order(ours, volume=2, price=70_010))
        await reader.ask(type="submit_order", **order(ours, volume=2, price=70_000))
        await trader.ask(type="submit_order", **order(theirs, direction="SELL", volume=3, price=70_000))
        told = await reader.next("trades")
        assert [(t["price"], t["volume"], t["direction"]) for t in told["trades"]] == [
            (70_010, 2, "SELL"), (70_000, 1, "SELL"),
        ]  # fmt: skip
        last = await reader.next("last_price")
        assert (last["last_price"], last["volume"], last["log_index"]) == (70_000, 3, told["log_index"])
        assert ours not in str(told) and "order_id" not in str(told)


async def test_subscribing_again_sends_a_fresh_snapshot(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        for depth in (10, 10, 5):
            await trader.ask(type="subscribe", channels=["orderbook"], instruments=[COPPER], depth=depth)
            assert (await trader.next("orderbook"))["instrument_id"] == COPPER
        await trader.ask(type="submit_order", **order(account))
        assert len(trader.others("orderbook_delta")) == 1


async def test_a_reader_that_falls_behind_gets_a_snapshot_later(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, account = await node.add_trader("alice")
    bob, _ = await node.add_trader("bob")
    async with Trader.connect(node, alice) as maker, Trader.connect(node, bob) as reader:
        await reader.ask(type="subscribe", channels=["orderbook"], instruments=[COPPER])
        copy = Copy(await reader.next("orderbook"))
        monkeypatch.setattr(subscriptions.Subscriptions, "congested", True)
        await maker.ask(type="submit_order", **order(account))
        monkeypatch.undo()
        fresh = Copy(await reader.next("orderbook"))
        assert fresh.seq > copy.seq and fresh.rows("bids")[0]["price"] == 70_000
        await maker.ask(type="submit_order", **order(account, price=70_010))
        fresh.apply(await reader.next("orderbook_delta"))


async def test_a_reader_that_falls_behind_gets_no_delta_before_the_snapshot(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The reader's queue is short again, but not yet empty."""
    alice, account = await node.add_trader("alice")
    bob, _ = await node.add_trader("bob")
    async with Trader.connect(node, alice) as maker, Trader.connect(node, bob) as reader:
        await reader.ask(type="subscribe", channels=["orderbook"], instruments=[COPPER])
        await reader.next("orderbook")
        (outbox,) = (s._connection.outbox for s in node.hub.sockets if s.user_id == bob)  # type: ignore[attr-defined]
        empty = trio.Event()
        monkeypatch.setattr(outbox, "drained", empty.wait)
        with monkeypatch.context() as slow:
            slow.setattr(connection, "CONGESTED_BYTES", -1)
            await maker.ask(type="submit_order", **order(account))
        await maker.ask(type="submit_order", **order(account, price=70_010))
        empty.set()
        fresh = Copy(await reader.next("orderbook", "orderbook_delta"))
        assert [row["price"] for row in fresh.rows("bids")] == [70_010, 70_000]
        await maker.ask(type="submit_order", **order(account, price=70_020))
        fresh.apply(await reader.next("orderbook_delta"))


async def test_initial_states_of_a_large_subscription_are_paced(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Sending all books at once would fill the queue and disconnect the client."""
    await node.apply(*[copper(instrument_id=f"SHFE.cu28{n:02}") for n in range(40)])
    monkeypatch.setattr(subscriptions, "INITIAL_STATES_MAX", 10)
    monkeypatch.setattr(connection, "CONGESTED_BYTES", 500)
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader:
        (session,) = node.hub.sockets
        link = session._connection  # type: ignore[attr-defined]
        link.outbox._limit = 3_000
        monkeypatch.setattr(link.outbox, "_send", lambda data, send=link.outbox._send: send(data[:200]))
        names = [f"cu28{n:02}" for n in range(40)]
        assert (await reader.ask(type="subscribe", channels=["orderbook"], instruments=names))["success"]
        told = {(await reader.hear("orderbook"))["instrument_id"] for _ in names}
        assert (await reader.ask(type="ping"))["type"] == "pong"
    assert told == {f"SHFE.{name}" for name in names}


async def test_a_client_that_never_catches_up_gets_its_whole_subscription(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = [f"SHFE.cu{3000 + n}" for n in range(8)]
    await node.apply(*(copper(instrument_id=name) for name in names))
    monkeypatch.setattr(subscriptions, "INITIAL_STATES_MAX", 2)
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader:
        (session,) = node.hub.sockets

        async def move_two_books() -> None:
            await node.apply(*(PlaceOrder(account, name, 1, 0, 1, 0, 6_990) for name in names[:2]))

        monkeypatch.setattr(session._connection.outbox, "drained", move_two_books)  # type: ignore[attr-defined]
        monkeypatch.setattr(connection, "CONGESTED_BYTES", -1)
        assert (await reader.ask(type="subscribe", channels=["orderbook"], instruments=names))["success"]
        told = {(await reader.hear("orderbook"))["instrument_id"] for _ in range(3 * len(names))}
        monkeypatch.undo()
    assert told == set(names)


async def test_depth_can_be_changed_at_the_subscription_limit(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(subscriptions, "SUBSCRIPTIONS_MAX", 2)
    await node.apply(copper(instrument_id="SHFE.cu2801"))
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader:
        both = {"type": "subscribe", "channels": ["orderbook"], "instruments": [COPPER, "IF2701"]}
        for depth in (10, 5, 5):
            assert (await reader.ask(**both, depth=depth))["success"], depth
        assert (await reader.ask(type="subscribe", channels=["tick", "trades"], instruments=[COPPER]))["success"]
        third = {"type": "subscribe", "channels": ["tick"], "instruments": ["cu2801"]}
        assert "at most 2; this makes 3" in (await reader.ask(**third))["error"]["message"]
        await reader.ask(type="unsubscribe", channels=["orderbook"], instruments=["IF2701"])
        assert (await reader.ask(**third))["success"]


async def test_one_request_subscribes_to_three_channels_of_the_whole_market(node: Node) -> None:
    names = [f"SHFE.cu{3000 + n}" for n in range(1_100)]
    for start in range(0, len(names), 100):
        await node.apply(*(copper(instrument_id=name) for name in names[start : start + 100]))
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader:
        answer = await reader.ask(type="subscribe", channels=["orderbook", "tick", "trades"], instruments=names)
        assert answer["success"]
        for kind in ("orderbook", "tick"):
            assert [(await reader.hear(kind))["instrument_id"] for _ in names] == names
        await node.apply(PlaceOrder(account, names[-1], 1, 0, 2, 0, 6_990))
        assert (await reader.hear("orderbook_delta"))["bids"][0]["volume"] == 2
    await until(lambda: not node.hub.market.subscribed())


async def test_only_a_few_book_depths_are_allowed(node: Node) -> None:
    """Each subscribed depth is recomputed on every book update."""
    alice, _ = await node.add_trader("alice")
    async with Trader.connect(node, alice) as reader:
        await reader.send(
            {"type": "subscribe", "id": 1, "channels": ["orderbook"], "instruments": [COPPER], "depth": 7}
        )
        refused = await reader.reply()
        assert not refused["success"]
        assert "depth" in refused["error"]["message"]


@pytest.mark.parametrize("still_opening", [False, True])
async def test_a_former_leader_sends_no_delta_after_one_that_it_skipped(node, monkeypatch, still_opening):
    catch_up = subscriptions.Subscriptions._catch_up

    async def catch_up_while_closing(self):
        await until(lambda: deferred)
        await catch_up(self)
        opened.set()

    opened = trio.Event()
    alice, account = await node.add_trader("alice")
    deferred = []
    monkeypatch.setattr("api.transport.sockets.direct.defer", deferred.append)
    async with Trader.connect(node, alice) as reader:
        await reader.ask(type="subscribe", channels=["orderbook"], instruments=[COPPER])
        await reader.next("orderbook")
        if still_opening:
            monkeypatch.setattr(subscriptions, "INITIAL_STATES_MAX", 1)
            monkeypatch.setattr(subscriptions.Subscriptions, "_catch_up", catch_up_while_closing)
            await reader.ask(type="subscribe", channels=["tick", "last_price"], instruments=[COPPER])
        node.hub.leadership_lost()
        (close,) = deferred
        if still_opening:
            await opened.wait()
        await node.apply(PlaceOrder(account, COPPER, 1, 0, 1, 0, 6_990))
        await trio.testing.wait_all_tasks_blocked()
        node.hub.on_published(lambda _: close())  # the socket's turn comes while the next delta waits
        await node.apply(PlaceOrder(account, COPPER, 1, 0, 1, 0, 6_991))
        await reader.next("leader_change")
        assert reader.taken("orderbook_delta") == []
