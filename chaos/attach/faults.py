"""Injects a file's faults into a running cluster, one at a time, and heals each whatever happens.

An exit status proves nothing. A fault counts once its effect is seen, and a heal once the nodes have recovered.
"""

from __future__ import annotations

import random
import shlex
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import trio

from chaos.attach.commands import HEAL_ATTEMPTS, Commands, on_all, save_heal_script, variables
from chaos.attach.effects import Effect, not_rebooted
from chaos.attach.file import ALL, CommandFault, FaultFile
from chaos.attach.slowdown import Slowdown
from chaos.faults import NotInjected
from chaos.load.traffic import Stuck, Traffic
from chaos.records import directory
from chaos.records.history import POWER_CUT, Fault, History, OutageLimit, Phase
from chaos.records.watch import EVERY_S
from node.host.config.loader import ClusterConfig
from node.host.status.cluster_status import Overview, StatusPoller, explain, problems, sync_status

MECHANISM: Final = "command"  # in the history; the checkers must not believe the name that a user gave a fault
CALM_S: Final = 1.0  # of trading before each fault
WHOLE_S: Final = 10.0  # the longest wait for a healthy cluster before a fault, and after an interruption


class NotHealed(NotInjected):
    """A fault is still active, so the run must end at once."""


@dataclass(slots=True)
class _Active:
    """One injection of a fault."""

    fault: CommandFault
    nodes: tuple[str, ...]
    number: int
    before: Overview
    slowdown: Slowdown
    history: History

    @property
    def description(self) -> str:
        return f"{self.fault.name} on {', '.join(self.nodes)}"

    def record(self, phase: Phase, detail: str = "") -> None:
        mechanism = POWER_CUT if self.fault.power_cut else MECHANISM
        target, label = ", ".join(self.nodes), self.fault.name
        self.history.write(Fault(self.history.now(), mechanism, target, phase, detail, label, self.number, self.nodes))


