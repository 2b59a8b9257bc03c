"""API workers serve `/ws` exactly as the node does."""

from __future__ import annotations

import os
import signal
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trio
from websockets.exceptions import ConnectionClosed
from websockets.trio.client import connect

from api.context.parts import Monitoring
from api.server.workers import pool as workers_pool
from api.socket_backend.local import LocalBackend
from api.socket_backend.queries import Admit
from consensus.flow_control.overload import WINDOW_MIN
from node.exchange.commands import AdvanceClock, RevokeTokens
from node.host.config.loader import load_config
from node.host.security import api_tls, certificates, client_tls
from node.server.observability.tracing import Span
from qaexchange import TrioClient
from tests.api.access.test_tls import CLUSTER
from tests.api.client.websocket.test_socket import socket as client_socket
from tests.api.diff.market import newest_exchange
from tests.api.exchange import LenientAdmission, Node, exchange, order
from tests.api.socket_backend.test_backend import BANKS, trade
from tests.api.sockets import Trader
from tests.monitoring.test_tracing import PARENT, TRACE_ID, tracer

pytestmark = pytest.mark.integration


@pytest.fixture(autouse=True)
def _patience(monkeypatch: pytest.MonkeyPatch) -> None:
    """Wait longer for workers, or a busy node would serve the sockets itself."""
    monkeypatch.setattr(workers_pool, "WAIT_S", 100)
    monkeypatch.setattr(workers_pool, "START_S", 100)


def worker_pids() -> set[int]:
    """Return the process ids of the workers. This process is the node."""
    found = set()
    for children in Path("/proc/self/task").glob("*/children"):
        for pid in map(int, children.read_text().split()):
            if b"node.server.api_worker" in Path(f"/proc/{pid}/cmdline").read_bytes():
                found.add(pid)
    return found


def connected_to(pid: int, node: Node) -> int:
    """Return the number of connections to the node's port that a process holds."""
    inodes = set()
    for line in Path(f"/proc/{pid}/net/tcp").read_text().splitlines()[1:]:
        fields = line.split()
        if int(fields[1].rpartition(":")[2], 16) == node.port and fields[3] == "01":
            inodes.add(f"socket:[{fields[9]}]")
    held = {str(link.readlink()) for link in Path(f"/proc/{pid}/fd").iterdir() if link.is_symlink()}
    return len(inodes & held)


async def test_a_worker_serves_every_socket_feature(tmp_path: Path) -> None:
    async with newest_exchange(tmp_path, banks=BANKS, workers=1) as cluster:
        with trio.fail_after(100):
            node = await cluster.leader()
            await trade(node, node)


async def test_sockets_are_spread_over_workers_and_survive_the_death_of_another(tmp_path: Path) -> None:
    """Limits apply across all workers, and a worker's death disconnects only its own clients."""
    async with exchange(tmp_path, workers=2, user_sockets_max=3, orders_per_second=1) as cluster:
        node = await cluster.leader()
        alice, ours = await node.add_trader("alice")
        with trio.fail_after(100):
            async with (
                Trader.connect(node, alice, session="a", cancel_on_disconnect_ms=200) as first,
                Trader.connect(node, alice, session="b") as second,
                client_socket(node, alice) as patient,
            ):
                shares = {connected_to(pid, node): pid for pid in worker_pids()}
                assert (set(shares), connected_to(os.getpid(), node)) == ({1, 2}, 0)
                assert node.hub.socket_count() == 3
                with pytest.raises(AssertionError, match="has reached the limit of 3 sockets"):
                    async with Trader.connect(node, alice):
                        pass
                for trader in (first, second):
                    assert (await trader.ask(type="submit_order", **order(ours)))["success"]
                await trio.sleep(0.3)  # let the workers exchange their usage
                for trader in (first, second):
                    refused = await trader.ask(type="submit_order", **order(ours))
                    assert refused["error"]["name"] == "TOO_MANY_REQUESTS"
                os.kill(shares[2], signal.SIGKILL)
                with pytest.raises(ConnectionClosed):
                    await first.next("nothing")
                while not patient.reconnects:  # noqa: ASYNC110 (nothing tells it)
                    await trio.sleep(0.01)
                while (await second.ask(type="query_orders", account_id=ours, alive=True))["data"]["total"]:
                    await trio.sleep(0.05)
                    await node.apply(AdvanceClock())
                while len(worker_pids()) < 2:  # noqa: ASYNC110 (nothing tells it)
                    await trio.sleep(0.05)
                await node.apply(RevokeTokens(alice))
                assert await second.closed() == 4403


