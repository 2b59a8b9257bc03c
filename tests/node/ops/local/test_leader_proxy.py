"""The stable address that `qaexchange up` prints."""

from __future__ import annotations

from types import SimpleNamespace
from unittest import mock

import httpx
import trio

from node.host.status.cluster_status import StatusPoller
from node.ops.local import leader_proxy
from node.ops.local.cluster import LocalCluster
from node.ops.local.leader_proxy import LocalLeaderProxy, port_of


async def test_proxy_reaches_the_remaining_node_without_a_quorum(tmp_path):
    cluster = LocalCluster.temporary(tmp_path)
    cluster.start("n3")
    try:
        async with trio.open_nursery() as nursery, httpx.AsyncClient(trust_env=False, timeout=60) as http:
            while not await answers(http, cluster.config.node("n3").api_url):  # noqa: ASYNC110 (another process)
                await trio.sleep(0.05)
            url = f"http://127.0.0.1:{await nursery.start(LocalLeaderProxy(cluster.config).run)}"
            assert (await http.get(f"{url}/api/cluster")).json()["data"]["node"] == "n3"
            refused = await http.post(f"{url}/api/auth/register", json={"username": "ada", "password": "correct horse"})
            assert refused.json()["error"]["name"] == "NO_QUORUM"
            nursery.cancel_scope.cancel()
    finally:
        await cluster.stop()


async def test_a_connection_right_after_a_crash_reaches_the_next_leader(tmp_path, monkeypatch):
    monkeypatch.setattr(leader_proxy, "ELECTION_S", 60)
    monkeypatch.setattr(leader_proxy, "NEW_LEADER_S", 60)
    async with LocalCluster.temporary(tmp_path) as cluster, trio.open_nursery() as nursery:
        await cluster.wait_until_ready(60)
        url = f"http://127.0.0.1:{await nursery.start(LocalLeaderProxy(cluster.config).run)}"
        headers = {"Connection": "close"}
        async with httpx.AsyncClient(base_url=url, trust_env=False, timeout=60, headers=headers) as http:
            first = (await http.get("/api/cluster")).json()["data"]
            cluster.kill(first["node"])
            while await answers(http, cluster.config.node(first["node"]).api_url):  # noqa: ASYNC110 (another process)
                await trio.sleep(0.01)
            second = (await http.get("/api/cluster")).json()["data"]
        assert second["role"] == "leader"
        assert second["term"] > first["term"]
        nursery.cancel_scope.cancel()


async def test_a_node_accepts_the_proxys_wait_for_a_new_leader(tmp_path):
    async with LocalCluster.temporary(tmp_path) as cluster, StatusPoller(cluster.config, timeout_s=60) as poller:
        await cluster.wait_until_ready(60)
        known = await poller.wait_for_leader(cluster.config.nodes[0], 0, leader_proxy.WAIT_S)
        assert known is not None


async def test_a_client_that_has_reset_its_connection_does_not_hold_up_the_others(autojump_clock, monkeypatch):
    monkeypatch.setattr(leader_proxy.client_tls, "trust", lambda _: None)
    url = "http://127.0.0.1:1"
    proxy = LocalLeaderProxy(mock.Mock(), port=0)
    proxy._target = url
    client = mock.Mock()
    client.socket.getpeername.side_effect = OSError("not connected")
    await proxy._serve(client)
    assert proxy.forwards_to(url)


async def test_a_client_that_closes_its_sending_side_gets_the_response():
    client, near, far, node = (trio.SocketStream(end) for _ in range(2) for end in trio.socket.socketpair())
    async with client, near, far, node, trio.open_nursery() as nursery:
        nursery.start_soon(leader_proxy.tunnel, near, far, b"request")
        await client.send_eof()
        with trio.fail_after(60):
            assert b"".join([data async for data in node]) == b"request"
            await node.send_all(b"response")
            await node.aclose()
            assert await client.receive_some() == b"response"


def test_the_proxy_does_not_take_a_raft_port():
    nodes = [SimpleNamespace(raft=SimpleNamespace(port=port), api=SimpleNamespace(port=9002)) for port in (9000, 9001)]
    assert port_of(SimpleNamespace(nodes=nodes)) == 8999


async def answers(http, url):
    try:
        return (await http.get(f"{url}/api/cluster")).is_success
    except httpx.TransportError:
        return False
