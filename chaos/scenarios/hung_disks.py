"""Scenarios in which nodes are alive but their disks hang. Each also checks what the operator sees."""

from __future__ import annotations

from functools import partial
from math import inf
from typing import Final

import trio

from chaos.context import PROGRESS_TIMEOUT_S, ScenarioContext
from chaos.faults.process import Pause
from chaos.faults.syncs import HeldSyncs
from chaos.load.traffic import Stuck
from chaos.scenarios.operator_view import HEALTHY, Expected, must_see
from chaos.scenarios.scenario import Scenario
from chaos.workload import Size

SLOW_SYNC_S: Final = 4.0
SLEEP_S: Final = 3.0
_HOOKS: Final = frozenset({"failpoints"})
_LIGHT: Final = Size(pause_s=0.1)  # leaves CPU for the operator's commands


async def hold_the_leaders_syncs(stage: ScenarioContext, seconds: float) -> None:
    sick = await stage.rig.leader()
    async with stage.fault(HeldSyncs([sick], seconds)):
        with trio.move_on_after(PROGRESS_TIMEOUT_S) as waiting:
            while await stage.rig.leader() == sick:  # noqa: ASYNC110 (other processes)
                await trio.sleep(0.1)
        if waiting.cancelled_caught:
            raise Stuck(f"{sick} still leads {PROGRESS_TIMEOUT_S:g} s after its disk failed")
        await stage.trade()
        await must_see(stage, Expected("can lose 0 more", sick=[sick]))
    await stage.settle()  # fails if the node has exited
    await must_see(stage, HEALTHY)


async def stall_everything(stage: ScenarioContext) -> None:
    nodes = await stage.nodes()
    before = _handovers(stage)
    async with stage.fault(HeldSyncs(nodes)):
        await must_see(stage, Expected("cannot commit", commits=False, sick=nodes))
    await stage.settle()
    if not stage.smoke:
        async with stage.fault(Pause(nodes[0])), stage.fault(Pause(nodes[1])), stage.fault(Pause(nodes[2])):
            await trio.sleep(SLEEP_S)
        await stage.settle()
    await must_see(stage, HEALTHY)
    if (count := _handovers(stage) - before) > 0:
        raise Stuck(f"the leadership was handed over {count} times, although no node was better than the leader")


def _handovers(stage: ScenarioContext) -> int:
    """Count the nodes' attempts to hand over because of a disk. An election on a busy machine is not one."""
    logs = (stage.rig.cluster.log_path(node.name).read_text("utf-8") for node in stage.rig.config.nodes)
    return sum(text.count("this node's disk is hung or slow") for text in logs)


SCENARIOS = (
    Scenario(
        "S30",
        "the leader's disk hangs",
        "The leader's syncs never return; it must hand over, keep running, and rejoin when its disk is back.",
        partial(hold_the_leaders_syncs, seconds=inf),
        needs=_HOOKS,
        size=_LIGHT,
    ),
    Scenario(
        "S31",
        "the leader's disk is very slow",
        f"Each of the leader's syncs takes {SLOW_SYNC_S:g} s; it must hand over.",
        partial(hold_the_leaders_syncs, seconds=SLOW_SYNC_S),
        needs=_HOOKS,
        size=_LIGHT,
    ),
    Scenario(
        "S32",
        "all disks stall, and the machine sleeps",
        "No node can sync, and later all are paused; none may stop or hand over, and trading must resume.",
        stall_everything,
        needs=_HOOKS,
        size=_LIGHT,
    ),
)
