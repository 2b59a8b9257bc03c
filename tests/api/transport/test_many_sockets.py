"""Idle sockets are cheap, closed ones leave nothing behind, and many that close together do not block the node."""

from __future__ import annotations

import errno
import gc
import json
import os
import resource
import socket
from collections import Counter
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from math import inf
from unittest import mock

import httpx
import pytest
import trio
import trio.testing

from api.access.identity import passwords
from api.access.limits import files
from api.access.limits.listener import PacedListener
from api.access.limits.pacing import DIRECT_MAX, PACED_MAX, PACED_S, pace
from api.access.tls import receive_in_turn
from api.base.timers import Timer
from api.fix.session import Session
from api.server.app import serve_api, services_for
from api.transport.sockets.direct import DirectConnection
from benchmarks.wire_load import masked
from node.host import open_files
from node.host.config import default
from node.host.config.loader import load_config
from tests.api.diff.client import Client
from tests.api.exchange import COPPER, PASSWORD, client, exchange
from tests.api.fix.peer import Peer
from tests.api.fix.test_market_data import request
from tests.api.sockets import Trader

pytestmark = pytest.mark.integration


class Passes(trio.abc.Instrument):
    """Counts the tasks that run and end in each pass of the event loop."""

    def __init__(self):
        self.number, self.steps, self.exits = 0, Counter(), Counter()
        trio.lowlevel.add_instrument(self)

    def before_io_wait(self, timeout):
        self.number += 1

    def before_task_step(self, task):
        self.steps[self.number] += 1

    def task_exited(self, task):
        self.exits[self.number] += 1


def tasks():
    return trio.lowlevel.current_statistics().tasks_living


async def open_sockets(node, path, count):
    head = (
        f"GET {path} HTTP/1.1\r\nHost: n1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        "Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\nSec-WebSocket-Version: 13\r\n"
        f"Authorization: Bearer {node.token((await node.add_trader('alice'))[0])}\r\n\r\n"
    )
    streams = [await trio.open_tcp_stream("127.0.0.1", node.port) for _ in range(count)]
    for stream in streams:
        await stream.send_all(head.encode())
        assert b" 101 " in await stream.receive_some()
    return streams


@pytest.mark.parametrize("path", ["/ws", "/ws/public", "/ws/diff"])
async def test_a_socket_has_one_task_and_few_end_in_one_pass(tmp_path, path):
    async with exchange(tmp_path, public_market_data=True) as cluster:
        node = await cluster.leader()
        before = tasks()
        streams = await open_sockets(node, path, 100)
        assert tasks() - before < len(streams) + 10
        passes = Passes()
        for stream in streams:
            stream.socket.close()
        while passes.exits.total() < len(streams):  # noqa: ASYNC110
            await trio.sleep(0.01)
        assert max(passes.exits.values()) <= 3 * PACED_MAX


@pytest.mark.parametrize(
    ("is_slow", "has_backlog", "clients", "is_full"),
    [(True, False, 10, True), (False, True, 2, True), (True, False, 2, False), (False, False, 10, False)],
)
async def test_a_node_that_holds_connections_back_counts_as_full(
    node, monkeypatch, is_slow, has_backlog, clients, is_full
):
    """It accepts too few for `api_handover` to see the rush, and would hand over."""
    monkeypatch.setattr("api.access.limits.listener.SLOW_TURN_S", -inf if is_slow else inf)
    monkeypatch.setattr("api.access.limits.listener.has_backlog", lambda: has_backlog)
    counted = []
    monitoring = replace(node.context.monitoring, health=mock.Mock(count_connection=counted.append))
    context = replace(node.context, monitoring=monitoring)
    async with trio.open_nursery() as nursery, AsyncExitStack() as stack:
        port = await nursery.start(partial(serve_api, context, host="127.0.0.1", port=0))
        for _ in range(clients):
            stack.enter_context(socket.create_connection(("127.0.0.1", port)))  # blocks, so all arrive in one turn
        while counted.count(False) < clients:  # noqa: ASYNC110
            await trio.sleep(0.01)
        nursery.cancel_scope.cancel()
    assert any(counted) == is_full


async def test_waiting_connections_are_accepted_in_batches():
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with PacedListener(listener) as paced, AsyncExitStack() as stack:
        for _ in range(2 * PACED_MAX + 1):
            await stack.enter_async_context(await trio.testing.open_stream_to_socket_listener(listener))
        passes, accepted = Passes(), Counter()
        for _ in range(2 * PACED_MAX + 1):
            await stack.enter_async_context(await paced.accept())
            accepted[passes.number] += 1
    assert list(accepted.values()) == [PACED_MAX, PACED_MAX, 1]


