"""Connection limits, and the workarounds for Hypercorn 0.18.0 on trio.

The tests use raw sockets, because a well-behaved client hides these faults.
"""

from __future__ import annotations

import socket
import struct
import sys
from contextlib import AsyncExitStack, suppress
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
from websockets.exceptions import ConnectionClosed
from websockets.trio.client import connect

from api.access.limits import connections as limits_connections
from api.server import app as server
from api.server.http_servers import app, fast_path, framing, hypercorn_server, opening, sending
from tests.api.exchange import Node, client, exchange
from tests.api.sockets import Trader

HEAD = b"HTTP/1.1\r\nHost: localhost\r\n"


@pytest.fixture(params=["plain", "hypercorn"])
def way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Run a test on the fast path, and again on Hypercorn and Quart by adding a TE header."""
    if request.param == "hypercorn":
        monkeypatch.setattr(sys.modules[__name__], "HEAD", HEAD + b"TE: trailers\r\n")


both_ways = pytest.mark.usefixtures("way")


async def opened(node: Node) -> trio.SocketStream:
    return await trio.open_tcp_stream("127.0.0.1", node.port)


async def answer(stream: trio.SocketStream) -> bytes:
    """Read one response, head and body."""
    data = b""
    with trio.fail_after(100):
        while b"\r\n\r\n" not in data:
            part = await stream.receive_some()
            if not part:
                return data
            data += part
        head, _, body = data.partition(b"\r\n\r\n")
        length = int(head.lower().split(b"content-length: ")[1].split(b"\r\n")[0])
        while len(body) < length:
            body += await stream.receive_some()
    return head + b"\r\n\r\n" + body


@pytest.mark.integration
@both_ways
@pytest.mark.parametrize("path", [b"/api/order/submit", b"/livez", b"/api/nowhere"])
async def test_an_early_rejection_does_not_wedge_the_connection(node: Node, path: bytes) -> None:
    """B1: after a response that completes before the body arrives, the next request must still be answered."""
    async with await opened(node) as stream:
        for _ in range(5):
            await stream.send_all(b"POST " + path + b" " + HEAD + b"Content-Length: 10\r\n\r\n")
            await trio.sleep(0.01)
            await stream.send_all(b"0123456789")
            first = await answer(stream)
            assert first.split(b" ")[1] in (b"401", b"404", b"405")
            await stream.send_all(b"GET /livez " + HEAD + b"\r\n")
            assert (await answer(stream)).startswith(b"HTTP/1.1 200")


@both_ways
async def test_a_rejection_sent_before_the_body_ends_is_delivered(node: Node) -> None:
    """A 413 follows from the head alone. Closing while the body is still arriving must not lose it."""
    for _ in range(5):
        async with await opened(node) as stream:
            await stream.send_all(b"POST /api/order/submit " + HEAD + b"Content-Length: 9000000\r\n\r\n")
            for _ in range(10):
                await stream.send_all(b"x" * 65_536)
            assert (await answer(stream)).startswith(b"HTTP/1.1 413")


@pytest.mark.integration
@both_ways
async def test_an_idle_connection_is_closed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """B2: Hypercorn's keep-alive timeout does not fire without the workaround."""
    monkeypatch.setattr(hypercorn_server, "KEEP_ALIVE_S", 0.2)
    monkeypatch.setattr(fast_path, "KEEP_ALIVE_S", 0.2)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        async with await opened(node) as stream:
            await stream.send_all(b"GET /livez " + HEAD + b"\r\n")
            assert (await answer(stream)).startswith(b"HTTP/1.1 200")
            with trio.fail_after(100):
                assert await stream.receive_some() == b""