class Injector:
    def __init__(self, config: ClusterConfig, file: FaultFile, poller: StatusPoller, to: Path, seed: int) -> None:
        self.unhealed = ""  # see `Run.unhealed`
        self._config = config
        self._file = file
        self._poller = poller
        self._to = to
        self._script = to / directory.HEAL_SCRIPT
        self._rng = random.Random(seed)  # noqa: S311 (a seeded run)
        self._count = 0

    async def require_whole(self) -> Overview:
        """Return the status of the healthy cluster. Raises NotInjected."""
        overview = await self._wait_until_whole(WHOLE_S)
        if not overview.is_whole:
            raise NotInjected(f"a fault needs a cluster in which every voter is in sync, but {_trouble(overview)}")
        return overview

    async def run(self, traffic: Traffic, seconds: float) -> None:
        """Inject the faults, and repeat them until `seconds` have passed. Raises NotInjected, NotHealed, Stuck."""
        history = traffic.history
        end_s = history.now() + seconds
        await trio.sleep(CALM_S)
        if self._file.max_outage is not None:
            history.write(OutageLimit(history.now(), self._file.max_outage))
        while True:
            for fault in self._file.faults:
                await self._inject(fault, traffic)
            if history.now() >= end_s:
                return

    async def _inject(self, fault: CommandFault, traffic: Traffic) -> None:
        active = await self._prepare(fault, traffic)
        targets = [variables(self._config, node) for node in active.nodes]
        commands = [Commands(fault, values, self._to) for values in targets]
        save_heal_script(self._script, fault, targets)
        try:
            for command in commands:
                command.prepare()
            active.record("injected")
            failure = await self._cause(active, commands)
            if failure:
                active.record("failed", failure)
        except BaseException:
            with trio.CancelScope(shield=True), suppress(NotHealed, Stuck):  # `unhealed` reports both
                await self._heal(active, commands, WHOLE_S)
            raise
        await self._heal(active, commands, self._file.max_recovery)
        if fault.power_cut and not failure:
            failure = await self._verify_power_cut(active)
        await self._wait_for_write(active, traffic)
        if failure:
            raise NotInjected(f"{active.description}: {failure}")

    async def _prepare(self, fault: CommandFault, traffic: Traffic) -> _Active:
        history = traffic.history
        self._count += 1
        try:
            before = await self.require_whole()
            nodes = self._targets(fault, before)
            unknown = [view.node for view in before.views if view.node in nodes and not view.boot_id]
            if fault.power_cut and unknown:
                raise NotInjected(f"{unknown[0]} reports no boot id; a power cut needs Linux, and 0.21.0 or later")
        except NotInjected as error:
            history.write(Fault(history.now(), MECHANISM, fault.node, "failed", str(error), fault.name, self._count))
            raise
        slowdown = Slowdown(nodes, before, traffic.workload.latencies, history.now())
        return _Active(fault, nodes, self._count, before, slowdown, history)

    def _targets(self, fault: CommandFault, overview: Overview) -> tuple[str, ...]:
        assert overview.leader is not None
        if fault.node == ALL:
            return tuple(node.name for node in self._config.nodes)
        if fault.node == "leader":
            return (overview.leader.node,)
        if fault.node == "follower":
            followers = sorted(overview.voters - {overview.leader.node})
            if not followers:
                raise NotInjected("the cluster has no follower that votes")
            return (self._rng.choice(followers),)
        if fault.node not in overview.voters:
            raise NotInjected(f"{fault.node} is not a voter")
        return (fault.node,)

    async def _cause(self, active: _Active, commands: Sequence[Commands]) -> str:
        """Run the fault's command, and wait for its `seconds`. Return why it failed, or an empty string."""
        fault = active.fault
        is_verified = False

        async def watch() -> None:
            nonlocal is_verified
            active.record("verified", await self._wait_for_effect(active))
            is_verified = True

        async with trio.open_nursery() as nursery:
            if not fault.power_cut:  # its evidence comes after the heal
                nursery.start_soon(watch)  # from the start, because the effect may be over when the command returns
            problem = await on_all([command.run for command in commands])
            if not problem:
                await trio.sleep(fault.seconds)
            nursery.cancel_scope.cancel()
        if problem:
            return f"its command {problem}"
        return "" if is_verified or fault.power_cut else f"it had no visible effect within seconds = {fault.seconds:g}"

    async def _wait_for_effect(self, active: _Active) -> str:
        """Return the evidence, once each of the fault's nodes has shown an effect or the cluster has slowed down."""
        hits_all = len(active.nodes) == len(self._config.nodes)
        effects = {node: Effect(node, active.before, hits_all=hits_all) for node in active.nodes}
        found = dict.fromkeys(active.nodes, "")
        while True:
            await trio.sleep(EVERY_S)
            overview = await self._poller.look()
            found = {node: evidence or effects[node].evidence(overview) for node, evidence in found.items()}
            if all(found.values()):
                return "; ".join(found.values())
            if slower := active.slowdown.evidence(overview, active.history.now()):
                return slower

    async def _heal(self, active: _Active, commands: Sequence[Commands], limit_s: float) -> None:
        """Run the heal, and wait for the nodes to recover. Raises NotHealed, Stuck."""
        advice = f"sh {shlex.quote(str(self._script))}"
        with trio.CancelScope(shield=True):
            problem = await on_all([command.heal for command in commands])
        if problem:
            self.unhealed = (
                f"{active.description} may still be active. Its heal was tried {HEAL_ATTEMPTS} times, and {problem}. "
                f"Repair the cause, and run: {advice}"
            )
            active.record("unhealed")
            raise NotHealed(f"{active.description} was not healed")
        healed_s = active.history.now()
        with trio.CancelScope(shield=True):  # an interruption must not hide a recovery
            trouble = await self._remainder(active, healed_s)
        try:
            if trouble:
                active.history.note(f"waiting up to {limit_s:g} s for the nodes to recover; to heal again: {advice}")
            while trouble and active.history.now() - healed_s < limit_s:
                await trio.sleep(EVERY_S)
                trouble = await self._remainder(active, healed_s)
        finally:
            if trouble:
                self.unhealed = (
                    f"{active.description} may still be active. Its heal succeeded, but {trouble}. "
                    f"Undo the fault by hand, or correct the heal in the script and run: {advice}"
                )
            else:
                self._script.unlink(missing_ok=True)
            active.record("unhealed" if trouble else "healed")
        if trouble:
            late = f"max_recovery = {limit_s:g} has passed since the heal of {active.description}"
            raise Stuck(f"{late}, but {trouble}. Check that the heal undoes the fault")

    async def _remainder(self, active: _Active, healed_s: float) -> str:
        """Return why the cluster has not recovered yet, or an empty string."""
        overview = await self._poller.look()
        if not overview.is_whole:
            return _trouble(overview)
        return active.slowdown.remainder(overview, healed_s, active.history.now())

    async def _verify_power_cut(self, active: _Active) -> str:
        """Return why the fault was no power cut, or an empty string."""
        running = not_rebooted(active.nodes, active.before, await self._wait_until_whole(WHOLE_S))
        if running:
            failure = f"the machine of {', '.join(running)} has no new boot id, so it did not lose its power"
            active.record("failed", failure)
            return failure
        active.record("verified", "each machine has started again, with a new boot id")
        return ""

    async def _wait_for_write(self, active: _Active, traffic: Traffic) -> None:
        limit_s = self._file.max_recovery
        with trio.move_on_after(limit_s) as waiting:
            await traffic.workload.acknowledged_after(traffic.history.now())
        if waiting.cancelled_caught:
            late = f"max_recovery = {limit_s:g} has passed since the heal of {active.description}"
            raise Stuck(f"{late}, but no new write was acknowledged")
        await trio.sleep(CALM_S)

    async def _wait_until_whole(self, seconds: float) -> Overview:
        """Return the first overview in which every voter is in sync, or else the last one."""
        deadline = trio.current_time() + seconds
        while True:
            overview = await self._poller.look()
            if overview.is_whole or trio.current_time() >= deadline:
                return overview
            await trio.sleep(EVERY_S)


def _trouble(overview: Overview) -> str:
    faults = [f"{name}: {fault}" for name, fault in overview.member_faults.items()]
    parts = [problems(overview.results), *faults, sync_status(overview), explain(overview)]
    return "the status is: " + "; ".join(filter(None, parts))
