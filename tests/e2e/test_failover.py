"""Failover and restart of three real node processes, with traders on the public WebSocket."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from decimal import Decimal
from pathlib import Path

import httpx
import pytest
import trio

from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import LocalCluster
from qaexchange import NewOrder, SocketSettings, TrioClient

pytestmark = pytest.mark.integration


# enough for the maximum number of orders; some tests place orders until a snapshot is taken
FUNDS = Decimal(400_000_000)
SUBMIT_BOUND_S = 20.0  # far above all our timeouts: without a quorum, a write must fail rather than hang


@asynccontextmanager
async def trader(urls: list[str], name: str) -> AsyncIterator[tuple[TrioClient, str, str]]:
    """Yield a logged-in client, the id of its funded account, and its token."""
    async with TrioClient(urls) as client:
        await client.register(name, "a good password")
        login = await client.login(name, "a good password")
        account = await client.open_account(name)
        await client.deposit(account.account_id, FUNDS)
        yield client, account.account_id, login.token


async def agree(cluster: LocalCluster) -> None:
    """Wait until all three nodes reach the same index with the same state hash."""
    async with StatusPoller(cluster.config) as observer:
        with trio.fail_after(100):
            while True:
                views = (await observer.look()).views
                if len(views) == 3 and len({view.applied_index for view in views}) == 1:
                    break
                await trio.sleep(0.05)
        assert len({view.state_hash for view in views}) == 1


async def test_client_leaves_a_paused_leader_after_a_missed_ping(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path) as cluster:
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None
        struck = overview.leader.node
        urls = [node.api_url for node in cluster.config.nodes]
        patient = SocketSettings(reply_timeout_s=60.0, silence_s=60.0)  # only a ping can detect the pause
        async with trader(urls, "trader") as (client, account_id, _), client.open_socket(patient) as socket:
            order = NewOrder(account_id, "SHFE.cu2701", "BUY", "OPEN", 1, Decimal(70_000))
            await socket.submit(order)
            cluster.pause(struck)
            try:
                result = await socket.submit(order, timeout_s=20.0)
            finally:
                cluster.resume(struck)
        assert result.order_id


async def test_write_without_a_quorum_fails_with_the_quorum_counts(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path) as cluster:
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None
        leader = cluster.config.node(overview.leader.node)
        followers = [node.name for node in cluster.config.nodes if node is not leader]
        order: dict[str, object] = {
            "instrument_id": "SHFE.cu2701",
            "direction": "BUY",
            "offset": "OPEN",
            "volume": 1,
            "price": 70_000,
            "client_order_id": "no-majority",
        }
        async with (
            trader([leader.api_url], "quorum") as (client, account_id, token),
            httpx.AsyncClient(base_url=leader.api_url, trust_env=False) as http,
        ):
            order["account_id"] = account_id
            for name in followers:
                cluster.kill(name)
            while (await http.get("/readyz")).status_code == 200:  # noqa: ASYNC110 (no event of a process tells it)
                await trio.sleep(0.02)
            # Entries that the killed nodes acknowledged (perhaps a clock tick) are committed by now, and no more can
            # be.
            before = (await http.get("/api/cluster")).json()["data"]
            for _ in range(2):
                with trio.fail_after(SUBMIT_BOUND_S):
                    answer = await http.post(
                        "/api/order/submit", json=order, headers={"Authorization": f"Bearer {token}"}
                    )
                error = answer.json()["error"]
                assert answer.status_code == (504 if error["code"] == 7003 else 503)
                assert ("Retry-After" in answer.headers) == (answer.status_code == 503)
                if error["code"] == 7003:  # proposed before the leader noticed, so the outcome is unknown
                    assert error["outcome"] == "unknown"
                    await trio.sleep(0.6)
            assert error["code"] == 7002
            assert (error["outcome"], error["retry"]) == ("unknown", "after_ms"), "an earlier attempt may run"
            assert "1 of 3" in error["message"]
            assert "2 needed" in error["message"]
            ready = await http.get("/readyz")
            assert ready.status_code == 503
            assert (await http.get("/livez")).status_code == 200
            after = (await http.get("/api/cluster")).json()["data"]
            assert after["state_hash"] == before["state_hash"]

            for name in followers:
                cluster.start(name)
            await cluster.wait_until_ready()
            result = await client.submit(
                NewOrder(account_id, "SHFE.cu2701", "BUY", "OPEN", 1, Decimal(70_000), client_order_id="no-majority")
            )
            assert len((await client.orders(account_id)).items) == 1
            assert (await client.order_by_client_id(account_id, "no-majority")).order_id == result.order_id


async def test_the_whole_cluster_restarts_from_its_disks(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path) as cluster:
        await cluster.wait_until_ready()
        urls = [node.api_url for node in cluster.config.nodes]
        async with trader(urls, "restart") as (client, account_id, _):
            results = [
                await client.submit(NewOrder(account_id, "cu2701", "BUY", "OPEN", 1, Decimal(69_000 + 10 * n)))
                for n in range(20)
            ]
            for node in cluster.config.nodes:
                cluster.kill(node.name)
            cluster.start()
            await cluster.wait_until_ready()
            await client.login("restart", "a good password")
            held = {order.order_id for order in (await client.orders(account_id)).items}
            assert held == {result.order_id for result in results}
        await agree(cluster)


async def test_cluster_restarts_from_snapshots_and_a_stopped_node_catches_up(tmp_path: Path) -> None:
    raft = {"snapshot_entries": 20, "log_entries_kept": 5}
    async with LocalCluster.temporary(tmp_path, raft=raft) as cluster:
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None
        away = next(node.name for node in cluster.config.nodes if node.name != overview.leader.node)
        urls = [node.api_url for node in cluster.config.nodes]

        async def orders(client: TrioClient, account_id: str, count: int) -> set[int]:
            return {
                (await client.submit(NewOrder(account_id, "cu2701", "BUY", "OPEN", 1, Decimal(69_000)))).order_id
                for _ in range(count)
            }

        async with trader(urls, "snapshots") as (client, account_id, _):
            given = await orders(client, account_id, 60)
            cluster.kill(away)
            given |= await orders(client, account_id, 60)
            cluster.start(away)
            await cluster.wait_until_ready()
            with trio.fail_after(100):
                for node in cluster.config.nodes:
                    kept = cluster.config.node_dir(node.name) / "snapshots"
                    while len(list(kept.glob("*.snapshot"))) < 2:
                        given |= await orders(client, account_id, 10)
                        await trio.sleep(0.05)
            for node in cluster.config.nodes:
                cluster.kill(node.name)
            cluster.start()
            await cluster.wait_until_ready()
            await client.login("snapshots", "a good password")
            given |= await orders(client, account_id, 5)
            held = {order.order_id for order in (await client.orders(account_id)).items}
            assert held and held <= given and len(given) > 120
        await agree(cluster)


async def test_node_behind_the_retained_log_receives_a_snapshot_and_rejoins(
    tmp_path: Path,
) -> None:
    raft = {"snapshot_entries": 20, "log_entries_kept": 5, "log_entries_max": 40}
    async with LocalCluster.temporary(tmp_path, raft=raft) as cluster:
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None
        away = next(node for node in cluster.config.nodes if node.name != overview.leader.node)
        running = [node for node in cluster.config.nodes if node is not away]
        urls = [node.api_url for node in running]
        async with (
            trader(urls, "away") as (client, account_id, _),
            httpx.AsyncClient(base_url=away.api_url, trust_env=False) as http,
        ):

            async def orders(count: int) -> None:
                for n in range(count):
                    await client.submit(NewOrder(account_id, "cu2701", "BUY", "OPEN", 1, Decimal(69_000 + 10 * n)))

            await orders(10)
            lacking = (await http.get("/api/cluster")).json()["data"]["last_index"]
            cluster.kill(away.name)
            with trio.fail_after(100):
                # Wait for two snapshots past the stopped node's index; the log before the older one is then deleted.
                while any(oldest_snapshot(cluster.config.node_dir(node.name)) < lacking + 20 for node in running):
                    await orders(10)
                    await trio.sleep(0.05)
            await trio.sleep(0.5)  # the nodes trim their logs up to the index that the leader announced
            cluster.start(away.name)
            pid = cluster.pid(away.name)
            await agree(cluster)
            await orders(10)
            await agree(cluster)
            assert cluster.pid(away.name) == pid, "in the same process"
            log = cluster.log_path(away.name).read_text()
            assert "receiving the snapshot of entry" in log
            assert "restarting from the leader's snapshot" in log


def oldest_snapshot(directory: Path) -> int:
    """Return the index of the older of two snapshots, or 0 if there are fewer than two."""
    names = sorted(path.name for path in (directory / "snapshots").glob("*.snapshot"))
    return int(names[-2].partition("-")[0]) if len(names) >= 2 else 0
