"""A three-node cluster: responses from followers, errors without a majority, and WebSockets during failover."""

from __future__ import annotations

import json
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest
import trio
from websockets.exceptions import ConnectionClosed
from websockets.trio.client import connect

from api import rest
from api.context.monitoring.elections import ELECTIONS_KEPT, Elections
from api.rest.route import Access
from api.rest.tqsdk import FollowedQuery
from tests.api.exchange import Exchange, client, exchange, order
from tests.api.sockets import Trader

pytestmark = pytest.mark.integration


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[Exchange]:
    async with exchange(tmp_path, count=3) as cluster:
        yield cluster


async def test_every_route_of_a_follower_names_the_leader(cluster: Exchange) -> None:
    leader = await cluster.leader()
    follower = (await cluster.followers())[0]
    async with client(follower) as http:
        for route in rest.ROUTES:
            if route.access is Access.NODE:
                continue
            path = route.path.replace("<", "").replace(">", "")
            reply = await http.request(route.method, path, content=b"not even JSON")
            assert reply.status_code == (307 if route.query is FollowedQuery else 421), path
            error = reply.json()["error"]
            assert (error["code"], error["name"], error["outcome"]) == (7001, "NOT_LEADER", "not_executed")
            assert error["details"]["leader"] == {"id": leader.name, "url": leader.url}
            assert error["details"]["term"] == leader.replica.status().term
            assert error["details"]["retry_after_ms"] == 0
            assert reply.headers["Location"] == leader.url + path
            assert reply.headers["X-Leader"] == leader.name


async def test_a_path_cannot_write_into_the_location_header(cluster: Exchange) -> None:
    follower = (await cluster.followers())[0]
    async with client(follower) as http:
        reply = await http.get("/api/account/a%0d%0aSet-Cookie:%20x")
        assert reply.status_code == 421 and "Set-Cookie" not in reply.headers
        assert reply.headers["Location"].endswith("/api/account/a%0d%0aSet-Cookie:%20x"), "as it was written"


async def test_a_leader_that_would_reject_writes_is_not_ready(
    cluster: Exchange, monkeypatch: pytest.MonkeyPatch
) -> None:
    leader = await cluster.leader()
    status = leader.replica.status

    async def said() -> tuple[int, bool, list[str]]:
        async with client(leader) as http:
            ready, seen = await http.get("/readyz"), (await http.get("/api/cluster")).json()["data"]
            assert (await http.get("/health")).status_code == 200, "it does its part"
            return ready.status_code, seen["can_commit"], seen["hindrances"]

    assert await said() == (200, True, [])
    with monkeypatch.context() as moment:
        moment.setattr(leader.replica, "status", lambda: replace(status(), refuses="hands the leadership over"))
        assert await said() == (503, False, ["hands the leadership over"])
    object.__setattr__(leader.context.market, "is_bootstrapped", lambda: False)  # the dataclass is frozen
    assert await said() == (503, False, ["the cluster is still creating its instruments and its administrator"])


async def test_every_node_records_leader_changes_and_leaderless_time(cluster: Exchange) -> None:
    first = await cluster.leader()
    await cluster.stop(first.name)
    second = await cluster.leader()
    for node in (second, *await cluster.followers()):
        async with client(node) as http:
            with trio.fail_after(100):
                while True:
                    said = (await http.get("/api/cluster/elections")).json()["data"]
                    if said["elections"][0]["leader"] == second.name:
                        break
                    await trio.sleep(0.01)
        newest, *before = said["elections"]
        assert (said["node"], newest["role"]) == (node.name, "leader" if node is second else "follower")
        assert newest["term"] == second.replica.status().term and newest["without_leader_ms"] > 0
        assert first.name in {row["leader"] for row in before}
        assert all((row["leader"] is None) == (row["without_leader_ms"] is None) for row in said["elections"])


@pytest.mark.parametrize("notices_the_loss", [True, False])
def test_a_failover_counts_from_the_last_message_of_a_frozen_leader(notices_the_loss: bool) -> None:
    now = [10.0]
    elections = Elections(lambda: 0, lambda: now[0], lambda name: now[0] - 10.0 if name == "n1" else 0.0)
    elections.changed("follower", "n1", 1)
    now[0] = 12.5
    if notices_the_loss:
        elections.changed("candidate", None, 2)
    now[0] = 13.0
    elections.changed("follower", "n2", 2)
    assert elections.kept[-1].without_leader_ms == 3_000


def test_only_the_newest_leader_changes_are_kept() -> None:
    now = [5.0]
    elections = Elections(lambda: int(now[0] * 10**9), lambda: now[0])
    for term in range(ELECTIONS_KEPT):
        elections.changed("candidate", None, term)
        now[0] += 0.25
        elections.changed("follower", "n2", term)
    elections.changed("leader", "n1", ELECTIONS_KEPT)
    assert len(elections.kept) == ELECTIONS_KEPT
    assert [change.without_leader_ms for change in elections.kept][-4:] == [250.0, None, 250.0, 0.0]


async def test_a_write_is_redirected_on_request(cluster: Exchange) -> None:
    leader = await cluster.leader()
    alice, account = await leader.add_trader("alice")
    follower = (await cluster.followers())[0]
    async with client(follower, None) as http:
        http.headers.update(leader.headers(alice))
        reply = await http.post("/api/order/submit?redirect=1", json=order(account))
        assert reply.status_code == 307
        assert reply.headers["Location"] == f"{leader.url}/api/order/submit?redirect=1"
        http.follow_redirects = True
        assert "--location-trusted" in reply.json()["error"]["message"]
        followed = await http.post("/api/order/cancel-all?redirect=1", json={"account_id": account})
        assert followed.status_code == 401, "httpx sends the token to another port now: say so"
        assert "httpx always" in followed.json()["error"]["message"]
        forged = await http.post(f"{leader.url}/api/order/cancel-all?redirect=1", headers={"Authorization": "Bearer x"})
        assert forged.status_code == 401 and "httpx" not in forged.json()["error"]["message"]


