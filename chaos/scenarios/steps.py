"""Scenarios that are a list of named faults: `client`, and those that users write (`chaos.scenarios.files`)."""

from __future__ import annotations

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

import trio

from chaos.context import ScenarioContext
from chaos.faults import Fault
from chaos.faults.orders import DelayReply, DropCancel, DropReply, DropRequest, InsteadOfReply, Silence
from chaos.faults.process import Kill, Pause
from chaos.faults.tcp import Hold, HoldAll
from chaos.program.session import LATE_REPLY_S
from chaos.scenarios import processes
from chaos.scenarios.scenario import Scenario

# Each fault's default length in seconds, or None if it has no length.
FAULTS: Final[Mapping[str, float | None]] = {
    "drop-request": None,
    "drop-reply": None,
    "drop-cancel": None,
    "delay-reply": LATE_REPLY_S,  # at most; by default it ends when the program gives up
    "silence": None,
    "kill": 2.0,
    "pause": 3.0,
    "isolate": 3.0,
    "lose-majority": 3.0,
}
_ON_ORDERS: Final = ("drop-request", "drop-reply", "delay-reply", "silence")
NEED_A_PROGRAM: Final = (*_ON_ORDERS, "drop-cancel")
ON_A_NODE: Final = ("kill", "pause", "isolate")
NODES: Final = ("leader", "follower", "n1", "n2", "n3")
# Saved runs name a fault after its mechanism. The terminal uses the names above.
FAULT_NAMES: Final = {
    "lost request": "drop-request",
    "lost reply": "drop-reply",
    "lost cancel": "drop-cancel",
    "late reply": "delay-reply",
    "silent connection": "silence",
    "SIGKILL": "kill",
    "SIGSTOP": "pause",
    "held connections": "isolate",
    "lost majority": "lose-majority",
}
COMMIT_S: Final = 0.1  # the head start of the program's order over the request that shows that it has committed


@dataclass(frozen=True, slots=True)
class Step:
    fault: str  # a key of `FAULTS`
    at: float = 0.0  # the earliest time, in seconds since the scenario began
    seconds: float | None = None  # None for the default
    node: str = "leader"  # one of `NODES`


async def follow(steps: Sequence[Step], stage: ScenarioContext) -> None:
    """Inject the faults one at a time. The cluster recovers after each."""
    began = trio.current_time()
    for step in steps:
        await trio.sleep_until(began + step.at)
        if step.fault == "drop-cancel":
            await _drop_cancel(stage, math.inf)
            continue
        async with stage.fault(await _fault(step, stage)):
            if step.fault == "silence" and stage.program is not None:
                await stage.program.wait_until_it_gives_up()
            elif step.fault == "delay-reply" and stage.program is not None and step.seconds is None:
                await stage.program.wait_for_timeout()
            else:
                await trio.sleep(step.seconds or FAULTS[step.fault] or 0)
        await _recover(stage)


async def _recover(stage: ScenarioContext) -> None:
    await stage.settle()
    await trio.sleep(1)  # so that the next fault does not meet the retry


async def _drop_cancel(stage: ScenarioContext, wait_s: float) -> None:
    """Drop the program's next cancel. If none comes in time, drop the first one that it sends as it exits."""
    program = stage.program
    assert program is not None
    program.owes_cancel = not await program.catch_cancel(wait_s)
    if not program.owes_cancel:
        async with stage.fault(DropCancel(program.tap)):
            pass
        await _recover(stage)


def _target(node: str, leader: str, stage: ScenarioContext) -> str:
    if node == "leader":
        return leader
    if node == "follower":
        return stage.rng.choice([other.name for other in stage.rig.config.nodes if other.name != leader])
    return node


async def _fault(step: Step, stage: ScenarioContext) -> Fault:
    name = step.fault
    program = stage.program
    if program is not None:
        await program.catch()  # first, because the leader may change while a slow program thinks
    leader = await stage.rig.leader()
    if name == "lose-majority":
        return HoldAll([node.name for node in stage.rig.config.nodes])
    target = _target(step.node, leader, stage)
    if name in ("pause", "isolate"):
        return Pause(target) if name == "pause" else Hold([target])
    if program is None or target != leader:  # a follower's death loses no reply
        return Kill(target)
    lost = DropReply(program.tap, partial(stage.trade, COMMIT_S))
    faults: dict[str, Fault] = {
        "drop-request": DropRequest(program.tap),
        "drop-reply": lost,
        "delay-reply": DelayReply(program.tap),
        "silence": Silence(program.tap),
        "kill": InsteadOfReply(lost, Kill(leader)),
    }
    return faults[name]


async def _what_clients_meet(stage: ScenarioContext) -> None:
    began = trio.current_time()
    await follow([Step(name) for name in stage.some((*_ON_ORDERS, "kill", "lose-majority"))], stage)
    if stage.program is not None and not stage.smoke:
        # A program that has cancelled in this time will probably do so again in as much.
        await _drop_cancel(stage, trio.current_time() - began if stage.program.tap.has_cancelled else 0)


CLIENT: Final = Scenario(
    "client",
    "what a trading program meets",
    "Your program meets a lost request, a lost reply, a late reply, a silent connection, a killed leader, a short "
    "loss of the majority and, if it cancels orders, a lost cancel.",
    _what_clients_meet,
    needs=frozenset({"proxy"}),
    fault_names=FAULT_NAMES,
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
            script=partial(follow, [Step("isolate", seconds=5)]),
        ),
    )
}
