"""A scenario with two nodes in one city and the third in another, with the shipped timeouts."""

from __future__ import annotations

from typing import Final

from chaos.context import ScenarioContext
from chaos.faults.process import Kill
from chaos.faults.tcp import Distance
from chaos.load.traffic import Stuck
from chaos.scenarios.operator_view import HEALTHY, must_see
from chaos.scenarios.scenario import Scenario
from chaos.scenarios.snapshots import SHORT_LOGS, fall_behind
from chaos.workload import Size

ROUND_TRIP_S: Final = 0.15
LIGHT_LOAD: Final = Size(pause_s=0.1)  # the proxies share a process with the clients, and must keep time


async def lose_each_site(stage: ScenarioContext) -> None:
    leader, near, far = await stage.nodes()
    async with stage.fault(Distance([far], ROUND_TRIP_S)):
        for node in (near, leader, far):
            await must_see(stage, HEALTHY)
            installs = _installs(stage, node)
            async with stage.fault(Kill(node)):
                await stage.trade(1 if stage.smoke else 3)
                if node == far:
                    await fall_behind(stage, far)
            await stage.settle()
        await must_see(stage, HEALTHY)
        if _installs(stage, far) == installs:
            raise Stuck(f"{far} was not rebuilt from a snapshot")
    await stage.settle()


def _installs(stage: ScenarioContext, node: str) -> int:
    return stage.rig.cluster.log_path(node).read_text("utf-8").count("restarting from the leader's snapshot")


SCENARIOS = (
    Scenario(
        "S33",
        "two near nodes and a far one",
        f"One node is {ROUND_TRIP_S * 1000:.0f} ms away. Each node is killed in turn, and the far one is rebuilt from "
        "a snapshot.",
        lose_each_site,
        needs=frozenset({"proxy"}),
        size=LIGHT_LOAD,
        overrides=SHORT_LOGS,
    ),
)
