"""Builds the fault (`chaos.faults`) for a step of a scenario file."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from itertools import product
from typing import Final

from chaos.context import ScenarioContext
from chaos.faults import Fault
from chaos.faults.clock import ClockJump
from chaos.faults.deposed import IsolateAndKill, IsolateAndPause
from chaos.faults.disk import FullDisk, PowerLoss, SlowSyncs
from chaos.faults.network import Loss, OneWay
from chaos.faults.orders import DelayReply, DropCancel, DropReply, DropRequest, InsteadOfReply, Silence
from chaos.faults.process import Kill, KillAll, Pause, Stop
from chaos.faults.revocation import RevokeAndKill
from chaos.faults.several import Several
from chaos.faults.syncs import HeldSyncs
from chaos.faults.tcp import Cut, Hold, HoldAll, Reset, RoundTrip
from chaos.faults.transfer import Transfer
from chaos.load.traffic import Traffic
from chaos.scenarios.targets import Step

COMMIT_S: Final = 0.1  # the head start of the program's order over the request that shows that it has committed

_ON_NODES: Final[Mapping[str, Callable[[Step, list[str]], Fault]]] = {
    "kill": lambda step, _: Several([Kill(node) for node in step.nodes]),
    "pause": lambda step, _: Several([Pause(node) for node in step.nodes]),
    "isolate": lambda step, _: Hold(step.nodes),
    "lose-majority": lambda _, names: HoldAll(names),
    "cut": lambda step, _: Cut(step.nodes, step.to),
    "stop": lambda step, _: Several([Stop(node) for node in step.nodes]),
    "kill-all": lambda step, _: KillAll(step.nodes, one_by_one=False),
    "transfer": lambda step, _: Transfer(step.nodes[0]),
    "delay": lambda step, _: RoundTrip(step.nodes, step.ms / 1000),
    "reset": lambda step, _: Several([Reset(node) for node in step.nodes]),
    "hang-disk": lambda step, _: HeldSyncs(step.nodes),
    "clock": lambda step, _: Several([ClockJump(node, step.offset) for node in step.nodes]),
    "slow-disk": lambda step, _: Several([SlowSyncs(node, step.ms / 1000) for node in step.nodes]),
    "fill-disk": lambda step, _: Several([FullDisk(node) for node in step.nodes]),
    "power-loss": lambda step, _: PowerLoss(step.nodes),
    "lose-packets": lambda step, _: Loss(step.percent / 100),
    "one-way": lambda step, _: Several([OneWay(source, to) for source, to in product(step.nodes, step.to)]),
}
# These watch the test clients.
_ON_LEADER: Final[Mapping[str, Callable[[str, Traffic], Fault]]] = {
    "isolate-and-kill": IsolateAndKill,
    "isolate-and-pause": IsolateAndPause,
    "revoke-and-kill": RevokeAndKill,
}


def fault_of(step: Step, leader: str | None, stage: ScenarioContext, *, can_commit: bool) -> Fault:
    """Return the fault for a step whose roles have been replaced with names."""
    if step.fault in _ON_LEADER:
        return _ON_LEADER[step.fault](step.nodes[0], stage.traffic)
    names = [node.name for node in stage.rig.config.nodes]
    if stage.program is None:
        return _ON_NODES[step.fault](step, names)
    tap = stage.program.tap
    lost_reply = DropReply(tap, partial(stage.trade, COMMIT_S))
    on_orders: dict[str, Fault] = {
        "drop-request": DropRequest(tap),
        "drop-reply": lost_reply,
        "drop-cancel": DropCancel(tap),
        "delay-reply": DelayReply(tap),
        "silence": Silence(tap),
    }
    if step.fault in on_orders:
        return on_orders[step.fault]
    fault = _ON_NODES[step.fault](step, names)
    if step.fault == "kill" and leader in step.nodes and tap.is_holding and can_commit:
        return InsteadOfReply(lost_reply, fault)
    return fault
