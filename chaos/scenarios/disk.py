"""Disk scenarios: full, failing and slow disks, bit flips and power loss."""

from __future__ import annotations

from typing import Final

import trio

from chaos.context import FOLLOWER, LEADER, PROGRESS_TIMEOUT_S, ScenarioContext
from chaos.faults.disk import FATAL, BitFlip, FailingSyncs, FullDisk, PowerLoss, SlowSyncs
from chaos.load.traffic import Stuck
from chaos.scenarios.scenario import Scenario
from node.ops.local.cluster import describe_exit

FREQUENT_SNAPSHOTS: Final = {"raft": {"snapshot_entries": 100}}  # so that a node soon needs more space
_FUSE: Final = frozenset({"fuse"})


async def must_stop(stage: ScenarioContext, node: str) -> None:
    """Wait for a node to exit with a fatal error, and record its last log line. Raises Stuck if it keeps running."""
    with trio.move_on_after(PROGRESS_TIMEOUT_S):
        while stage.rig.cluster.is_running(node):  # noqa: ASYNC110 (another process)
            await trio.sleep(0.05)
    status = stage.rig.cluster.exit_status(node)
    if status != FATAL:
        raise Stuck(
            f"{node} should have stopped by itself, but: {'still running' if status is None else describe_exit(status)}"
        )
    stage.note(f"{node} stops: {stage.rig.cluster.log_tail(node).splitlines()[-1].strip()}")


async def fill_disks(stage: ScenarioContext) -> None:
    for which, copy_on_write in stage.some([(LEADER, False), (LEADER, True), (FOLLOWER, False), (FOLLOWER, True)]):
        target = (await stage.nodes())[which]
        async with stage.fault(FullDisk(target, copy_on_write)):
            if copy_on_write:
                await must_stop(stage, target)
            await stage.trade(2)
        await stage.settle()


async def fail_syncs(stage: ScenarioContext) -> None:
    leader = await stage.rig.leader()
    async with stage.fault(FailingSyncs(leader)):
        await must_stop(stage, leader)
        await stage.trade(2)
    await stage.settle()


async def tear_the_tail(stage: ScenarioContext) -> None:
    for target in stage.some(await stage.nodes()):
        async with stage.fault(PowerLoss([target], torn=stage.rng.getrandbits(32))):
            await stage.trade()
        await stage.settle()


async def flip_bits(stage: ScenarioContext) -> None:
    for _ in range(1 if stage.smoke else 5):
        target = await stage.rig.follower()
        async with stage.fault(BitFlip(target, "raft/*.wal", stage.rng.getrandbits(32))):
            stage.rig.cluster.start(target)
            await must_stop(stage, target)
            await stage.trade(0.2)
        await stage.settle()


async def lose_power_everywhere(stage: ScenarioContext) -> None:
    for _ in range(1 if stage.smoke else 5):
        nodes = stage.rng.sample(await stage.nodes(), len(stage.rig.config.nodes))
        async with stage.fault(PowerLoss(nodes)):
            pass
        await stage.settle()


async def slow_disks(stage: ScenarioContext) -> None:
    for which in stage.some([LEADER, FOLLOWER]):
        async with stage.fault(SlowSyncs((await stage.nodes())[which], 0.2)):
            await stage.trade(3)
        await stage.settle()


SCENARIOS = (
    Scenario(
        "S10",
        "fill a disk",
        "A node without space for snapshots keeps running; one without space for its log must stop at once.",
        fill_disks,
        needs=_FUSE,
        overrides=FREQUENT_SNAPSHOTS,
    ),
    Scenario("S11", "fail a sync", "The leader's fsync fails with EIO; it must stop at once.", fail_syncs, needs=_FUSE),
    Scenario(
        "S12",
        "tear the tail of a log",
        "A node loses power during a write, and only half of the sectors reach the disk.",
        tear_the_tail,
        needs=_FUSE,
    ),
    Scenario(
        "S13",
        "flip a bit",
        "A node starts with one flipped bit in its log; it must reject the log and report the location.",
        flip_bits,
    ),
    Scenario(
        "S14",
        "power loss on all nodes",
        "All nodes lose power at once, and with it everything that was not synced.",
        lose_power_everywhere,
        needs=_FUSE,
    ),
    Scenario("S16", "slow disk", "Every sync takes 200 ms longer, on leader and follower.", slow_disks, needs=_FUSE),
)
