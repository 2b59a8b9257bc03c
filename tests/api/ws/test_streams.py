"""Private event streams: gapless numbering derived from the log, resumption, and resets."""

from __future__ import annotations

import json
import math
import socket
import struct
from pathlib import Path
from typing import Any

import pytest
import trio
from hypothesis import given, settings
from hypothesis import strategies as st
from websockets.frames import Frame, Opcode

from api.base.frame_encoding import Update
from api.operations.queries import state as queries_state
from api.server.http_servers import framing
from api.socket_backend.publishing import private
from api.socket_backend.publishing.hub import Hub
from api.ws import private_events, session
from api.ws.private_events import to_broadcast
from consensus.loop import scheduler
from node.exchange.codec import encode_command
from node.exchange.commands import CancelAll, Command, Deposit, OpenAccount, PlaceOrder, RegisterUser
from node.exchange.machine import Machine
from node.views.candles import Candles
from node.views.quotes import Quotes
from tests.api.client.real import until
from tests.api.exchange import COPPER, Node, exchange, order
from tests.api.sockets import Trader
from tests.node.exchange.driver import YUAN, copper


def dense(events: list[dict[str, Any]], after: int) -> None:
    """Assert that the events follow `after` without a gap."""
    assert [event["event_seq"] for event in events] == list(range(after + 1, after + 1 + len(events)))
    assert all(event["prev_seq"] == event["event_seq"] - 1 for event in events)
    indexes = [event["log_index"] for event in events]
    assert indexes == sorted(indexes)


async def test_a_trade_produces_trade_order_and_account_events(node: Node) -> None:
    alice, ours = await node.add_trader("alice")
    bob, theirs = await node.add_trader("bob")
    async with Trader.connect(node, alice) as hers, Trader.connect(node, bob) as his:
        await hers.ask(type="submit_order", **order(ours, volume=2))
        dense(events := await hers.events(2), hers.welcome["event_seq"])
        assert [event["type"] for event in events] == ["order_status", "account_update"]
        assert events[0]["status"] == "Accepted" and events[1]["frozen_margin"] == 70_000
        await his.ask(type="submit_order", **order(theirs, direction="SELL", price=69_000))
        last = events[-1]["event_seq"]
        dense(events := await hers.events(3), last)
        assert [event["type"] for event in events] == ["trade", "order_status", "account_update"]
        assert events[0]["price"] == 70_000 and events[0]["is_taker"] is False
        assert events[1]["status"] == "PartiallyFilled" and events[1]["volume_left"] == 1
        assert events[2]["margin"] == 35_000
        dense(told := await his.events(3), his.welcome["event_seq"])
        assert told[1]["status"] == "Filled" and "volume_left" in told[1]
        assert ours not in str(told) and alice not in str(told)