@pytest.mark.integration
@pytest.mark.parametrize("reset", [False, True])
@pytest.mark.parametrize("waits", [False, True])
async def test_a_disconnected_client_frees_its_slot(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, waits: bool, reset: bool
) -> None:
    """This holds even if it disconnects during work that cannot be cancelled, such as password hashing."""
    begun = trio.Event()
    made: list[limits_connections.Connections] = []
    answered = app.handle_request

    async def late(*request: Any) -> Any:
        begun.set()
        if waits:
            with suppress(trio.Cancelled):
                await trio.sleep_forever()
        return await answered(*request)

    def connections(*bounds: int) -> limits_connections.Connections:
        made.append(limits_connections.Connections(*bounds))
        return made[0]

    monkeypatch.setattr(hypercorn_server, "KEEP_ALIVE_S", 10_000)
    monkeypatch.setattr(framing, "HALF_CLOSED_S", 0.05)
    monkeypatch.setattr(app, "handle_request", late)
    monkeypatch.setattr(server, "Connections", connections)
    async with exchange(tmp_path) as cluster:
        async with await opened(await cluster.leader()) as stream:
            await stream.send_all(b"GET /livez " + HEAD + b"TE: trailers\r\n\r\n")
            await begun.wait()
            if not waits:
                assert (await answer(stream)).startswith(b"HTTP/1.1 200")
            if reset:
                stream.socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        with trio.fail_after(100):
            await made[0].none()


