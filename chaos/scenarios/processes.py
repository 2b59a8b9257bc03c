"""Process scenarios: crashes, pauses and restarts."""

from __future__ import annotations

from contextlib import AsyncExitStack
from itertools import permutations

import trio

from chaos.context import ScenarioContext
from chaos.faults.failpoint import EndAt
from chaos.faults.process import Kill, KillAll, Pause, Stop
from chaos.lab.node_control import POINTS
from chaos.scenarios.scenario import Scenario


async def kill_the_leader_at_each_point(stage: ScenarioContext) -> None:
    for point in stage.some(POINTS):
        async with stage.fault(EndAt(await stage.rig.leader(), point)):
            await stage.trade()
        await stage.settle()


async def kill_a_follower(stage: ScenarioContext) -> None:
    async with stage.fault(Kill(await stage.rig.follower())):
        await stage.trade(2)
    await stage.settle()


async def kill_all(stage: ScenarioContext) -> None:
    for order in stage.some(list(permutations(node.name for node in stage.rig.config.nodes))):
        async with stage.fault(KillAll(order)):
            pass
        await stage.settle()


async def pause_the_leader(stage: ScenarioContext) -> None:
    async with stage.fault(Pause(await stage.rig.leader())):
        await stage.trade(5)
    await stage.settle()


async def lose_unreplicated_entries(stage: ScenarioContext) -> None:
    leader, *followers = await stage.nodes()
    async with AsyncExitStack() as leader_down:
        async with stage.fault(Pause(followers[0])), stage.fault(Pause(followers[1])):
            await trio.sleep(1)  # entries appended now exist only on the leader
            await leader_down.enter_async_context(stage.fault(Kill(leader)))
        await stage.trade()  # the followers elect a new leader before the old one returns
    await stage.settle()


async def rolling_restart(stage: ScenarioContext) -> None:
    for node in [node.name for node in stage.rig.config.nodes]:
        async with stage.fault(Stop(node)):
            await stage.trade(0.2)
        await stage.settle()


SCENARIOS = (
    Scenario(
        "S01",
        "kill the leader at each point of a command's life",
        "The leader dies before a command is logged, synced, sent, applied or answered.",
        kill_the_leader_at_each_point,
        needs=frozenset({"failpoints"}),
    ),
    Scenario("S02", "kill a follower", "A follower is killed with SIGKILL and restarted.", kill_a_follower),
    Scenario(
        "S03",
        "kill all, restart in each order",
        "Every node gets SIGKILL at once; they are started again in each order.",
        kill_all,
    ),
    Scenario(
        "S04",
        "pause the leader",
        "The leader is paused for five seconds and resumes believing that it still leads.",
        pause_the_leader,
    ),
    Scenario(
        "alone",
        "lose entries that only the leader has",
        "Both followers are paused while clients send requests; then the leader dies and they continue without it.",
        lose_unreplicated_entries,
    ),
    Scenario(
        "S17",
        "rolling restart",
        "Each node in turn is stopped gracefully and restarted, as for an upgrade.",
        rolling_restart,
    ),
)
