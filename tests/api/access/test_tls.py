"""TLS on the API port: both REST servers, `/ws`, the Python client, and clients that do not use TLS."""

from __future__ import annotations

import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import closing
from decimal import Decimal
from pathlib import Path

import httpx
import msgspec
import pytest
import trio
from websockets.trio.client import connect

from api.access import tls
from api.access.identity import node_tokens
from api.rest import docs
from consensus.ports import Member
from node.history.repair import HistoryRepairer
from node.host.config.loader import ClusterConfig, load_config
from node.host.security import api_tls, certificates, client_tls
from qaexchange import NewOrder, SyncClient, TrioClient
from qaexchange.attempts import tls_problem
from tests.api.access.identity.test_passwords import Hashes, add_users, login_of, wait_for_queue
from tests.api.exchange import COPPER, KEYS, Exchange, Node, exchange, order
from tests.api.sockets import Trader
from tests.node.history.test_repair import NOBODY, opened, rows_of

CLUSTER = """
cluster.id = "test"
tls.clients = "tls"
[[nodes]]
name = "n1"
raft = "127.0.0.1:7101"
api = "127.0.0.1:8101"
"""


@pytest.fixture(scope="module")
def config(tmp_path_factory: pytest.TempPathFactory) -> ClusterConfig:
    """A cluster configuration with certificates from its own CA."""
    path = tmp_path_factory.mktemp("cluster") / "cluster.toml"
    path.write_text(CLUSTER)
    config = load_config(path, {})
    certificates.initialise(config)
    return config


def shown(config: ClusterConfig) -> ssl.SSLContext:
    found = api_tls.load(config, "n1")
    assert found is not None
    return found.context


@pytest.fixture
async def cluster(tmp_path: Path, config: ClusterConfig) -> AsyncIterator[Exchange]:
    async with exchange(tmp_path, tls=shown(config)) as cluster:
        yield cluster


@pytest.fixture
async def node(cluster: Exchange) -> Node:
    return await cluster.leader()


@pytest.fixture
def trust(config: ClusterConfig) -> ssl.SSLContext:
    return client_tls.trust(config)


async def dial(node: Node, trust: ssl.SSLContext) -> trio.SSLStream[trio.SocketStream]:
    stream = await trio.open_ssl_over_tcp_stream("127.0.0.1", node.port, ssl_context=trust)
    await stream.do_handshake()
    return stream


@pytest.mark.integration
@pytest.mark.parametrize("version", [ssl.TLSVersion.TLSv1_2, ssl.TLSVersion.TLSv1_3])
async def test_rest_sockets_and_the_client_share_one_port(
    node: Node, trust: ssl.SSLContext, version: ssl.TLSVersion
) -> None:
    trust.minimum_version = trust.maximum_version = version
    assert node.url.startswith("https://")
    alice, account = await node.add_trader("alice")
    async with httpx.AsyncClient(base_url=node.url, headers=node.headers(alice), verify=trust, trust_env=False) as http:
        for path in ("/api/auth/me", "/openapi.json"):  # one for the fast path, one for Hypercorn
            reply = await http.get(path)
            assert reply.status_code == 200
            assert reply.headers["Strict-Transport-Security"] == "max-age=2592000"
        assert (await http.post("/api/order/submit", json=order(account))).json()["success"]
        large = await http.post("/api/order/submit", content=b"x" * 2_000_000)
        assert large.status_code == 413  # sent before the body has arrived
    async with connect(node.ws_url, ssl=trust, proxy=None, compression=None) as raw:
        trader = Trader(raw)
        await trader.send({"type": "auth", "token": node.token(alice)})
        assert (await trader.next("auth_response"))["leader"] == {"id": "n1", "url": node.url}
        assert (await trader.ask(type="submit_order", **order(account)))["success"]
    async with TrioClient([node.url], ssl_context=trust) as client:
        client.use_token(node.token(alice))
        async with client.open_socket() as ours:
            orders = [NewOrder(account, COPPER, "BUY", "OPEN", 1, Decimal(69_000)) for _ in range(100)]
            assert len(await ours.submit_many(orders)) == 100
    assert node.context.security.tls is not None

    def ask() -> str | None:
        with SyncClient([node.url], ssl_context=trust) as client:
            client.use_token(node.token(alice))
            return client.account(account).account_id

    assert await trio.to_thread.run_sync(ask) == account


