"""The Python client's socket against a real node: channels, sessions by name, cancel on disconnect."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
import trio

from api.transport.sockets import klines
from consensus.errors import Overloaded
from node.exchange.commands import Deposit, OpenAccount, PlaceConditional, PlaceOrder, PublishAnnouncement
from node.exchange.types import Role
from qaexchange import (
    BadRequest,
    Cancel,
    ConditionalEvent,
    Conflict,
    KlineEvent,
    LastPriceEvent,
    Modify,
    NewOrder,
    NotFound,
    OrderEvent,
    Rejected,
    SocketSettings,
    TickEvent,
    TradesEvent,
    TradingSocket,
    TrioClient,
    Unavailable,
    WatchedOrder,
)
from tests.api.exchange import COPPER, YUAN, Node, exchange, order
from tests.api.sockets import Trader, keep_pressing


@asynccontextmanager
async def socket(node: Node, user_id: str, **settings: Any) -> AsyncIterator[TradingSocket]:
    async with TrioClient([node.url], timeout_s=100) as client:
        client.session.token = node.token(user_id)
        async with client.open_socket(SocketSettings(**settings)) as opened:
            yield opened


def buy(account: str, price: int = 70_000) -> NewOrder:
    return NewOrder(account, COPPER, "BUY", "OPEN", 1, Decimal(price))


async def test_many_names_may_be_a_text_or_a_generator(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with socket(node, alice) as opened:
        feeds = await opened.subscribe_many("tick", "IF, cu")
        assert [feed.key[1] for feed in feeds] == ["CFFEX.IF2701", COPPER]
        assert [book.instrument_id for book in await opened.subscribe_orderbooks("cu")] == [COPPER]
        feeds = await opened.subscribe_many("trades", (name for name in ["cu"]))
        assert [feed.key[1] for feed in feeds] == [COPPER]


async def test_an_empty_name_among_many_never_gives_a_silent_feed(node: Node) -> None:
    root, account = await node.add_trader("root", role=Role.ADMIN | Role.TRADER)
    async with socket(node, root) as opened:
        with pytest.warns(RuntimeWarning, match="a name is empty"):
            empty, copper = await opened.subscribe_many("tick", ["", "cu"])
        assert [message async for message in empty] == []
        assert (await anext(copper)).instrument_id == COPPER
        _, everything = await opened.subscribe_many("orders", ["IF", ""])
        await opened.submit(buy(account))
        assert (await anext(everything)).instrument_id == COPPER


async def test_a_subscription_that_exceeds_a_frame_says_what_to_do(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with socket(node, alice) as opened:
        with pytest.raises(BadRequest, match="split it into smaller requests"):
            await opened.subscribe_many("tick", [f"SHFE.cu{number}" for number in range(9_000)])


async def test_one_request_subscribes_to_many_and_a_failed_one_changes_nothing(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with socket(node, alice) as opened:
        feeds = await opened.subscribe_many("tick", ["IF2701", COPPER])
        assert [(await anext(feed)).instrument_id for feed in feeds] == ["CFFEX.IF2701", COPPER]
        books = await opened.subscribe_orderbooks(["IF2701", COPPER])
        assert [book.instrument_id for book in books] == ["CFFEX.IF2701", COPPER]
        with pytest.raises(NotFound):
            await opened.subscribe_many("tick", [COPPER, "SHFE.zz1"])
        with pytest.raises(NotFound):
            await opened.subscribe_orderbooks([COPPER, "SHFE.zz1"])
        await opened.submit(buy(account))
        while (await anext(feeds[1])).bid_price != 70_000:
            pass
        assert [level.price for level in books[1].bids] == [70_000]


@pytest.mark.parametrize("packed", [False, True])
async def test_every_channel_is_a_feed(node: Node, monkeypatch: pytest.MonkeyPatch, packed: bool) -> None:
    monkeypatch.setattr(klines, "PUBLISH_INTERVAL_S", 0.02)
    alice, ours = await node.add_trader("alice")
    bob, theirs = await node.add_trader("bob")
    async with socket(node, alice, packed=packed) as hers, socket(node, bob, events=False, packed=packed) as his:
        tick = await his.subscribe("tick", COPPER)
        last = await his.subscribe("last_price", COPPER)
        bars = await his.subscribe("kline", COPPER, period="5m")
        trades = await his.subscribe("trades", COPPER)
        news = await his.subscribe("announcements")
        with pytest.raises(NotFound):
            await his.subscribe("tick", "SHFE.zz1")
        assert (await hers.submit(buy(ours))).status == "Accepted"
        assert (await hers.query_account(ours)).frozen_margin == 35_000
        await his.submit(NewOrder(theirs, COPPER, "SELL", "OPEN", 1, Decimal(70_000)))
        await node.apply(PublishAnnouncement("Closed", "Tomorrow.", 0, 1))
        with trio.fail_after(100):
            told = [await anext(feed) for feed in (trades, bars, news)]
            while (message := await anext(last)).volume == 0:  # type: ignore[union-attr]
                pass
            assert isinstance(message, LastPriceEvent) and message.last_price == 70_000
            while (message := await anext(tick)).volume == 0:  # type: ignore[union-attr]
                pass
            assert isinstance(message, TickEvent) and message.bid_price is None
        assert isinstance(told[0], TradesEvent) and told[0].trades[0].direction == "SELL"
        assert isinstance(told[1], KlineEvent) and (told[1].period, told[1].volume) == ("5m", 1)
        await his.unsubscribe(trades)
        assert [message async for message in trades] == []
        assert hers.ignored == his.ignored == 0


async def test_a_packed_client_sends_batches_keeps_books_and_reads_events(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with socket(node, alice, packed=True) as opened:
        mirror = await opened.subscribe_orderbook(COPPER)
        results = await opened.submit_many([buy(account, 69_000 + 10 * n) for n in range(40)])
        assert [result.status for result in results] == ["Accepted"] * 40  # type: ignore[union-attr]
        refused = await opened.send_many([buy(account, 69_005), Cancel(account, results[0].order_id)])  # type: ignore[union-attr]
        assert isinstance(refused[0], Rejected) and refused[1].status == "Cancelled"
        with trio.fail_after(100):
            while len(mirror.bids) < 10 or mirror.best_bid.price != 69_390:  # type: ignore[union-attr]
                await mirror.changed()
            event = await anext(opened.events)
        assert isinstance(event, OrderEvent) and event.price == 69_000 and mirror.breaks == 0


@pytest.mark.parametrize("packed", [False, True])
async def test_a_resent_modification_gets_the_answer_of_the_exchange(node: Node, packed: bool) -> None:
    alice, account = await node.add_trader("alice")
    async with socket(node, alice, packed=packed) as opened:
        first, second = [(await opened.submit(buy(account))).order_id for _ in range(2)]
        ticket = await opened.begin([Modify(account, first, price=70_000), Modify(account, second, price=69_000)])
        pending, link = opened._pending, opened._connection.link
        pending.disconnect()  # as after a failover: the first attempt has no answer
        pending.connect(link)
        unchanged, moved = await ticket.wait()
        assert isinstance(unchanged, Rejected) and unchanged.after_unknown and unchanged.code == 3003
        assert moved.status == "Accepted"


async def test_conditional_orders_are_a_feed(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with socket(node, alice) as opened:
        feed = await opened.subscribe("conditional")
        await node.apply(PlaceConditional(account, COPPER, 1, 0, 1, 0, 7_000, 2, 0, 7_010))
        with trio.fail_after(100):
            told = await anext(feed)
        assert isinstance(told, ConditionalEvent) and (told.status, told.trigger_price) == ("PENDING", 70_100)


async def test_all_users_orders_are_a_feed_per_instrument_and_overall(node: Node) -> None:
    _, account = await node.add_trader("alice")
    officer, _ = await node.add_trader("officer", role=Role.RISK_MANAGER)
    async with socket(node, officer) as opened:
        every, copper = await opened.subscribe("orders"), await opened.subscribe("orders", "cu2701")
        await opened.subscribe("risk")
        await node.apply(PlaceOrder(account, COPPER, 1, 0, 1, 0, 7_000))
        with trio.fail_after(20):
            told = await anext(every)
            assert told is await anext(copper) and isinstance(told, WatchedOrder) and told.price == 70_000
            await opened.unsubscribe(every)
            await node.apply(PlaceOrder(account, COPPER, 1, 0, 1, 0, 6_999))
            assert (await anext(copper)).price == 69_990  # type: ignore[union-attr]


async def test_feeds_survive_a_reconnect(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with socket(node, alice) as opened:
        tick = await opened.subscribe("tick", COPPER)
        await anext(tick)
        for session in list(node.hub.sockets):
            session.broken()
        with trio.fail_after(100):
            while not opened.reconnects:  # noqa: ASYNC110 (no event tells it)
                await trio.sleep(0.01)
            await opened.submit(buy(account))
            while (await anext(tick)).bid_price is None:  # type: ignore[union-attr]
                pass


@pytest.mark.integration
async def test_a_rate_limited_resubscription_is_retried(tmp_path: Path) -> None:
    async with exchange(tmp_path, socket_requests_per_second=3) as cluster:  # burst of six
        node = await cluster.leader()
        alice, account = await node.add_trader("alice")
        async with socket(node, alice) as opened, Trader.connect(node, alice) as other:
            tick = await opened.subscribe("tick", COPPER)
            book = await opened.subscribe_orderbook(COPPER)
            await other.send([{"type": "unsubscribe", "channels": ["tick"]}] * 4)
            await other.reply()
            next(iter(node.hub.sockets)).broken()
            with trio.fail_after(100):
                while not opened.reconnects:  # noqa: ASYNC110 (no event tells it)
                    await trio.sleep(0.01)
                assert (await other.ask(type="submit_order", **order(account)))["success"]
                while (await anext(tick)).bid_price is None:  # type: ignore[union-attr]
                    pass
                while not book.bids:
                    await book.changed()


async def test_a_client_does_not_reconnect_after_a_session_takeover(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with socket(node, alice, session="desk") as first, socket(node, alice, session="desk") as second:
        with trio.fail_after(100), pytest.raises(Conflict, match="desk"):
            async for _ in first.events:
                pass
        assert second.connected and second.reconnects == 0


async def test_cancel_on_disconnect(node: Node) -> None:
    alice, _ = await node.add_trader("alice")
    async with socket(node, alice, session="desk", cancel_on_disconnect_ms=60_000):
        (armed,) = node.machine.presence.armed.values()
        assert (armed.name, armed.grace_ns) == ("desk", 60 * 10**9)
    with trio.fail_after(100):
        while not node.machine.presence.agenda.next_ns():  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.01)
    async with socket(node, alice, session="desk", cancel_on_disconnect_ms=0):
        assert not node.machine.presence.armed


@pytest.mark.integration
async def test_orders_rejected_under_overload_are_resent_in_order(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Retried independently, they would be rejected a dozen times and accepted in any order."""
    alice, account = await node.add_trader("alice")
    refused, taken, since = 0, 0, 0.0

    def crowded(count: int = 1, *, relief: bool = False, insists: bool = False) -> Overloaded | None:
        """Admit three commands at a time, or a client's only command."""
        nonlocal refused, taken, since
        if trio.current_time() - since > 0.02:
            since, taken = trio.current_time(), 0
        taken += count
        if relief or taken <= 3:
            return None
        refused += count
        return Overloaded(500, 64, 20, "commands wait for 90 ms here")

    async with socket(node, alice, events=False) as trader:
        monkeypatch.setattr(node.replica, "check_admission", crowded)
        tickets = [await trader.begin([buy(account, 64_000 + 10 * number)]) for number in range(100)]
        with trio.fail_after(100):
            results = [await ticket.one() for ticket in tickets]
        assert 0 < refused < 400
        waited = [result.order_id for result in results if result.order_id > "O0000000015"]  # rejected at first
        assert max(waited[:20]) < min(waited[-20:])


