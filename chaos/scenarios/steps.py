"""The built-in scenarios for a user's program. `client` is a list of the faults that a scenario file can name."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Final

import trio

from chaos.context import ScenarioContext
from chaos.scenarios import processes
from chaos.scenarios.scenario import Scenario
from chaos.scenarios.schedule import follow
from chaos.scenarios.targets import Step

_STEPS: Final = (
    Step("drop-request"),
    Step("drop-reply"),
    Step("delay-reply"),
    Step("silence"),
    Step("kill", nodes=("leader",)),
    Step("lose-majority"),
)


async def _what_clients_meet(stage: ScenarioContext) -> None:
    began = trio.current_time()
    await follow(stage.some(_STEPS), stage)
    if stage.program is not None and not stage.smoke:
        # A program that has cancelled in this time will probably do so again in as much.
        wait_s = trio.current_time() - began if stage.program.tap.has_cancelled else 0
        await follow([Step("drop-cancel", seconds=wait_s)], stage)


CLIENT: Final = Scenario(
    "client",
    "what a trading program meets",
    "Your program meets a lost request, a lost reply, a late reply, a silent connection, a killed leader, a short "
    "loss of the majority and, if it cancels orders, a lost cancel.",
    _what_clients_meet,
    needs=frozenset({"proxy"}),
)
# The scenarios that can run with a program. S05 stalls the leader's connections here, which needs no root.
FOR_PROGRAMS: Final = {
    scenario.id: scenario
    for scenario in (
        CLIENT,
        *processes.SCENARIOS,
        replace(
            CLIENT,
            id="S05",
            name="isolate the leader",
            what="The leader is cut off from the other nodes for five seconds.",
            script=partial(follow, [Step("isolate", seconds=5, nodes=("leader",))]),
        ),
    )
}