async def test_a_client_that_does_not_trust_the_node_says_why(node: Node) -> None:
    """httpx on trio does not report the reason by itself."""
    async with httpx.AsyncClient(trust_env=False) as client:
        with pytest.raises(httpx.ConnectError) as caught:
            await client.get(f"{node.url}/livez")
    assert "CERTIFICATE_VERIFY_FAILED" in tls_problem(caught.value)


@pytest.mark.parametrize("request_", [b"GET /ws HTTP/1.1\r\n\r\n", b"DELETE /api/x HTTP/1.1\r\n\r\n", b"\x00\x01"])
async def test_plain_http_gets_an_error_and_is_closed(node: Node, request_: bytes) -> None:
    async with await trio.open_tcp_stream("127.0.0.1", node.port) as stream:
        await stream.send_all(request_)
        answer = b""
        with trio.fail_after(100):
            while data := await stream.receive_some():
                answer += data
    head, _, body = answer.partition(b"\r\n\r\n")
    assert head.startswith(b"HTTP/1.1 400 Bad Request\r\n")
    assert "this port requires TLS: use https://" in msgspec.json.decode(body)["error"]["message"]


async def test_unfinished_handshakes_do_not_lock_others_out(
    node: Node, trust: ssl.SSLContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    """They do not count as connections, and the oldest is evicted when there are too many."""
    monkeypatch.setattr(tls, "HANDSHAKES_MAX", 5)
    monkeypatch.setattr(tls, "HANDSHAKE_TIMEOUT_S", 3_600.0)
    stalled = [await trio.open_tcp_stream("127.0.0.1", node.port) for _ in range(20)]
    for client in stalled[::2]:
        await client.send_all(b"\x16\x03\x01")  # the start of a handshake
    async with await dial(node, trust) as stream:
        await stream.send_all(b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n")
        assert (await stream.receive_some()).startswith(b"HTTP/1.1 200")
        with trio.fail_after(100):
            for client in stalled[:14]:
                try:
                    assert await client.receive_some() == b""
                except trio.BrokenResourceError:
                    pass  # closed with unread input, which causes a reset
    for client in stalled:
        await client.aclose()


async def test_an_unfinished_handshake_times_out(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(tls, "HANDSHAKE_TIMEOUT_S", 0.1)
    for start in (b"", b"\x16\x03\x01"):
        async with await trio.open_tcp_stream("127.0.0.1", node.port) as client:
            await client.send_all(start) if start else None
            with trio.fail_after(100):
                assert await client.receive_some() == b""


async def test_history_repair_trusts_only_certificates_from_the_ca(
    node: Node, trust: ssl.SSLContext, tmp_path: Path
) -> None:
    (tmp_path / "other").mkdir()
    with closing(opened(tmp_path / "other" / "history")) as ours:
        ours.lsm.skip(node.machine.index)
        others = [Member(node.name, "127.0.0.1", 1, node.url)]
        token = node_tokens.issue(KEYS, cluster="test", node="n1", now_s=node.clock.wall_ns() / 1e9)

        for vouched, whom in ((False, NOBODY), (True, trust)):
            await HistoryRepairer(ours, lambda: others, lambda: token, whom).once()
            assert (rows_of(ours) == rows_of(node.applied.history), not ours.missing()) == (vouched, vouched)


async def test_a_new_certificate_applies_to_new_connections_only(
    node: Node, config: ClusterConfig, trust: ssl.SSLContext
) -> None:
    alice, account = await node.add_trader("alice")
    async with await dial(node, trust) as first, connect(node.ws_url, ssl=trust, proxy=None) as raw:
        trader = Trader(raw)
        await trader.send({"type": "auth", "token": node.token(alice)})
        await trader.next("auth_response")
        certificates.issue(config, "n1")
        assert node.context.security.tls is not None
        node.context.security.tls.context = shown(config)
        async with await dial(node, trust) as second:
            assert first.getpeercert()["serialNumber"] != second.getpeercert()["serialNumber"]
            for stream in (first, second):
                await stream.send_all(b"GET /livez HTTP/1.1\r\nHost: a\r\n\r\n")
                assert (await stream.receive_some()).startswith(b"HTTP/1.1 200")
        assert (await trader.ask(type="submit_order", **order(account)))["success"]


async def test_a_slow_consumer_receives_only_complete_tls_records(node: Node, trust: ssl.SSLContext) -> None:
    """A partly sent record must be finished even if the queue is dropped, or the close frame is unreadable."""
    alice, account = await node.add_trader("alice", cash=10**9)
    raw = socket.socket()
    raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4_096)
    raw.setblocking(False)
    tcp = trio.SocketStream(trio.socket.from_stdlib_socket(raw))
    await tcp.socket.connect(("127.0.0.1", node.port))
    async with (
        trio.SSLStream(tcp, trust, server_hostname="127.0.0.1") as slow,
        connect(node.ws_url, ssl=trust, proxy=None, compression=None) as other,
    ):
        await slow.send_all(
            b"GET /ws HTTP/1.1\r\nHost: x\r\nUpgrade: websocket\r\nConnection: Upgrade\r\nSec-WebSocket-Version: 13\r\n"
            b"Authorization: Bearer %b\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
            % node.token(alice).encode()
        )
        trader = Trader(other)
        await trader.send({"type": "auth", "token": node.token(alice)})
        await trader.next("auth_response")
        while len(node.hub.sockets) < 2:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.005)
        batch = [{"type": "submit_order", **order(account)} for _ in range(200)]
        with trio.fail_after(100):
            while len(node.hub.sockets) == 2 and not any(one._connection.outbox.overflowed for one in node.hub.sockets):
                await trader.send(batch)
                assert (await trader.reply())[0]["success"]
            data = b""
            while part := await slow.receive_some(1_000_000):
                data = data[-100:] + part
        assert (4408).to_bytes(2, "big") + b"SLOW_CONSUMER" in data[-40:]


async def test_no_password_is_hashed_for_a_client_that_has_left(
    node: Node, trust: ssl.SSLContext, monkeypatch: pytest.MonkeyPatch
) -> None:
    names = await add_users(node, 3)
    hashes = Hashes(monkeypatch)
    hashes.gate.clear()
    left = [await dial(node, trust) for _ in names]
    for stream, name in zip(left, names, strict=True):
        await stream.send_all(login_of(name))
    await wait_for_queue(node, len(names))
    for stream in left:
        await trio.aclose_forcefully(stream)
    await wait_for_queue(node, 1)
    hashes.gate.set()
    await wait_for_queue(node, 0)
    assert hashes.begun == 1


async def test_a_response_larger_than_the_kernels_buffer_arrives_whole(node, trust, monkeypatch):
    def send_through_a_small_buffer(stream, data):
        stream.socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 100_000)
        return tls.send_at_once(stream, data)

    monkeypatch.setattr("api.server.http_servers.sending.SEND_PIECE_BYTES", 32_768)  # less than the first write sends
    monkeypatch.setattr("api.server.http_servers.fast_path.send_at_once", send_through_a_small_buffer)
    async with httpx.AsyncClient(base_url=node.url, verify=trust, trust_env=False, timeout=60) as http:
        reply = await http.get("/docs/swagger-ui-bundle.js", headers={"Accept-Encoding": "identity"})
    assert len(reply.content) > 1_000_000
    assert reply.content == docs._swagger_file("swagger-ui-bundle.js")
