"""While a client trades, a dead node is replaced and another recovers from a lost disk."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from decimal import Decimal
from pathlib import Path

import httpx
import pytest
import trio

from node.host.config.loader import ClusterConfig, load_config
from node.host.security.secrets import ADMIN_USERNAME
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import LocalCluster
from node.ops.local.ports import free_ports
from qaexchange import NewOrder, TrioClient
from tests.e2e.test_failover import trader
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration


async def run_cli(qaexchange: Path, config: ClusterConfig, token: str, *words: str) -> str:
    """Run a CLI command and return its output. Raises if it fails."""
    done = await trio.run_process(
        [qaexchange, *words, "--config", str(config.path)],
        capture_stdout=True,
        stderr=subprocess.STDOUT,
        check=False,
        env={**os.environ, "QAEXCHANGE_TOKEN": token},
    )
    reported = done.stdout.decode()
    assert done.returncode == 0, reported
    return reported


def with_another(config: ClusterConfig, name: str) -> ClusterConfig:
    """Return the configuration for a new machine: the existing nodes plus its own table."""
    raft, api = free_ports(2)
    table = f'\n[[nodes]]\nname = "{name}"\nraft = "127.0.0.1:{raft}"\napi = "127.0.0.1:{api}"\njoins = true\n'
    path = config.path.with_name(f"{name}.toml")
    path.write_text(config.path.read_text() + table)
    return load_config(path, {})


@asynccontextmanager
async def running(config: ClusterConfig, name: str) -> AsyncIterator[None]:
    """Run an additional node process with its own configuration file."""
    machine = LocalCluster(config)
    machine.start(name)
    try:
        yield
    finally:
        with trio.CancelScope(shield=True):
            await machine.stop(name)


class Trader:
    """A client that places orders continuously, pausing `pause_s` after each."""

    def __init__(self, client: TrioClient, account_id: str) -> None:
        self._client = client
        self._account_id = account_id
        self.pause_s = 0.0
        self.acknowledged: list[str] = []

    async def run(self) -> None:
        while True:
            price = Decimal(65_000 + 10 * (len(self.acknowledged) % 50))
            order = NewOrder(self._account_id, "cu2701", "BUY", "OPEN", 1, price)
            self.acknowledged.append((await self._client.with_options(timeout_s=20).submit(order)).order_id)
            if len(self.acknowledged) % 20 == 0:
                await self._client.with_options(timeout_s=20).cancel_all(self._account_id)
            await trio.sleep(self.pause_s)

    async def more(self, count: int) -> None:
        count += len(self.acknowledged)
        while len(self.acknowledged) < count:  # noqa: ASYNC110 (it is about progress)
            await trio.sleep(0.05)

    async def held(self) -> set[str]:
        """Return all of this client's orders that the exchange has."""
        found: set[str] = set()
        page = 1
        while items := (await self._client.orders(self._account_id, page=page, page_size=200)).items:
            found |= {order.order_id for order in items}
            page += 1
        return found


async def agreed(config: ClusterConfig, names: set[str]) -> None:
    """Wait until the named nodes reach the same index with the same state hash."""
    async with StatusPoller(config) as observer:
        with trio.fail_after(100):
            while True:
                views = [view for view in (await observer.look()).views if view.node in names]
                if len(views) == len(names) and len({view.applied_index for view in views}) == 1:
                    break
                await trio.sleep(0.05)
        assert len({view.state_hash for view in views}) == 1


@pytest.mark.timeout(300)
async def test_a_dead_node_is_replaced_and_a_lost_disk_recovered_under_load(tmp_path: Path, qaexchange: Path) -> None:
    async with LocalCluster.temporary(
        tmp_path, raft={"snapshot_entries": 50, "log_entries_kept": 10, **RELAXED_TIMINGS}
    ) as cluster:
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None and cluster.administrator_password is not None
        leader = overview.leader.node
        dead, lost = (node.name for node in cluster.config.nodes if node.name != leader)
        urls = [node.api_url for node in cluster.config.nodes]
        credentials = {"username": ADMIN_USERNAME, "password": cluster.administrator_password}
        url = cluster.config.node(leader).api_url
        async with httpx.AsyncClient(base_url=url, trust_env=False, timeout=100) as http:
            token = (await http.post("/api/auth/login", json=credentials)).json()["data"]["token"]
        wider = with_another(cluster.config, "n4")
        async with trader(urls, "members") as (client, account_id, _), trio.open_nursery() as nursery:
            trading = Trader(client, account_id)
            nursery.start_soon(trading.run)
            await trading.more(100)  # the logs are now trimmed, so new nodes need a snapshot
            trading.pause_s = 0.1  # from here on, the test needs requests in flight but not volume

            cluster.kill(dead)
            shutil.rmtree(cluster.config.node_dir(dead))
            await run_cli(qaexchange, wider, token, "init", "--node", "n4")
            async with running(wider, "n4"):
                answer = await run_cli(qaexchange, wider, token, "node", "replace", dead, "n4", "--wait", "100")
                assert "caught up, 3 voters: 2 needed" in answer and "n4 is a voter and has the whole history" in answer
                await trading.more(10)

                cluster.kill(lost)
                shutil.rmtree(cluster.config.node_dir(lost))
                await run_cli(qaexchange, cluster.config, token, "init", "--node", lost)
                cluster.start(lost)
                with trio.fail_after(100):
                    while f"node recover {lost}" not in cluster.log_tail(lost):  # noqa: ASYNC110 (another process)
                        await trio.sleep(0.1)
                answer = await run_cli(qaexchange, wider, token, "node", "recover", lost, "--wait", "100")
                assert f"{lost} is a voter and has the whole history" in answer
                await trading.more(10)

                nursery.cancel_scope.cancel()
                with trio.CancelScope(shield=True):
                    listed = await run_cli(qaexchange, wider, token, "node", "list")
                    assert all(name in listed for name in (leader, lost, "n4")) and dead not in listed
                    await agreed(wider, {leader, lost, "n4"})
                    assert set(trading.acknowledged) <= await trading.held()
