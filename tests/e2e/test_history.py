"""History repair with real processes, from the operator's point of view."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import httpx
import pytest
import trio

from node.cli import main
from node.host.security.secrets import ADMIN_USERNAME
from node.host.status.cluster_status import NodeView, StatusPoller
from node.ops.local.cluster import LocalCluster
from qaexchange import TrioClient
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration


COUNT = "SELECT COUNT(*) AS n FROM audit"


async def until(observer: StatusPoller, name: str, wanted: Callable[[NodeView], bool]) -> None:
    with trio.fail_after(120):
        while True:
            view = (await observer.look()).result_for(name).view
            if view is not None and wanted(view):
                return
            await trio.sleep(0.1)


async def test_deleted_history_is_restored_from_the_other_nodes(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    async with LocalCluster.temporary(tmp_path, raft=RELAXED_TIMINGS) as cluster:
        leader = (await cluster.wait_until_ready()).leader
        assert leader is not None
        other = next(node for node in cluster.config.nodes if node.name != leader.node)
        async with (
            TrioClient([node.api_url for node in cluster.config.nodes], timeout_s=60) as client,
            StatusPoller(cluster.config, timeout_s=10) as observer,
            httpx.AsyncClient(trust_env=False, verify=False, timeout=60) as http,
        ):
            token = (await client.login(ADMIN_USERNAME, cluster.administrator_password)).token
            headers = {"Authorization": f"Bearer {token}"}
            # The node replays its log only from the snapshot, so earlier rows must come from the leader.
            taken = await http.post(f"{other.api_url}/admin/cluster/snapshot", headers=headers)
            assert taken.status_code == httpx.codes.OK, taken.text
            await cluster.stop(other.name)
            directory = str(cluster.config.node_dir(other.name))
            assert await trio.to_thread.run_sync(main, ["history", "rebuild", directory]) == 0
            cluster.start(other.name)
            await until(observer, other.name, lambda view: view.leader is not None and not view.history_gaps)
            question = {"query_type": {"Sql": {"query": COUNT}}}
            counts = []
            for node in cluster.config.nodes:
                answer = await http.post(f"{node.api_url}/api/data/query?level=stale", json=question, headers=headers)
                data = answer.json()["data"]
                assert data["gaps"] == []
                counts.append(data["data"][0][0])
            assert len(set(counts)) == 1
            assert counts[0] >= len(cluster.config.instruments)
        assert await trio.to_thread.run_sync(main, ["history", "verify", directory]) == 0
        assert "No data is damaged or missing" in capsys.readouterr().out