async def test_a_worker_passes_on_the_reply_to_each_order(tmp_path: Path) -> None:
    async with exchange(tmp_path, workers=1) as cluster:
        node = await cluster.leader()
        alice, ours = await node.add_trader("alice")
        _, theirs = await node.add_trader("bob")
        with trio.fail_after(100):
            async with Trader.connect(node, alice) as trader:
                for number in (1, 2, 3):
                    orders = [
                        order(ours, price=69_990.0),
                        order(theirs),
                        order(ours, client_order_id=f"sell {number}", direction="SELL", price=70_100, volume=2),
                        order(ours, client_order_id=f"sell {number}", direction="SELL", price=70_100, volume=2),
                        order(ours, client_order_id="used", volume=number),
                    ]
                    await trader.send([{"type": "submit_order", "id": at, **one} for at, one in enumerate(orders)])
                    replies = await trader.reply()
                    assert [reply["id"] for reply in replies] == [*range(5)]
                    assert [(reply["error"] or {"name": ""})["name"] for reply in replies] == [
                        "", "ACCOUNT_NOT_FOUND", "", "", "REQUEST_ID_REUSED" if number > 1 else "",
                    ]  # fmt: skip
                    assert replies[3]["data"]["repeated"] and replies[2]["receipt"] == replies[3]["receipt"]
                    only = await trader.ask(type="submit_order", **order(ours, price=69_000))
                    assert only["data"]["status"] == "Accepted" and only["receipt"]["log_index"] == node.machine.index
                    assert only["receipt"]["state_hash"] == node.machine.digest().hex()
                    large = await trader.ask(type="submit_order", **order(ours, volume=10**9))
                    assert large["error"]["name"] == "VOLUME_OUTSIDE_LIMITS"
                await node.has_free(0)
                assert (await trader.ask(type="submit_order", **order(ours)))["error"]["name"] == "DISK_FULL"


async def test_one_tls_port_serves_sockets_and_rest(tmp_path: Path) -> None:
    """A worker does every TLS handshake, and relays other requests to the node."""
    path = tmp_path / "cluster.toml"
    path.write_text(CLUSTER)
    config = load_config(path, {})
    certificates.initialise(config)
    trust = client_tls.trust(config)
    certificate = api_tls.load(config, "n1")
    assert certificate is not None
    async with exchange(tmp_path, workers=1, tls=certificate.context, shown=certificate.files) as cluster:
        node = await cluster.leader()
        alice, ours = await node.add_trader("alice")
        with trio.fail_after(100):
            async with connect(node.ws_url, ssl=trust, proxy=None, additional_headers=node.headers(alice)) as socket:
                assert (await socket.recv())[:24] == '{"type":"auth_response",'
                assert connected_to(os.getpid(), node) == 0
                async with TrioClient([node.url], ssl_context=trust) as client:
                    client.use_token(node.token(alice))
                    assert (await client.account(ours)).account_id == ours
                    assert connected_to(os.getpid(), node) == 0
                await socket.send('{"type":"query_account","account_id":"' + ours + '"}')
                assert '"success":true' in await socket.recv()
            plain = await trio.open_tcp_stream("127.0.0.1", node.port)
            await plain.send_all(b"GET / HTTP/1.1\r\n\r\n")
            assert b"this port requires TLS" in await plain.receive_some()