async def test_missed_events_are_resent_unchanged(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as first:
        start = first.welcome["event_seq"]
        for _ in range(5):
            await first.ask(type="submit_order", **order(account))
        seen = await first.events(10)
    async with Trader.connect(node, alice, resume_from=start + 3) as second:
        assert second.welcome["event_seq"] == start + 10
        again = await second.events(7)
        assert again == seen[3:]
        await second.ask(type="cancel_all", account_id=account)
        dense(await second.events(6), start + 10)


async def test_a_long_backlog_is_resent_in_chunks(node: Node) -> None:
    alice, account = await node.add_trader("alice", cash=10**8)
    async with Trader.connect(node, alice) as trader:
        start = trader.welcome["event_seq"]
        await trader.ask(type="unsubscribe", channels=["account"])
        for _ in range(8):
            await trader.send([{"type": "submit_order", **order(account)} for _ in range(200)])
            await trader.reply()
    async with Trader.connect(node, alice, resume_from=start) as trader:
        missed = trader.welcome["event_seq"] - start
        assert missed > 1_600
        dense(await trader.events(missed), start)


async def test_a_long_backlog_does_not_starve_other_tasks(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, account = await node.add_trader("alice", cash=10**8)
    async with Trader.connect(node, alice) as trader:
        await trader.send([{"type": "submit_order", **order(account)} for _ in range(200)])
        await trader.reply()
    since, in_one_turn = private.UserStream.since, [0]

    def count(*args: Any) -> Any:
        in_one_turn[-1] += 1
        return since(*args)

    async def take_turns() -> None:
        while True:
            await trio.lowlevel.checkpoint()
            if in_one_turn[-1]:
                in_one_turn.append(0)

    monkeypatch.setattr(private.UserStream, "since", count)
    monkeypatch.setattr(session, "RESUME_CHUNK", 10)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(take_turns)
        async with Trader.connect(node, alice, resume_from=0) as trader:
            dense(await trader.events(trader.welcome["event_seq"]), 0)
        nursery.cancel_scope.cancel()
    assert sum(in_one_turn) > 20 and max(in_one_turn) <= 2


async def test_resuming_sockets_share_the_time_between_two_consensus_steps(node, monkeypatch) -> None:
    """Forty sockets that were each 10,000 events behind used to cause an election."""
    alice, account = await node.add_trader("alice", cash=10**8)
    async with Trader.connect(node, alice) as trader:
        await trader.send([{"type": "submit_order", **order(account)} for _ in range(100)])
        await trader.reply()
    since, renew, in_one_step = private.UserStream.since, scheduler.Scheduler.renew, [0]

    def count(*args: Any) -> Any:
        in_one_step[-1] += 1
        return since(*args)

    def step(self: scheduler.Scheduler) -> None:
        in_one_step.append(0)
        renew(self)

    async def resume() -> None:
        async with Trader.connect(node, alice, resume_from=0) as trader:
            dense(await trader.events(trader.welcome["event_seq"]), 0)

    monkeypatch.setattr(private.UserStream, "since", count)
    monkeypatch.setattr(scheduler.Scheduler, "renew", step)
    monkeypatch.setattr(scheduler, "BUDGET_S", 0.0)  # the first time slice uses it up
    monkeypatch.setattr(session, "RESUME_CHUNK", 10)
    async with trio.open_nursery() as nursery:
        for _ in range(5):
            nursery.start_soon(resume)
    assert sum(in_one_step) >= 50
    assert max(in_one_step) == 1


async def test_a_resuming_client_that_does_not_read_is_disconnected(tmp_path: Path) -> None:
    async with exchange(tmp_path, heartbeat_seconds=0.2) as cluster:
        node = await cluster.leader()
        alice, account = await node.add_trader("alice", cash=10**8)
        async with Trader.connect(node, alice) as trader:
            await trader.ask(type="unsubscribe", channels=["account"])
            await trader.send([{"type": "submit_order", **order(account)} for _ in range(200)])
            await trader.reply()
        raw = socket.socket()
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
        raw.setblocking(False)
        async with trio.SocketStream(trio.socket.from_stdlib_socket(raw)) as stream:
            await stream.socket.connect(("127.0.0.1", node.port))
            await stream.send_all(
                b"GET /ws HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
                b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
            )
            await stream.receive_some()
            (opened,) = node.hub.sockets
            opened._connection._stream.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4_096)  # type: ignore[attr-defined]
            auth = {"type": "auth", "token": node.token(alice), "resume_from": 0}
            await stream.send_all(Frame(Opcode.TEXT, json.dumps(auth).encode()).serialize(mask=True))
            with trio.fail_after(100):
                while node.hub.sockets:  # noqa: ASYNC110 (no event tells it)
                    await trio.sleep(0.01)


@pytest.mark.usefixtures("server")
async def test_resending_stops_when_the_client_disconnects(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        await trader.send([{"type": "submit_order", **order(account)} for _ in range(100)])
        await trader.reply()
    raw = socket.create_connection(("127.0.0.1", node.port))
    raw.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # close with a reset
    gathered = []
    since = private.UserStream.since

    def watched(stream: private.UserStream, seq: int, count: int) -> list[Any] | None:
        gathered.append(seq)
        if len(gathered) == 2:
            raw.close()
        return since(stream, seq, count)

    monkeypatch.setattr(session, "RESUME_CHUNK", 1)
    monkeypatch.setattr(private.UserStream, "since", watched)
    auth = {"type": "auth", "token": node.token(alice), "resume_from": 0}
    raw.sendall(
        b"GET /ws HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    )
    assert (await trio.to_thread.run_sync(raw.recv, 4_096)).startswith(b"HTTP/1.1 101 ")
    raw.sendall(Frame(Opcode.TEXT, json.dumps(auth).encode()).serialize(mask=True))
    with trio.fail_after(30):
        while len(gathered) < 2 or node.hub.sockets:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.01)
    assert len(gathered) < 10


@pytest.mark.usefixtures("server")
async def test_a_session_ends_when_its_client_closes_without_a_close_frame(node, monkeypatch):
    monkeypatch.setattr(framing, "HALF_CLOSED_S", math.inf)  # only an HTTP client may still expect a response
    alice, _ = await node.add_trader("alice")
    async with await trio.open_tcp_stream("127.0.0.1", node.port) as stream:
        await stream.send_all(
            b"GET /ws HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n"
            b"Authorization: Bearer %s\r\n\r\n" % node.token(alice).encode()
        )
        assert (await stream.receive_some()).startswith(b"HTTP/1.1 101 ")
        await until(lambda: node.hub.sockets)
        await stream.send_eof()
        with trio.fail_after(30):
            received = b"".join([data async for data in stream])
    assert b"SILENT" not in received, "the session lasted until its pings went unanswered"
    await until(lambda: not node.hub.sockets)


async def test_resuming_from_an_evicted_event_sends_a_reset(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        placed = await trader.ask(type="submit_order", **order(account))
        last = trader.welcome["event_seq"] + 2
    stream = node.hub.private.of(alice)
    stream.kept.clear()  # as if other users' events had evicted them
    for place in (0, last + 100):
        async with Trader.connect(node, alice, resume_from=place) as trader:
            reset = (await trader.events(1))[0]
            assert (reset["type"], reset["event_seq"]) == ("reset", last)
            assert reset["orders"][0]["order_id"] == placed["data"]["order_id"]
            assert reset["accounts"][0]["account_id"] == account and reset["positions"]
            placed = await trader.ask(type="submit_order", **order(account))
            dense(await trader.events(2), last)
            last += 2
            stream.kept.clear()


async def test_unsubscribing_from_account_stops_events_but_not_their_numbering(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as trader:
        await trader.ask(type="unsubscribe", channels=["account"])
        await trader.ask(type="submit_order", **order(account))
        assert trader.pushed == []
        back = await trader.ask(type="subscribe", channels=["account"])
        await trader.ask(type="submit_order", **order(account))
        dense(await trader.events(2), back["data"]["event_seq"])


async def test_only_a_client_that_sends_arrays_receives_arrays(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    async with Trader.connect(node, alice) as single, Trader.connect(node, alice) as batcher:
        await batcher.send([{"type": "submit_order", "id": 1, **order(account)}])
        frames = [await batcher.frame(), await batcher.frame()]
        assert all(isinstance(frame, list) for frame in frames)
        frames = [await single.frame(), await single.frame()]
        assert [frame["type"] for frame in frames] == ["order_status", "account_update"]


@pytest.mark.integration
async def test_numbering_is_the_same_on_all_nodes_and_survives_a_failover(tmp_path: Path) -> None:
    async with exchange(tmp_path, count=3) as cluster:
        leader = await cluster.leader()
        alice, account = await leader.add_trader("alice")
        async with Trader.connect(leader, alice) as trader:
            start = trader.welcome["event_seq"]
            for _ in range(3):
                assert (await trader.ask(type="submit_order", **order(account)))["error"] is None
            seen = await trader.events(6)
        await cluster.stop(leader.name)
        successor = await cluster.leader()
        async with Trader.connect(successor, alice, resume_from=start) as trader:
            assert await trader.events(6) == seen
            assert (await trader.ask(type="submit_order", **order(account)))["success"]
            dense(await trader.events(2), start + 6)


PLACE = st.builds(
    PlaceOrder,
    st.sampled_from(["ACC_00000001", "ACC_00000002", "ACC_00000003"]),
    st.just(COPPER),
    st.sampled_from([1, -1]),
    st.sampled_from([0, 2]),
    st.integers(1, 5),
    st.just(0),
    st.integers(6_990, 7_010),
    st.sampled_from([0, 1]),
)
ENTRIES = st.lists(st.lists(PLACE | st.builds(CancelAll, st.just("ACC_00000002")), min_size=1, max_size=8), max_size=25)


@pytest.mark.interpreted
async def test_a_stream_bug_closes_sockets_but_does_not_stop_the_exchange(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    alice, account = await node.add_trader("alice")

    def fails(*_: object) -> bytes:
        raise ZeroDivisionError

    async with Trader.connect(node, alice) as trader:
        monkeypatch.setattr(private_events, "message", fails)
        await trader.send({"type": "submit_order", **order(account)})
        assert await trader.closed() == 1011
    monkeypatch.undo()
    async with Trader.connect(node, alice) as trader:
        assert (await trader.ask(type="submit_order", **order(account)))["success"]


class Reader:
    def __init__(self) -> None:
        self.messages: list[Any] = []

    def private(self, news: Update[private.PrivateEvents]) -> None:
        self.messages += news.to_broadcast(to_broadcast).messages


def messages_since(stream: private.UserStream, seq: int) -> list[Any] | None:
    events = stream.since(seq, 10**6)
    return None if events is None else list(to_broadcast(private.PrivateEvents(seq + 1, events)).messages)


@pytest.mark.integration
@given(ENTRIES, st.integers(0, 30))
@settings(max_examples=40, deadline=None)
def test_numbers_and_bytes_depend_only_on_the_log(entries: list[list[Command]], counted: int) -> None:
    """Compare a node with a listener, one that is read afterwards, and one that only counted earlier events."""
    begin: list[list[Command]] = [
        [copper(), RegisterUser("a", "h"), RegisterUser("b", "h")],
        [OpenAccount("U00000001", "x", 0), OpenAccount("U00000002", "y", 0), OpenAccount("U00000001", "z", 0)],
        [Deposit(f"ACC_0000000{n}", 10**6 * YUAN) for n in (1, 2, 3)],
    ]
    readers = {user: Reader() for user in ("U00000001", "U00000002")}
    hubs = []
    for kind in ("listens", "is asked", "counts"):
        machine = Machine()
        hub = Hub(machine, Candles(), Quotes())
        hubs.append(hub)
        if kind == "counts":
            hub.private.count_before(counted)
        if kind == "listens":
            for user, reader in readers.items():
                hub.private.of(user).listeners.append(reader)
        for index, commands in enumerate([*begin, *entries], start=1):
            results = machine.apply(index, index * 1_000, [encode_command(command) for command in commands])
            hub.observe(index, index * 1_000, machine.digest(), results)
    for user, reader in readers.items():
        streams = [hub.private.of(user) for hub in hubs]
        assert streams[0].seq == streams[1].seq == streams[2].seq == len(reader.messages)
        assert messages_since(streams[1], 0) == reader.messages
        kept = [event for event in reader.messages if event.log_index >= counted]
        assert messages_since(streams[2], len(reader.messages) - len(kept)) == kept
        if kept != reader.messages:
            assert streams[2].since(len(reader.messages) - len(kept) - 1, 10**6) is None


def test_events_are_kept_once_a_stream_is_requested() -> None:
    machine = Machine()
    streams = private.PrivateStreams(machine)
    reader = Reader()
    for index, command in enumerate([RegisterUser("a", "h"), OpenAccount("U00000001", "x", 0)], start=1):
        streams.observe(index, index, machine.apply(index, index, [encode_command(command)])[0])
    streams.count_before(100)
    assert streams.numbers() == {"U00000001": 1}
    streams.observe(3, 3, machine.apply(3, 3, [encode_command(Deposit("ACC_00000001", 1))])[0])
    stream = streams.of("U00000001")
    assert (stream.seq, len(stream.kept)) == (2, 0), "counted only; keeping older events would leave a gap"
    stream.listeners.append(reader)
    streams.observe(4, 4, machine.apply(4, 4, [encode_command(Deposit("ACC_00000001", 1))])[0])
    assert messages_since(stream, 2) == reader.messages and len(reader.messages) == 1


def test_the_oldest_events_are_evicted_first() -> None:
    machine = Machine()
    streams = private.PrivateStreams(machine, kept_max=4)
    index = 0

    def apply(*commands: Command) -> None:
        nonlocal index
        index += 1
        results = machine.apply(index, index, [encode_command(command) for command in commands])
        streams.observe(index, index, [event for events in results for event in events])

    apply(RegisterUser("a", "h"), RegisterUser("b", "h"))
    apply(OpenAccount("U00000001", "x", 0), OpenAccount("U00000002", "y", 0))
    for _ in range(3):
        apply(Deposit("ACC_00000001", 1))
    a, b = streams.of("U00000001"), streams.of("U00000002")
    assert (a.seq, len(a.kept), b.seq, len(b.kept)) == (4, 3, 1, 1)
    assert a.since(0, 9) is None and len(a.since(1, 9) or []) == 3 and b.since(0, 9) is not None
    apply(Deposit("ACC_00000001", 1))
    assert b.since(0, 9) is None and b.since(1, 9) == [] and len(a.since(1, 9) or []) == 4
    apply(Deposit("ACC_00000001", 1))
    assert a.since(1, 9) is None and len(a.since(2, 9) or []) == 4
    assert a.since(7, 9) is None, "an event that does not exist yet"


def test_a_busy_user_cannot_evict_the_latest_events_of_others() -> None:
    machine, most = Machine(), 1_024  # four events per user are spared
    streams = private.PrivateStreams(machine, kept_max=most)

    def apply(*commands: Command) -> None:
        index = machine.index + 1
        results = machine.apply(index, index, [encode_command(command) for command in commands])
        streams.observe(index, index, [event for events in results for event in events])

    def pay(number: int, times: int) -> None:
        for _ in range(times):
            apply(Deposit(f"ACC_{number:08d}", 1))

    users = [f"U{number:08d}" for number in range(1, 201)]
    apply(*(RegisterUser(f"user{user}", "h") for user in users))
    apply(*(OpenAccount(user, "x", 0) for user in users))
    pay(2, 9)
    pay(1, 3 * most)
    calm = streams.of(users[1])
    assert (len(calm.since(6, 99) or []), calm.since(5, 99)) == (4, None)
    assert sum(len(streams.of(user).kept) for user in users) == most
    for number in range(3, 201):
        pay(number, 4)
    pay(1, 3 * most)
    assert not calm.kept, "those of others were spared later"
    assert len(streams.of(users[-1]).kept) == 4
    assert sum(len(streams.of(user).kept) for user in users) == most
    assert len(streams.of(users[0]).kept) >= most // 2


async def test_events_during_a_reset_are_sent_after_it(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, account = await node.add_trader("alice")
    snapshot = queries_state.snapshot

    async def slow(*terms: Any) -> dict[str, Any]:
        everything = await snapshot(*terms)
        await node.apply(Deposit(account, 5))
        return everything

    monkeypatch.setattr(queries_state, "snapshot", slow)
    last = node.hub.private.of(alice).seq
    async with Trader.connect(node, alice, resume_from=last + 100) as trader:
        reset, deposited = await trader.events(2)
        assert (reset["type"], reset["event_seq"], deposited["event_seq"]) == ("reset", last, last + 1)
