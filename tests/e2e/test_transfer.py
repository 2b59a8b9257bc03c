"""Leadership with real processes: transfers, graceful shutdown, and a follower that restarts repeatedly."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from node.cli import main
from node.host.security.secrets import ADMIN_USERNAME
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import LocalCluster

pytestmark = pytest.mark.integration


async def test_leader_transfers_leadership_before_it_stops(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path) as cluster:
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None
        name = overview.leader.node
        await cluster.stop(name)
        assert cluster.exit_status(name) == 0
        assert "transferred leadership" in cluster.log_path(name).read_text()
        after = await cluster.wait_until_ready()
        assert after.leader is not None
        assert after.leader.term == overview.leader.term + 1, "one election, and the one that was asked for"


async def test_transfer_command_works_for_the_administrator_and_prints_the_leader(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    async with LocalCluster.temporary(tmp_path) as cluster:
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None
        target = next(node.name for node in cluster.config.nodes if node.name != overview.leader.node)
        credentials = [ADMIN_USERNAME, cluster.administrator_password]
        monkeypatch.setattr("typer.prompt", lambda *_args, **_options: credentials.pop(0))
        words = ["transfer", target, "--config", str(cluster.config.path)]
        assert await trio.to_thread.run_sync(main, words) == 0
        assert f"{target} is now the leader" in capsys.readouterr().out
        monkeypatch.setenv("QAEXCHANGE_TOKEN", "no token")
        assert await trio.to_thread.run_sync(main, words) == 1
        assert "qaexchange: " in capsys.readouterr().err
        assert await trio.to_thread.run_sync(main, ["transfer", "zed", "--config", str(cluster.config.path)]) == 2


async def test_repeatedly_restarted_follower_never_raises_the_term(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path) as cluster:
        before = (await cluster.wait_until_ready()).leader
        assert before is not None
        restless = next(node.name for node in cluster.config.nodes if node.name != before.node)
        async with StatusPoller(cluster.config) as observer:
            for number in range(5):
                cluster.kill(restless)
                await trio.sleep(0.1)
                cluster.start(restless)
                await trio.sleep(0.3 * number)
                leader = (await observer.look()).leader
                assert leader is not None
                assert (leader.node, leader.term, leader.can_commit) == (before.node, before.term, True)
        after = (await cluster.wait_until_ready()).leader
        assert after is not None
        assert (after.node, after.term) == (before.node, before.term)
