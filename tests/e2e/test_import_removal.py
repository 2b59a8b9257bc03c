"""A removed import on real processes: in the archive, after a snapshot install, and after a restore."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import httpx
import pytest
import trio

from node.host.config.loader import ClusterConfig, load_config
from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local.cluster import LocalCluster
from qaexchange import TrioClient
from tests.api.diff.market_data.test_imported_history import past
from tests.e2e.test_backup import COPPER, administrator, moved, run, urls  # noqa: F401 (a fixture)
from tests.e2e.test_failover import oldest_snapshot
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.slow

CLOSES = f"SELECT close FROM klines WHERE instrument_id = '{COPPER}' AND period = 60 ORDER BY timestamp"


async def every_node_has(config: ClusterConfig, password: str, closes: list[int]) -> None:
    async with (
        TrioClient(urls(config), timeout_s=60) as client,
        httpx.AsyncClient(trust_env=False, verify=False, timeout=60) as http,
    ):
        headers = {"Authorization": f"Bearer {(await client.login(ADMIN_USERNAME, password)).token}"}
        # A restarted node answers stale reads from its old state until it has installed the snapshot.
        applied = (await client.cluster())["applied_index"]
        for url in urls(config):
            with trio.fail_after(120):
                while True:
                    query = {"query_type": {"Sql": {"query": CLOSES}}}
                    try:
                        answer = await http.post(f"{url}/api/data/query?level=stale", json=query, headers=headers)
                    except httpx.TransportError:  # it is starting
                        pass
                    else:
                        result = answer.json()["data"] if answer.is_success else None
                        if result and result["log_index"] >= applied and not result["gaps"]:
                            break
                    await trio.sleep(0.2)
            assert answer.json()["data"]["data"] == [[close] for close in closes], url


@pytest.mark.timeout(600)
async def test_removed_history_never_returns(
    tmp_path: Path,
    administrator: Callable[[str | None], None],  # noqa: F811
) -> None:
    raft = {"snapshot_entries": 20, "log_entries_kept": 0, **RELAXED_TIMINGS}
    async with LocalCluster.temporary(tmp_path / "old", raft=raft) as cluster:
        config, password = cluster.config, str(cluster.administrator_password)
        leader = (await cluster.wait_until_ready()).leader
        assert leader is not None
        absent = next(node.name for node in config.nodes if node.name != leader.node)
        async with TrioClient(urls(config), timeout_s=60) as admin:
            await admin.login(ADMIN_USERNAME, password)
            for day in (20200102, 20200103, 20200106):
                await admin.import_bars(**past(COPPER, day, 60_000, 1))
            await cluster.stop(absent)
            assert (await admin.remove_import(COPPER, first_day=20200103)).days_removed == 2
            removal = (await admin.cluster())["commit_index"]
            running = [config.node_dir(node.name) for node in config.nodes if node.name != absent]
            with trio.fail_after(120):
                # The absent node will need a snapshot once the others have two that are later than the removal.
                while any(oldest_snapshot(directory) <= removal for directory in running):
                    await admin.import_bars(**past(COPPER, 20200103, 61_000, 1))
        with trio.fail_after(120):
            while not [*config.node_dir(leader.node).rglob("klines/1.parquet")]:  # noqa: ASYNC110 (another process)
                await trio.sleep(0.2)
        cluster.start(absent)
        await every_node_has(config, password, [60_000, 61_000])
        logs = await trio.Path(tmp_path).rglob("*.log")
        assert any([f"{absent} received the snapshot" in await path.read_text() for path in logs])
        administrator(password)
        assert await run("backup", "--to", str(tmp_path / "backup.tar"), "--config", str(config.path)) == 0
    elsewhere, target = moved(config, tmp_path / "new"), tmp_path / "restored"
    assert await run("restore", str(tmp_path / "backup.tar"), "--config", str(elsewhere), "--to", str(target)) == 0
    async with LocalCluster(load_config(target / "cluster.toml", environ={})) as restored:
        await restored.wait_until_ready(60)
        await every_node_has(restored.config, password, [60_000, 61_000])