async def test_cancel_all_drops_orders_held_under_overload(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, account = await node.add_trader("alice")
    ((opened, *_),) = await node.apply(OpenAccount(alice, "another", 0))
    other = opened.account_id  # type: ignore[attr-defined]
    await node.apply(Deposit(other, 10_000_000 * YUAN))

    def crowded(_count: int = 1, *, relief: bool = False, insists: bool = False) -> Overloaded | None:
        return None if relief else Overloaded(500, 64, 1_000, "commands wait for 90 ms here")

    # After the usual 20 ms, the batch would be in flight again, where a cancel_all leaves it alone.
    monkeypatch.setattr("qaexchange.websocket.send_window.ALONE_S", 1.0)
    async with socket(node, alice, events=False) as trader:
        with monkeypatch.context() as flood:
            flood.setattr(node.replica, "check_admission", crowded)
            keep_pressing(flood)
            batch = await trader.begin([buy(account), buy(account), buy(other)])
            while not trader._pending._backlog.held:  # noqa: ASYNC110 (no event tells it)
                await trio.sleep(0.01)
            late = await trader.begin([buy(account)])
            trader._pending._backlog.hold(late)  # again, as when a retry timer fires after a reconnect
            assert (await trader.cancel_all(account, "CU2701")).count == 0
        results = [*await batch.wait(), *await late.wait()]
        assert [isinstance(result, Unavailable) for result in results] == [True, True, False, True]
        assert trader.in_flight == 0
    assert len(node.machine.orders) == 1