async def test_in_a_rush_the_newest_clients_go_first_and_those_that_left_are_skipped():
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with PacedListener(listener) as paced, AsyncExitStack() as stack:
        connect = partial(trio.testing.open_stream_to_socket_listener, listener)
        clients = [await stack.enter_async_context(await connect()) for _ in range(4 * PACED_MAX)]
        ports = [one.socket.getsockname()[1] for one in clients]
        await stack.enter_async_context(await paced.accept())
        for one in clients[-PACED_MAX:]:
            await one.aclose()
        served = [await stack.enter_async_context(await paced.accept()) for _ in range(3 * PACED_MAX - 1)]
        order = [one.socket.getpeername()[1] for one in served]
        assert [order.pop(2 * PACED_MAX - 1), order.pop(PACED_MAX - 1)] == [ports[2], ports[1]], "one per turn"
        assert order == ports[3:-PACED_MAX][::-1]


async def test_a_node_without_free_files_says_so_once_and_accepts_when_it_can(monkeypatch, caplog):
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    accept, failures = listener.accept, [OSError(errno.EMFILE, "Too many open files")] * 3

    async def accept_or_fail(_listener):
        if failures:
            raise failures.pop()
        return await accept()

    monkeypatch.setattr(trio.SocketListener, "accept", accept_or_fail)
    async with PacedListener(listener) as paced, await trio.testing.open_stream_to_socket_listener(listener):
        await (await paced.accept()).aclose()
    assert [record.exc_info for record in caplog.records if "ulimit -n" in record.getMessage()] == [None]


async def test_waiting_connections_leave_room_for_a_second_file_each(monkeypatch):
    (listener,) = await trio.open_tcp_listeners(0, host="127.0.0.1")
    async with PacedListener(listener) as paced, AsyncExitStack() as stack:
        for _ in range(100):
            last = await stack.enter_async_context(await trio.testing.open_stream_to_socket_listener(listener))
        allowed = last.socket.fileno() + 40
        monkeypatch.setattr(files, "connections_allowed", lambda: allowed)
        await stack.enter_async_context(await paced.accept())
        assert files.has_room()
        seconds = [stack.enter_context(one.dup()).fileno() for one in paced._waiting]
        assert len(seconds) > 10 and max(seconds) <= allowed + 1
        while stack.enter_context(socket.socket()).fileno() < allowed:
            pass
        assert not files.has_room()


async def test_fewer_tasks_run_in_one_pass_if_they_are_slow(mock_clock):
    async def handshake():
        await pace()
        mock_clock.jump(0.4 * PACED_S)

    passes = Passes()
    async with trio.open_nursery() as nursery:
        for _ in range(3 * PACED_MAX):
            nursery.start_soon(handshake)
    assert max(passes.exits.values()) == 3


async def test_readers_learn_of_a_mass_disconnect_a_few_at_a_time():
    pairs = [socket.socketpair() for _ in range(4 * DIRECT_MAX)]

    async def read(ours):
        async with trio.SocketStream(trio.socket.from_stdlib_socket(ours)) as stream:
            assert await receive_in_turn(stream, 9) == b"early"
            assert await receive_in_turn(stream, 9) == b""

    async with trio.open_nursery() as nursery:
        for ours, theirs in pairs:
            theirs.send(b"early")
            nursery.start_soon(read, ours)
        await trio.testing.wait_all_tasks_blocked(0.01)
        passes = Passes()
        for _, theirs in pairs:
            theirs.close()
    assert max(passes.steps.values()) < 2 * DIRECT_MAX and max(passes.exits.values()) <= PACED_MAX


async def test_closed_sessions_are_freed_without_the_garbage_collector(tmp_path, monkeypatch):
    """A leader never runs a full collection."""

    def sessions():
        kinds = (type(one) for one in gc.get_objects())
        names = [
            "Session",
            "DirectConnection",
            "Outbox",
            "ServerProtocol",
            "Sender",
            "MarketData",
            "OrderEntry",
            "Queries",
            "Portfolio",
        ]
        return Counter(kind for kind in kinds if kind.__name__ in names)

    monkeypatch.setattr("tests.api.exchange.FIX", True)
    async with exchange(tmp_path) as cluster, AsyncExitStack() as stack:
        node = await cluster.leader()
        await node.raise_rules()
        bob, _ = await node.add_trader("bob")
        gc.collect()
        gc.disable()
        stack.callback(gc.enable)
        before = sessions()
        for number in range(3):
            async with Trader.connect(node, bob) as trader, Client.trader(node, "bob") as diff:
                await trader.ask(type="subscribe", channels=["orderbook"], instruments=[COPPER])
                await diff.send("subscribe_quote", ins_list=COPPER)
            peer = await Peer.trader(node, f"user{number}")
            await peer.send("V", *request("m"))
            await peer.expect("W")
            await peer.stream.aclose()
        for _ in range(20):
            await trio.sleep(0.1)
            # A shared task may still have the last session in a variable.
            if not (left := {kind: count for kind, count in (sessions() - before).items() if count > 2}):
                break
        assert not left


