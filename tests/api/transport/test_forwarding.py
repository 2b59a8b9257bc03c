"""With `[api] forward_to_leader`, every node serves every request."""

from __future__ import annotations

import json
from contextlib import asynccontextmanager, suppress
from unittest import mock

import pytest
import trio
from trio_websocket import ConnectionClosed, ConnectionRejected, open_websocket_url

from api.access.identity import forwarded
from api.access.limits.rate import Buckets
from api.context import leader as leader_module
from api.context.leader import Leadership
from api.server.http_servers import dispatch
from api.server.workers import pool as workers_pool
from api.socket_backend import local as local_backend
from api.transport.http import forwarding
from tests.api.exchange import client, exchange, order

pytestmark = pytest.mark.integration


CLIENT, PROXY = "127.0.0.9", "127.0.0.7"


@asynccontextmanager
async def forwarding_cluster(tmp_path, **settings):
    async with exchange(tmp_path, 3, forward_to_leader=True, **settings) as cluster:
        leader = await cluster.leader()
        follower, _ = await cluster.followers()
        user, account = await leader.add_trader("ada")
        while follower.machine.index < leader.machine.index:  # noqa: ASYNC110 (the tests sign tokens from its state)
            await trio.sleep(0.005)
        yield cluster, leader, follower, user, account


def signed(node, address):
    now_s = node.clock.wall_ns() / 1e9
    addresses = forwarded.ClientAddresses(node.context.security.keys, "test", lambda: now_s)
    return {forwarded.HEADER: addresses.sign(address)}


@pytest.mark.usefixtures("server")
async def test_a_follower_relays_writes_reads_errors_and_exports(tmp_path):
    async with (
        forwarding_cluster(tmp_path) as (_, leader, follower, user, account),
        client(follower, user) as http,
    ):
        body = order(account, client_order_id="desk/1")
        placed = await http.post("/api/order/submit", json=body, headers={"X-Request-Id": "mine"})
        assert (placed.status_code, placed.headers["x-request-id"]) == (200, "mine")
        found = await http.get(f"/api/order/by-client-id/{account}/desk%2F1")
        assert found.json()["data"]["order_id"] == placed.json()["data"]["order_id"]
        assert found.headers["x-read-level"] != "stale"
        refused = await http.post("/api/order/submit", json=order(account, volume=0))
        async with client(leader, user) as direct:
            expected = await direct.post("/api/order/submit", json=order(account, volume=0))
            assert (refused.status_code, refused.json()["error"]) == (expected.status_code, expected.json()["error"])
            export = "/api/data/export?table=orders&format=csv"
            relayed, original = await http.get(export), await direct.get(export)
        assert (relayed.status_code, relayed.text) == (200, original.text)
        assert "desk/1" in relayed.text
        assert relayed.headers["content-disposition"] == original.headers["content-disposition"]

        with mock.patch.object(forwarding.Forwarder, "to_leader", side_effect=AssertionError):
            assert (await http.get("/api/market/instruments?level=stale")).headers["x-read-level"] == "stale"
            assert (await http.get("/api/cluster")).json()["data"]["node"] == follower.name
        assert (await http.get(f"/api/cluster?node={leader.name}")).json()["data"]["node"] == leader.name
        unknown = await http.get("/api/cluster?node=n9")
        assert (unknown.status_code, "the members are n1, n2, n3" in unknown.text) == (400, True)

        # A forwarded request is never forwarded again, and only a member can mark a request as forwarded.
        assert (await http.get("/api/market/instruments", headers=signed(leader, CLIENT))).status_code == 421
        forged = await http.get("/api/market/instruments", headers={forwarded.HEADER: CLIENT})
        assert (forged.status_code, "not signed by a cluster member" in forged.text) == (503, True)
        with pytest.raises(ConnectionRejected) as rejected:
            async with open_websocket_url(follower.ws_url, extra_headers=[*signed(leader, CLIENT).items()]):
                pass
        assert rejected.value.status_code == 503

        # A refused handshake ends its tunnel: later requests on it would reach the leader with the follower's address.
        upgrade = b"Connection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        for more in (b"", upgrade, upgrade + b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nOrigin: http://b\r\n"):
            async with await trio.open_tcp_stream("127.0.0.1", follower.port) as stream:
                await stream.send_all(b"GET /ws HTTP/1.1\r\nHost: a\r\n" + more + b"\r\n")
                received = await stream.receive_some()
                assert received.startswith(b"HTTP/1.1 4")
                with suppress(trio.BrokenResourceError):
                    await stream.send_all(b"GET /livez HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n")
                    async for data in stream:
                        received += data
                assert f'"node":"{leader.name}"'.encode() not in received, more


