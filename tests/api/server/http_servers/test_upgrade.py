"""A WebSocket handshake is an ordinary request, so it may follow other requests on the same connection."""

from __future__ import annotations

import json
from pathlib import Path

import pytest
import trio
from websockets.trio.client import connect

from api.server.workers import pool
from node.host.config.loader import load_config
from node.host.security import api_tls, certificates, client_tls
from tests.api.access.test_tls import CLUSTER, dial
from tests.api.exchange import Node, exchange, order
from tests.api.server.http_servers.test_server import answer, opened

FAST = b"GET /livez HTTP/1.1\r\nHost: n\r\n\r\n"
HYPERCORN = b"GET /livez HTTP/1.1\r\nHost: n\r\nTE: trailers\r\n\r\n"
HANDSHAKE = (
    b"GET /ws HTTP/1.1\r\nHost: n\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
    b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n\r\n"
)


@pytest.mark.integration
@pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
@pytest.mark.parametrize("settings", [{}, {"workers": 1}, {"fast_path": False}], ids=["node", "worker", "quart"])
async def test_a_websocket_opens_on_a_connection_that_has_carried_requests(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, settings: dict, tls: bool
) -> None:
    monkeypatch.setattr(pool, "WAIT_S", 100)
    if tls:
        (tmp_path / "cluster.toml").write_text(CLUSTER)
        config = load_config(tmp_path / "cluster.toml", {})
        certificates.initialise(config)
        certificate = api_tls.load(config, "n1")
        settings = settings | {"tls": certificate.context, "shown": certificate.files}
    async with exchange(tmp_path, **settings) as cluster:
        node = await cluster.leader()
        alice, account = await node.add_trader("alice")

        async def reusing(path: str, requests: list[bytes]) -> connect:
            stream = await (dial(node, client_tls.trust(config)) if tls else opened(node))
            for request in requests:
                await stream.send_all(request)
                assert (await answer(stream)).startswith(b"HTTP/1.1 200")
            return connect(f"ws://n{path}", stream=stream, additional_headers=node.headers(alice))

        for requests in ([FAST], [HYPERCORN], [FAST, HYPERCORN, FAST]):
            with trio.fail_after(100):
                async with await reusing("/ws", requests) as socket:
                    assert json.loads(await socket.recv())["user_id"] == alice
                    await socket.send(json.dumps({"type": "submit_order", **order(account)}))
                    while (reply := json.loads(await socket.recv()))["type"] != "order_response":
                        pass
                    assert reply["success"]
                async with await reusing("/ws/diff/td", requests) as socket:
                    assert json.loads(await socket.recv())["aid"] == "rtn_brokers"


@pytest.mark.integration
@pytest.mark.parametrize("before", [FAST, HYPERCORN], ids=["fast", "hypercorn"])
@pytest.mark.parametrize("cut", [5, 30, len(HANDSHAKE)])
async def test_a_handshake_may_be_pipelined_and_arrive_in_pieces(node: Node, before: bytes, cut: int) -> None:
    async with await opened(node) as stream:
        await stream.send_all(before + HANDSHAKE[:cut])
        with trio.fail_after(100):
            received = await stream.receive_some()
            await stream.send_all(HANDSHAKE[cut:])
            while received.count(b"HTTP/1.1 ") < 2:
                received += await stream.receive_some()
    assert [part[:3] for part in received.split(b"HTTP/1.1 ")[1:]] == [b"200", b"101"]


async def test_an_upgrade_of_another_path_is_ignored_on_a_used_connection(node: Node) -> None:
    async with await opened(node) as stream:
        for request in (HYPERCORN, HANDSHAKE.replace(b"/ws", b"/livez")):
            await stream.send_all(request)
            assert (await answer(stream)).startswith(b"HTTP/1.1 200")


@pytest.mark.usefixtures("server")
async def test_an_unknown_version_is_refused_with_the_supported_one(node: Node) -> None:
    async with await opened(node) as stream:
        await stream.send_all(HANDSHAKE.replace(b"Version: 13", b"Version: 8"))
        refusal = (await answer(stream)).lower()
    assert refusal.startswith(b"http/1.1 400")
    assert b"\r\nsec-websocket-version: 13\r\n" in refusal