async def test_a_silent_connection_is_closed(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(opening, "HEAD_TIMEOUT_S", 0.1)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        for start in (b"", b"G", b"GET /w", b"GET /ws HTTP/1.1\r\nHost:"):
            async with await opened(node) as stream:
                await stream.send_all(start) if start else None
                with trio.fail_after(100):
                    while await stream.receive_some():
                        pass


@pytest.mark.integration
@both_ways
async def test_a_client_that_does_not_read_does_not_delay_shutdown(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """B3: without the workaround, cancelling the server waits for the client."""
    monkeypatch.setattr(sending, "SEND_TIMEOUT_S", 0.3)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        raw = socket.socket()
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
        raw.connect(("127.0.0.1", node.port))
        raw.setblocking(False)
        request = b"GET /api/errors " + HEAD + b"\r\n"
        try:
            for _ in range(5_000):
                raw.send(request)
        except BlockingIOError:
            pass
        await trio.sleep(0.1)
        with trio.fail_after(100):
            await cluster.stop(node.name)
        raw.close()


@pytest.mark.integration
@both_ways
async def test_a_stuck_rest_client_is_dropped(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sending, "SEND_TIMEOUT_S", 0.2)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        raw = socket.socket()
        raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
        raw.connect(("127.0.0.1", node.port))
        raw.setblocking(False)
        request = b"GET /api/errors " + HEAD + b"\r\n"
        with trio.fail_after(100):
            while True:  # until the node closes the connection
                try:
                    raw.send(request)
                except BlockingIOError:
                    await trio.sleep(0.01)
                except BrokenPipeError, ConnectionResetError:
                    break
        raw.close()
        async with client(node) as http:
            assert (await http.get("/livez")).status_code == 200


@pytest.mark.integration
@both_ways
async def test_excess_connections_are_rejected_until_a_slot_is_free(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits_connections, "HOLDERS_AT_LEAST", 1)
    async with exchange(tmp_path, connections_max=3) as cluster:
        node = await cluster.leader()
        streams = [await opened(node) for _ in range(3)]
        for stream in streams:
            await stream.send_all(b"GET /livez " + HEAD + b"\r\n")
            assert (await answer(stream)).startswith(b"HTTP/1.1 200")
        async with await opened(node) as stream:
            await stream.send_all(b"GET /livez " + HEAD + b"\r\n")
            data = await answer(stream)
            assert data.startswith(b"HTTP/1.1 503") and b"SERVICE_UNAVAILABLE" in data
        for stream in streams:
            await stream.aclose()
        with trio.fail_after(100):
            async with client(node) as http:
                while (await http.get("/livez")).status_code != 200:  # noqa: ASYNC110 (no event tells it)
                    await trio.sleep(0.5)


@both_ways
async def test_unknown_clients_are_evicted_before_known_ones(tmp_path: Path) -> None:
    async with exchange(tmp_path, connections_max=4) as cluster:
        node = await cluster.leader()
        alice, _ = await node.add_trader("alice")
        async with Trader.connect(node, alice) as trader, await opened(node) as asked:
            await asked.send_all(b"GET /livez " + HEAD + b"\r\n")
            assert (await answer(asked)).startswith(b"HTTP/1.1 200")
            silent = [await opened(node) for _ in range(6)]
            with trio.fail_after(100):
                for stream in silent[:4]:
                    assert not await stream.receive_some()
            for stream in (asked, silent[5]):
                await stream.send_all(b"GET /livez " + HEAD + b"\r\n")
                assert (await answer(stream)).startswith(b"HTTP/1.1 200")
            assert (await trader.ask(type="ping"))["type"] == "pong"
            for stream in silent:
                await stream.aclose()


@pytest.mark.integration
@pytest.mark.usefixtures("server")
async def test_a_user_with_many_connections_is_evicted_for_one_with_none(tmp_path: Path) -> None:
    async with exchange(tmp_path, connections_max=6) as cluster, AsyncExitStack() as stack:
        node = await cluster.leader()
        users = [(await node.add_trader(name))[0] for name in ("greedy", "modest", "newcomer")]
        many = [await stack.enter_async_context(Trader.connect(node, users[0])) for _ in range(5)]
        few = [await stack.enter_async_context(Trader.connect(node, user)) for user in users[1:]]
        await ended(many[4])
        back = await stack.enter_async_context(Trader.connect(node, users[0]))  # without evicting other users
        await ended(many[3])
        for trader in (*few, *many[:3], back):
            assert (await trader.ask(type="ping"))["type"] == "pong"


async def ended(trader: Trader) -> None:
    with trio.fail_after(100), pytest.raises(ConnectionClosed):
        while True:
            await trader.connection.recv()


@pytest.mark.usefixtures("server")
async def test_an_empty_frame_does_not_close_the_socket(node: Node) -> None:
    """B5: an empty binary frame must not be passed on as None."""
    alice, _ = await node.add_trader("alice")
    for packed, empty in ((False, ""), (True, b"")):
        async with Trader.connect(node, alice, packed=packed) as trader:
            await trader.connection.send(empty)
            await trader.send({"type": "ping", "id": "still here"})
            with trio.fail_after(100):
                while "still here" not in str(await trader.connection.recv()):
                    pass


@pytest.mark.integration
async def test_a_connection_serves_more_than_a_thousand_requests(node: Node) -> None:
    """B7: Hypercorn closes after a thousand by default."""
    async with await opened(node) as stream:
        for _ in range(1_005):
            await stream.send_all(b"GET /livez " + HEAD + b"\r\n")
            assert (await answer(stream)).startswith(b"HTTP/1.1 200")


@pytest.mark.integration
async def test_a_slowly_sent_head_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(hypercorn_server, "KEEP_ALIVE_S", 0.4)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        async with await opened(node) as stream:
            await stream.send_all(b"GET /livez " + HEAD)
            with trio.fail_after(100), pytest.raises(trio.BrokenResourceError):
                while True:
                    await stream.send_all(b"X: y\r\n")
                    await trio.sleep(0.05)


@pytest.mark.integration
async def test_a_late_body_gets_408(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(app, "BODY_TIMEOUT_S", 0.3)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        for path in (b"/api/auth/login", b"/api/nowhere"):
            async with await opened(node) as stream:
                await stream.send_all(b"POST " + path + b" " + HEAD + b"Content-Length: 100\r\n\r\n{")
                late = await answer(stream)
                assert late.startswith(b"HTTP/1.1 408") and b"\r\nconnection: close\r\n" in late.lower()
                assert b'"outcome":"unknown","retry":"after_ms","details":{"retry_after_ms":100}' in late


@pytest.mark.integration
async def test_a_slow_upload_does_not_delay_other_clients(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server, "ADDRESS_UPLOADS_MAX", 2)
    monkeypatch.setattr(server, "REQUESTS_IN_FLIGHT_MAX", 1)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        start = b"POST /api/auth/login " + HEAD + b"Content-Length: 100\r\n\r\n{"
        slow = [await opened(node) for _ in range(2)]
        for stream in slow:
            await stream.send_all(start)
        await trio.sleep(
            2 * fast_path.PARTIAL_REQUEST_S
        )  # the fast path holds them first, and no other request may overtake them
        async with await opened(node) as stream, client(node) as http:
            with trio.fail_after(100):
                while b"HTTP/1.1 503" not in (refused := await _post(node, start)):  # noqa: ASYNC110 (no event tells it)
                    await trio.sleep(0.01)
            assert b"OVERLOADED" in refused and b"retry-after: 1" in refused.lower()
            assert (await http.get("/livez")).status_code == 200
        for stream in slow:
            await stream.aclose()


async def _post(node: Node, start: bytes) -> bytes:
    async with await opened(node) as stream:
        await stream.send_all(start)
        with trio.move_on_after(2):
            return await answer(stream)
    return b""


async def test_one_address_cannot_take_every_connection(tmp_path: Path) -> None:
    async with exchange(tmp_path, connections_max=10, address_connections_max=2) as cluster:
        node = await cluster.leader()
        streams = [await opened(node) for _ in range(2)]
        async with await opened(node) as stream:
            await stream.send_all(b"GET /livez " + HEAD + b"\r\n")
            data = await answer(stream)
            assert data.startswith(b"HTTP/1.1 503") and b"this address has reached the limit of 2 connections" in data
        for stream in streams:
            await stream.aclose()


async def test_an_oversized_head_gets_431(node: Node) -> None:
    async with await opened(node) as stream:
        await stream.send_all(b"GET /livez " + HEAD + b"".join(b"X%d: %s\r\n" % (n, b"y" * 90) for n in range(300)))
        assert (await answer(stream)).startswith(b"HTTP/1.1 431")


@pytest.mark.integration
@pytest.mark.parametrize(("path", "status"), [(b"/ws/market", b"404"), (b"/nothing", b"404"), (b"/api/time", b"200")])
async def test_a_websocket_handshake_on_another_path_is_an_ordinary_request(
    node: Node, path: bytes, status: bytes
) -> None:
    upgrade = b"Connection: Upgrade\r\nUpgrade: WebSocket\r\nSec-WebSocket-Version: 13\r\n"
    upgrade += b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n"
    async with await opened(node) as stream:
        await stream.send_all(b"GET " + path + b" " + HEAD + upgrade + b"\r\n")
        assert (await answer(stream)).split()[1] == status


async def test_rest_and_sockets_share_a_port_and_a_head_may_come_in_pieces(node: Node) -> None:
    async with client(node) as http, connect(node.ws_url, proxy=None):
        assert (await http.get("/livez")).status_code == 200
    head = (
        b"GET /ws HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        b"Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\nSec-WebSocket-Version: 13\r\n"
        b"Sec-WebSocket-Extensions: permessage-deflate\r\n\r\n"
    )
    async with await opened(node) as stream:
        for start in range(0, len(head), 7):
            await stream.send_all(head[start : start + 7])
            await trio.sleep(0.0005)
        reply = await stream.receive_some()
        assert reply.startswith(b"HTTP/1.1 101")
        assert b"deflate" not in reply  # B4
    async with await opened(node) as stream:
        for piece in (b"GE", b"T /li", b"vez " + HEAD, b"\r\n"):
            await stream.send_all(piece)
            await trio.sleep(0.001)
        assert (await answer(stream)).startswith(b"HTTP/1.1 200")


@pytest.mark.parametrize("head", [b"GET /ws " + HEAD + b"X: " + b"x" * 20_000, b"GET /ws nonsense\r\n\r\n"])
async def test_a_malformed_handshake_closes_only_its_connection(node: Node, head: bytes) -> None:
    async with await opened(node) as stream:
        await stream.send_all(head)
        with trio.fail_after(100):
            try:
                while await stream.receive_some():
                    pass
            except trio.BrokenResourceError:
                pass
    async with client(node) as http:
        assert (await http.get("/livez")).status_code == 200


@pytest.mark.usefixtures("server")
async def test_shutdown_sends_close_frames(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.add_trader("alice")
        async with Trader.connect(node, "U00000001") as trader, trio.open_nursery() as nursery:
            nursery.start_soon(cluster.stop, node.name)
            assert await trader.closed() == 1001


async def test_a_port_in_use_raises_os_error(node: Node) -> None:
    with pytest.raises(OSError, match="use"):
        await trio.lowlevel.checkpoint()
        await partial(server.serve_api, node.context, host="127.0.0.1", port=node.port)()