async def test_the_node_traces_orders_from_workers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    spans: list[Span] = []
    monkeypatch.setattr("tests.api.exchange.Monitoring", partial(Monitoring, tracer=tracer(spans, [])))
    async with exchange(tmp_path, workers=1) as cluster:
        node = await cluster.leader()
        alice, ours = await node.add_trader("alice")
        with trio.fail_after(100):
            async with Trader.connect(node, alice) as trader:
                assert trader.welcome["traces"]
                placed = await trader.ask(type="submit_order", traceparent=PARENT, **order(ours))
                assert (await trader.ask(type="submit_order", **order(ours)))["success"]
    (request,) = [span for span in spans if span.name == "submit_order"]
    assert (request.trace_id, request.attributes["qaexchange.log_index"]) == (TRACE_ID, placed["receipt"]["log_index"])


async def test_a_worker_sheds_orders_when_replies_are_slow_and_the_node_counts_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The orders are delayed where the node cannot measure it, as they would be in the link."""
    monkeypatch.setattr(LenientAdmission, "usual_s", 0.0)
    async with exchange(tmp_path, workers=1) as cluster:
        node = await cluster.leader()
        alice, ours = await node.add_trader("alice")
        submit = {"type": "submit_order", **order(ours)}

        async def reply_unless_taken() -> Any:
            """Single orders are still admitted for a while after the first rejections, and get no reply here."""
            before = len(held)
            async with Trader.connect(node, alice) as trader:
                await trader.send(submit)
                while len(held) == before:
                    with trio.move_on_after(0.01):
                        return await trader.reply()
            return None

        with trio.fail_after(100):
            async with Trader.connect(node, alice) as slow:
                with node.holding() as held:
                    await slow.send([submit | {"id": number} for number in range(3 * WINDOW_MIN)])
                    while not held:  # noqa: ASYNC110 (no event tells it)
                        await trio.sleep(0.01)
                    while (reply := await reply_unless_taken()) is None:  # noqa: ASYNC110 (no event tells it)
                        await trio.sleep(0.05)
                    error = reply["error"]
                    assert (error["name"], error["outcome"]) == ("OVERLOADED", "unchecked")
                    assert error["details"]["retry_after_ms"] > 0
                    while not node.replica.status().crowded_out:  # noqa: ASYNC110 (no event tells it)
                        await trio.sleep(0.01)
                assert len(await slow.reply()) == 3 * WINDOW_MIN
                while not (await slow.ask(**submit))["success"]:  # noqa: ASYNC110 (no event tells it)
                    await trio.sleep(0.01)


async def test_simultaneous_connections_cannot_exceed_the_user_socket_limit(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Workers check the count before they register a socket, so the checks can race."""
    stayed: list[bool] = []
    coming, all_are_here, all_know, admit = 0, trio.Event(), trio.Event(), LocalBackend._admit

    async def admitted_together(inside: LocalBackend, work: Admit) -> None:
        nonlocal coming
        await admit(inside, work)
        coming += 1
        if coming == 6:
            all_are_here.set()
        await all_are_here.wait()

    async def come(node: Node, token: str, account_id: str) -> None:
        async with connect(node.ws_url, compression=None, proxy=None) as connection:
            trader = Trader(connection)
            await trader.send({"type": "auth", "token": token})
            try:
                await trader.next("auth_response")
                stayed.append((await trader.ask(type="query_account", account_id=account_id))["success"])
            except ConnectionClosed as closed:
                assert closed.rcvd is not None and closed.rcvd.code == 1011  # a reconnect would report the limit
                stayed.append(False)
            if len(stayed) == 6:
                all_know.set()
            await all_know.wait()

    monkeypatch.setattr(LocalBackend, "_admit", admitted_together)
    async with exchange(tmp_path, workers=2, user_sockets_max=3) as cluster:
        node = await cluster.leader()
        alice, ours = await node.add_trader("alice")
        with trio.fail_after(100):
            async with trio.open_nursery() as nursery:
                for _ in range(6):
                    nursery.start_soon(come, node, node.token(alice), ours)
    assert sum(stayed) == 3
