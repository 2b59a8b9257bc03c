"""A scenario that upgrades the nodes one by one under load, and then activates the newest version of the trading
rules.
"""

from __future__ import annotations

import signal

from chaos.context import ScenarioContext
from chaos.faults.process import Kill
from chaos.faults.release import Outdate, Replace
from chaos.lab.released import previous
from chaos.scenarios.members import operate, settle_day
from chaos.scenarios.scenario import Scenario
from chaos.scenarios.snapshots import SHORT_LOGS, fall_behind

TRIES = 20  # settlement attempts: every instrument with positions must have traded that day


async def upgrade(stage: ScenarioContext) -> None:
    """Upgrade the nodes one by one. With each mix of old and new nodes, run a daily settlement, crash the leader and
    force a snapshot transfer.
    """
    earlier = previous()
    nodes = stage.rng.sample([node.name for node in stage.rig.config.nodes], 3)
    for node in nodes:
        await settle_day(stage, TRIES)
        async with stage.fault(Replace(node, by=stage.rng.choice((signal.SIGTERM, signal.SIGKILL)))):
            await stage.settle()
        if stage.smoke:
            continue
        for _ in range(2):
            async with stage.fault(Kill(await stage.rig.leader())):
                await stage.trade()
            await stage.settle()
        async with stage.fault(Kill(await stage.rig.follower())):
            await fall_behind(stage, "a follower")  # the snapshot it receives may come from the other release
        await stage.settle()
        if node != nodes[-1]:
            async with stage.fault(Replace(node, earlier)):
                await stage.trade()
            async with stage.fault(Replace(node)):
                await stage.settle()
    await operate(stage, "upgrade")
    async with stage.fault(Outdate(await stage.rig.follower(), earlier)):
        if not stage.smoke:
            await fall_behind(stage, "the outdated node")
    async with stage.fault(Kill(await stage.rig.leader())):
        await settle_day(stage, TRIES)
        await stage.trade()
    await stage.settle()


SCENARIOS = (
    Scenario(
        "S25",
        "upgrade from the last release",
        "Nodes restart on this release one by one, with crashes and downgrades; then the rules level is raised.",
        upgrade,
        needs=frozenset({"releases"}),
        overrides=SHORT_LOGS,
    ),
)