async def test_timers_repeat_until_they_are_cancelled_or_fail(autojump_clock):
    calls = []
    slow = Timer(5, lambda: calls.append(round(trio.current_time())) or 5, list)
    await trio.sleep(1)
    Timer(1, lambda: 1 / 0, lambda: calls.append("broken"))
    await trio.sleep(10)
    slow.cancel()
    await trio.sleep(10)
    assert calls == ["broken", 5, 10]


async def test_the_open_file_limit_lowers_the_connection_limit_and_doctor_says_so(node, monkeypatch):
    shipped = load_config(default.path(), {})
    assert min(shipped.api.connections_max, shipped.api.address_connections_max) > 10_000
    monkeypatch.setattr(resource, "getrlimit", lambda _: (16_384, 16_384))
    assert not open_files.limit_warning(shipped)
    monkeypatch.setattr(resource, "getrlimit", lambda _: (1_024, 1_024))
    assert "allows 768 connections" in open_files.limit_warning(shipped)
    assert services_for(node.context).connections.limit == 768
    with socket.socket() as probe:
        lowest = probe.fileno()
    monkeypatch.setattr(resource, "getrlimit", lambda _: (lowest, lowest))
    async with client(node) as http:
        with pytest.raises(httpx.TransportError):
            await http.get("/api/time")


async def test_excess_password_logins_can_be_retried(node, monkeypatch):
    await node.add_trader("alice")
    with monkeypatch.context() as full:
        full.setattr(passwords, "WAITING_MAX", 0)
        async with client(node) as http, Client.connect(node, "/td") as diff:
            refused = await http.post("/api/auth/login", json={"username": "alice", "password": PASSWORD})
            assert (refused.status_code, refused.json()["error"]["retry"]) == (503, "after_ms")
            await diff.log_in("alice")
            assert await diff.closed() == 1013
    async with Client.trader(node, "alice", "/td"):
        pass


@pytest.mark.parametrize("path", ["/ws", "/ws/public", "/ws/diff"])
async def test_a_former_leader_closes_its_sockets_a_few_at_a_time_and_answers_nothing_more(tmp_path, path, monkeypatch):
    async with exchange(tmp_path, public_market_data=True) as cluster:
        node = await cluster.leader()
        streams = await open_sockets(node, path, 3 * PACED_MAX)
        await trio.testing.wait_all_tasks_blocked()
        passes, closed, close = Passes(), Counter(), DirectConnection.close
        monkeypatch.setattr(DirectConnection, "close", lambda *given: closed.update([passes.number]) or close(*given))
        node.hub.leadership_lost()
        os.write(streams[-1].socket.fileno(), b'\x81\x8f\0\0\0\0{"type":"ping"}')
        for stream in streams:
            async with stream:
                received = b"".join([data async for data in stream])
            assert (
                received.endswith(b"NO_QUORUM" if path == "/ws/public" else b"NOT_LEADER") and b"pong" not in received
            )
            assert received.count(b"leader_change") == (path == "/ws")
        assert max(closed.values()) <= PACED_MAX + 1


async def test_a_former_leader_ends_its_fix_sessions_a_few_at_a_time_and_takes_no_order(tmp_path, monkeypatch):
    monkeypatch.setattr("tests.api.exchange.FIX", True)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        peers = [await Peer.trader(node, f"user{number}") for number in range(2 * PACED_MAX)]
        passes, ended, abort = Passes(), Counter(), Session.abort
        monkeypatch.setattr(Session, "abort", lambda *given: ended.update([passes.number]) or abort(*given))
        node.hub.leadership_lost()
        os.write(peers[-1].stream.socket.fileno(), peers[-1].message("D", *peers[-1].order_fields("late")))
        assert [await peer.read() for peer in peers] == [None] * len(peers)
        assert max(ended.values()) <= PACED_MAX
        assert not node.machine.orders


async def test_the_first_users_of_a_rush_log_in_before_most_have_begun(node):
    count = 400
    head = (
        b"GET /ws HTTP/1.1\r\nHost: n1\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        b"Sec-WebSocket-Key: MDEyMzQ1Njc4OWFiY2RlZg==\r\nSec-WebSocket-Version: 13\r\n\r\n"
    )
    alice, _ = await node.add_trader("alice")
    auth = masked(json.dumps({"type": "auth", "token": node.token(alice)}).encode())
    steps = []

    async def log_in(stream):
        await stream.send_all(head)
        assert b" 101 " in await stream.receive_some()
        steps.append("opened")
        await stream.send_all(auth)
        assert b"auth_response" in await stream.receive_some()
        steps.append("answered")

    async with AsyncExitStack() as stack:
        streams = [await trio.open_tcp_stream("127.0.0.1", node.port) for _ in range(count)]
        async with trio.open_nursery() as nursery:
            for stream in streams:
                stack.push_async_callback(stream.aclose)
                nursery.start_soon(log_in, stream)
    assert steps.index("answered") < 0.75 * count