async def test_an_address_has_one_rate_limit_through_all_nodes(tmp_path):
    async with forwarding_cluster(tmp_path, address_requests_per_second=1, trusted_proxies=(PROXY,)) as (cluster, *_):

        async def ask(node, address, forwarded_for):
            async with client(node, address=address) as http:
                await http.get("/api/market/instruments", headers={"X-Forwarded-For": forwarded_for})

        with mock.patch.object(Buckets, "take", autospec=True, side_effect=Buckets.take) as take:
            for node in cluster.nodes.values():
                await ask(node, PROXY, "203.0.113.8:51234")
                await ask(node, CLIENT, "203.0.113.9")  # no trusted proxy wrote this one
        assert [call.args[1] for call in take.call_args_list] == ["203.0.113.8", CLIENT] * 3
        assert len({id(call.args[0]) for call in take.call_args_list}) == 1


async def test_a_write_whose_response_is_lost_has_an_unknown_outcome_and_is_sent_once(tmp_path, monkeypatch):
    monkeypatch.setattr(leader_module, "REPLACED_S", 0.05)
    async with (
        forwarding_cluster(tmp_path) as (_, leader, follower, user, account),
        client(follower, user) as http,
    ):
        submit, submitted = leader.replica.submit, []

        async def commit_and_freeze(commands):
            submitted.append(await submit(commands))
            await leader.replica.transfer(None)
            await trio.sleep_forever()

        body = order(account, client_order_id="once")
        with mock.patch.object(leader.replica, "submit", commit_and_freeze):
            lost = await http.post("/api/order/submit", json=body)
        error = lost.json()["error"]
        assert (lost.status_code, error["name"]) == (504, "OUTCOME_UNKNOWN")
        assert (error["outcome"], error["retry"], len(submitted)) == ("unknown", "same_id", 1)
        again = await http.post("/api/order/submit", json=body)
        assert again.json()["data"]["order_id"] == f"O{submitted[0][0].result[0].order_id:010}"


async def test_a_write_that_never_left_is_not_executed(tmp_path, monkeypatch):
    monkeypatch.setattr(dispatch, "LEADER_WAIT_S", 0.0)
    async with (
        forwarding_cluster(tmp_path) as (_, _, follower, user, account),
        client(follower, user) as http,
    ):
        with trio.socket.socket() as closed:
            await closed.bind(("127.0.0.1", 0))
            monkeypatch.setattr(Leadership, "leader_url", f"http://127.0.0.1:{closed.getsockname()[1]}")
            refused = await http.post("/api/order/submit", json=order(account))
        error = refused.json()["error"]
        assert (refused.status_code, error["outcome"], error["retry"]) == (503, "not_executed", "after_ms")
        assert "location" not in refused.headers


@pytest.mark.parametrize(("workers", "fast_path"), [(0, True), (1, True), (0, False)])
async def test_a_socket_keeps_its_address_and_is_given_no_inner_address(tmp_path, monkeypatch, workers, fast_path):
    monkeypatch.setattr(workers_pool, "WAIT_S", 100)  # the socket waits for its API worker
    monkeypatch.setattr(workers_pool, "START_S", 100)
    identify = mock.Mock(wraps=local_backend.identify)
    monkeypatch.setattr(local_backend, "identify", identify)
    async with forwarding_cluster(tmp_path, trusted_proxies=("127.0.0.1",), workers=workers, fast_path=fast_path) as (
        _, leader, follower, user, account,
    ):  # fmt: skip
        headers = [("X-Forwarded-For", "203.0.113.8")]
        async with open_websocket_url(follower.ws_url, extra_headers=headers) as socket:

            async def receive(kind):
                while True:
                    reported = json.loads(await socket.get_message())
                    for message in reported if isinstance(reported, list) else [reported]:
                        if message["type"] == kind:
                            return message

            await socket.send_message(json.dumps({"type": "auth", "token": leader.token(user)}))
            welcome = await receive("auth_response")
            assert (welcome["success"], welcome.get("leader")) == (True, None)
            assert identify.call_args.args[-1] == "203.0.113.8"
            await socket.send_message(json.dumps({"type": "submit_order", **order(account)}))
            assert (await receive("order_response"))["success"]
            await leader.replica.transfer(follower.name)
            assert (await receive("leader_change"))["leader"] is None
            with pytest.raises(ConnectionClosed) as closed:
                await receive("nothing more")
            assert closed.value.reason.code == 4421