async def test_a_follower_serves_stale_reads_and_reports_their_staleness(cluster: Exchange) -> None:
    leader = await cluster.leader()
    alice, account = await leader.add_trader("alice")
    follower = (await cluster.followers())[0]
    with trio.fail_after(100):
        while follower.machine.index < leader.machine.index:  # noqa: ASYNC110 (no event tells it)
            await trio.sleep(0.005)
    async with client(follower, None) as http:
        http.headers.update(leader.headers(alice))
        reply = await http.get(f"/api/account/{account}?level=stale")
        assert reply.status_code == 200
        assert int(reply.headers["X-Applied-Index"]) >= 1
        assert 0 <= float(reply.headers["X-Staleness-Ms"]) < 5_000
        for level in ("leader", "linearizable"):
            assert (await http.get(f"/api/account/{account}?level={level}")).status_code == 421
        ready = await http.get("/readyz")
        assert ready.status_code == 503
        assert ready.json()["error"]["details"]["reasons"] == [f"follower of {leader.name}"]
        assert (await http.get("/health")).status_code == 200
        assert (await http.get("/livez")).status_code == 200
        seen = (await http.get("/api/cluster")).json()["data"]
        assert (seen["role"], seen["leader"], len(seen["members"])) == ("follower", leader.name, 3)
    async with client(leader) as http:
        assert (await http.get("/readyz")).status_code == 200
        seen = (await http.get("/api/cluster")).json()["data"]
        assert seen["quorum_text"] == "2 of 3 needed, 3 reachable; can lose 1 more"
        assert all(member["lag"] is not None for member in seen["members"])


async def test_without_a_majority_a_write_is_rejected_with_the_quorum_counts(cluster: Exchange) -> None:
    leader = await cluster.leader()
    alice, account = await leader.add_trader("alice")
    headers = leader.headers(alice)
    for follower in await cluster.followers():
        await cluster.stop(follower.name)
    async with client(leader) as http:
        http.headers.update(headers)
        codes = set()
        for _ in range(4):
            with trio.fail_after(100):
                reply = await http.post("/api/order/submit", json=order(account, client_order_id="x"))
            error = reply.json()["error"]
            assert reply.status_code == (503 if error["code"] == 7002 else 504)
            codes.add(error["code"])
            if error["code"] == 7002:
                assert "1 of 3 members reachable, 2 needed" in error["message"]
                assert (error["outcome"], error["retry"]) == ("unknown", "after_ms"), "an earlier attempt may run"
                assert int(reply.headers["Retry-After"]) >= 1
            else:
                assert (error["code"], error["outcome"], error["retry"]) == (7003, "unknown", "same_id")
        assert 7002 in codes
        assert (await http.get("/readyz")).json()["error"]["details"]["reasons"][0].startswith("1 of 3 members")
        assert (await http.get("/livez")).status_code == 200
        read = await http.get(f"/api/account/{account}?level=linearizable")
        assert read.status_code in (421, 503)
        assert (await http.get(f"/api/account/{account}?level=stale")).status_code == 200


async def test_a_follower_sends_sockets_to_the_leader(cluster: Exchange) -> None:
    leader = await cluster.leader()
    alice, _ = await leader.add_trader("alice")
    follower = (await cluster.followers())[0]
    for headers in ({}, leader.headers(alice)):
        async with connect(follower.ws_url, proxy=None, additional_headers=headers) as socket:
            if not headers:
                await socket.send(json.dumps({"type": "auth", "token": leader.token(alice)}))
            moved = json.loads(await socket.recv())
            assert moved["type"] == "leader_change"
            assert moved["leader"] == {"id": leader.name, "url": leader.url}
            assert await Trader(socket).closed() == 4421


async def test_a_deposed_leader_closes_its_sockets(cluster: Exchange) -> None:
    """A leader that loses its followers or its leadership must not leave clients on a dead connection."""
    leader = await cluster.leader()
    alice, account = await leader.add_trader("alice")
    async with Trader.connect(leader, alice) as trader:
        for follower in await cluster.followers():
            await cluster.stop(follower.name)
        submit = {"type": "submit_order", "id": 1, **order(account, client_order_id="late")}
        await trader.send(submit)
        try:
            reply = await trader.reply()
        except ConnectionClosed as end:
            assert end.rcvd is not None and end.rcvd.code == 4421
            return
        assert reply["success"] is False
        assert reply["error"]["code"] in (7001, 7002, 7003)


async def test_acknowledged_orders_survive_the_leader(cluster: Exchange) -> None:
    leader = await cluster.leader()
    alice, account = await leader.add_trader("alice")
    async with Trader.connect(leader, alice) as trader:
        await trader.send([{"type": "submit_order", "id": n, **order(account)} for n in range(50)])
        acknowledged = [reply["data"]["order_id"] for reply in await trader.reply()]
    await cluster.stop(leader.name)
    successor = await cluster.leader()
    async with client(successor, alice) as http:
        page = (await http.get(f"/api/order/account/{account}?page_size=200&level=linearizable")).json()["data"]
        assert {row["order_id"] for row in page["orders"]} == set(acknowledged)
