"""Snapshot scenarios: a node falls behind the compacted log and must install a snapshot."""

from __future__ import annotations

import signal
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

import trio

from chaos.context import ScenarioContext
from chaos.faults import NotInjected, OnOneNode
from chaos.faults.process import Kill
from chaos.lab.harness import Harness
from chaos.scenarios.scenario import Scenario

INSTALL_TIMEOUT_S: Final = 30.0
SHORT_LOGS: Final[Mapping[str, Any]] = {"raft": {"snapshot_entries": 60, "log_entries_kept": 0}}


@dataclass(slots=True)
class KillWhileInstalling(OnOneNode):
    """A fault that kills a restarted node with SIGKILL while it is receiving the leader's snapshot."""

    target: str
    name: str = field(default="SIGKILL while a snapshot is installed", init=False)

    async def inject(self, harness: Harness) -> None:
        """Wait until the node starts to receive a snapshot, and kill it. Raises NotInjected if no snapshot arrives."""
        with trio.move_on_after(INSTALL_TIMEOUT_S):
            while not self._arriving(harness):  # noqa: ASYNC110 (another process)
                await trio.sleep(0.0005)
            harness.cluster.kill(self.target)
            return
        raise NotInjected(f"{self.target} was not seen receiving a snapshot within {INSTALL_TIMEOUT_S:g} s")

    async def verify(self, harness: Harness) -> str:
        """Confirm that the node was killed before it had installed the incoming snapshot."""
        if harness.cluster.exit_status(self.target) != -signal.SIGKILL:
            raise NotInjected(f"{self.target} was not killed while it was receiving a snapshot")
        arrived = self._arriving(harness)
        if not arrived:
            raise NotInjected(f"the kill came too late: {self.target} had installed the snapshot before it died")
        return f"{self.target} left {arrived[0].name}"

    async def heal(self, harness: Harness) -> None:
        harness.cluster.start(self.target)

    def _arriving(self, harness: Harness) -> list[Path]:
        return list((harness.config.node_dir(self.target) / "snapshots").glob("*.incoming"))


async def fall_behind(stage: ScenarioContext, node: str) -> None:
    """Keep trading until the other nodes have compacted their logs twice, so that `node` needs a snapshot to catch
    up.
    """
    entries = 3 * stage.rig.config.raft.snapshot_entries
    before = stage.traffic.workload.acknowledged
    while stage.traffic.workload.acknowledged < before + entries:
        await stage.trade(0.5)
    stage.note(f"{node} lacks {stage.traffic.workload.acknowledged - before} commands")


async def crash_while_installing(stage: ScenarioContext) -> None:
    follower = await stage.rig.follower()
    hold = stage.rig.hold_path(follower, "install")
    async with stage.fault(Kill(follower)):
        await fall_behind(stage, follower)
        hold.write_text("inf", "utf-8")  # or the node could install a small snapshot before the kill
    async with stage.fault(KillWhileInstalling(follower)):
        hold.unlink()
        await stage.trade(0.2)
    await stage.settle()


async def race_with_compaction(stage: ScenarioContext) -> None:
    for _ in range(1 if stage.smoke else 5):
        follower = await stage.rig.follower()
        async with stage.fault(Kill(follower)):
            await fall_behind(stage, follower)
        await stage.trade(2)  # it catches up while the others keep compacting
        await stage.settle()


SCENARIOS = (
    Scenario(
        "S21",
        "crash while a snapshot is installed",
        "A lagging node is killed while it receives a snapshot.",
        crash_while_installing,
        needs=frozenset({"failpoints"}),
        overrides=SHORT_LOGS,
    ),
    Scenario(
        "S22",
        "compaction races with catching up",
        "A node catches up while the others compact their logs continuously.",
        race_with_compaction,
        overrides=SHORT_LOGS,
    ),
)
