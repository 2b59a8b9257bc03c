"""Failover scenarios with many clients, which test that they can retry requests and resume their private event
streams.
"""

from __future__ import annotations

from chaos.context import ScenarioContext
from chaos.faults.process import Kill
from chaos.scenarios.scenario import Scenario
from chaos.workload import Size


async def _kill_leaders(stage: ScenarioContext, times: int) -> None:
    for _ in range(times):
        async with stage.fault(Kill(await stage.rig.leader())):
            await stage.trade()
        await stage.settle()


async def retry_with_many_clients(stage: ScenarioContext) -> None:
    await _kill_leaders(stage, 1 if stage.smoke else 4)


async def resume_streams(stage: ScenarioContext) -> None:
    await _kill_leaders(stage, 2 if stage.smoke else 10)


SCENARIOS = (
    Scenario(
        "S23",
        "fifty clients repeat their requests",
        "The leader dies while fifty clients wait for responses; each retries with the same id.",
        retry_with_many_clients,
        size=Size(traders=50, savers=0, pause_s=0.1),
    ),
    Scenario(
        "S24",
        "private streams across ten failovers",
        "Traders read their private streams through repeated leader crashes and resume them after each.",
        resume_streams,
    ),
)
