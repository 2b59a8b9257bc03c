"""Host scenarios: clock jumps and memory exhaustion."""

from __future__ import annotations

from pathlib import Path

import trio

from chaos.context import ScenarioContext
from chaos.faults import NotInjected
from chaos.faults.clock import ClockJump
from chaos.faults.memory import OutOfMemory
from chaos.lab.node_control import REACHED
from chaos.scenarios.scenario import Scenario

HOUR_S = 3600
SNAPSHOT_TIMEOUT_S = 60.0
FORK_BYTES = 24 << 20  # a snapshot is written by a forked child, which holds as much as its parent


async def jump_clocks(stage: ScenarioContext) -> None:
    for offset_s in stage.some([HOUR_S, -HOUR_S]):
        async with stage.fault(ClockJump(await stage.rig.leader(), offset_s)):
            await stage.trade(2)
        await stage.settle()


async def run_out_of_memory(stage: ScenarioContext) -> None:
    async with stage.fault(OutOfMemory(await stage.rig.leader(), FORK_BYTES)):
        await stage.trade()
    await stage.settle()
    # That kill follows the fork so closely that it usually hits the node. The next one waits for the child.
    leader = await stage.rig.leader()
    hold = stage.rig.hold_path(leader, "write")
    await _hold_next_snapshot(stage, hold)
    async with stage.fault(OutOfMemory(leader, -FORK_BYTES)):  # the child has already exceeded this limit
        hold.unlink()
        await stage.trade()
    await stage.settle()


async def _hold_next_snapshot(stage: ScenarioContext, hold: Path) -> None:
    """Trade until a snapshot waits for the control file `hold`. Raises NotInjected."""
    reached = hold.with_suffix(REACHED)
    reached.unlink(missing_ok=True)
    await trio.Path(hold).write_text("inf", "utf-8")
    with trio.move_on_after(SNAPSHOT_TIMEOUT_S):
        while not reached.exists():
            await stage.trade(0.1)
        return
    raise NotInjected(f"the leader started no snapshot within {SNAPSHOT_TIMEOUT_S:g} s")


SCENARIOS = (
    Scenario(
        "S15",
        "jump the clock",
        "The wall clock of the leader jumps one hour ahead, and one hour back.",
        jump_clocks,
        needs=frozenset({"clocks"}),
    ),
    Scenario(
        "S20",
        "run out of memory",
        "Memory runs out while the leader writes a snapshot; the process with the highest OOM score is killed.",
        run_out_of_memory,
        needs=frozenset({"failpoints"}),
        overrides={"raft": {"snapshot_entries": 300}},
    ),
)
