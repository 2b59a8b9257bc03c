"""Injects a file's faults into a running cluster, one at a time, and heals each whatever happens."""

from __future__ import annotations

import random
import shlex
from collections.abc import Callable
from pathlib import Path
from typing import Final

import trio

from chaos.attach.commands import HEAL_ATTEMPTS, Commands, variables
from chaos.attach.effects import Effect
from chaos.attach.file import CommandFault, FaultFile
from chaos.faults import NotInjected
from chaos.load.traffic import Stuck, Traffic
from chaos.records.history import Fault, OutageLimit, Phase
from chaos.records.watch import EVERY_S
from node.host.config.loader import ClusterConfig
from node.host.status.cluster_status import Overview, StatusPoller, explain, problems, sync_status

MECHANISM: Final = "command"  # in the history; the checkers must not believe the name that a user gave a fault
CALM_S: Final = 1.0  # of trading before each fault
WHOLE_S: Final = 10.0  # the longest wait for a healthy cluster before a fault


class NotHealed(NotInjected):
    """A fault is still active, so the run must end at once."""


class Injector:
    def __init__(self, config: ClusterConfig, file: FaultFile, poller: StatusPoller, to: Path, seed: int) -> None:
        self.unhealed = ""  # see `Run.unhealed`
        self._config = config
        self._file = file
        self._poller = poller
        self._to = to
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
        history = traffic.history
        self._count += 1
        try:
            before = await self.require_whole()
            node = self._target(fault, before)
        except NotInjected as error:
            history.write(Fault(history.now(), MECHANISM, fault.node, "failed", str(error), fault.name, self._count))
            raise

        def record(phase: Phase, detail: str = "") -> None:
            history.write(Fault(history.now(), MECHANISM, node, phase, detail, fault.name, self._count, (node,)))

        description = f"{fault.name} on {node}"
        commands = Commands(fault, variables(self._config, node), self._to)
        commands.prepare()
        try:
            record("injected")
            failure = await self._cause(fault, commands, Effect(node, before), record)
            if failure:
                record("failed", failure)
        finally:
            problem = await commands.heal()
            if problem:
                self.unhealed = (
                    f"{description} may still be active. Its heal was tried {HEAL_ATTEMPTS} times, and {problem}. "
                    f"Repair the cause, and run: sh {shlex.quote(str(commands.script))}"
                )
            record("unhealed" if problem else "healed")
        if problem:
            raise NotHealed(f"{description} was not healed")
        await self._recover(description, traffic)
        if failure:
            raise NotInjected(f"{description}: {failure}")

    def _target(self, fault: CommandFault, overview: Overview) -> str:
        assert overview.leader is not None
        if fault.node == "leader":
            return overview.leader.node
        if fault.node == "follower":
            followers = sorted(overview.voters - {overview.leader.node})
            if not followers:
                raise NotInjected("the cluster has no follower that votes")
            return self._rng.choice(followers)
        if fault.node not in overview.voters:
            raise NotInjected(f"{fault.node} is not a voter")
        return fault.node

    async def _cause(
        self, fault: CommandFault, commands: Commands, effect: Effect, record: Callable[[Phase, str], None]
    ) -> str:
        """Run the fault's command, and wait for its `seconds`. Return why it failed, or an empty string."""
        evidence = ""

        async def watch() -> None:
            nonlocal evidence
            while not evidence:
                await trio.sleep(EVERY_S)
                evidence = effect.evidence(await self._poller.look())
            record("verified", evidence)

        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch)  # from the start, because the effect may be over when the command returns
            problem = await commands.run()
            if not problem:
                await trio.sleep(fault.seconds)
            nursery.cancel_scope.cancel()
        if problem:
            return f"its command {problem}"
        return "" if evidence else f"it had no visible effect on that node within seconds = {fault.seconds:g}"

    async def _recover(self, what: str, traffic: Traffic) -> None:
        limit_s = self._file.max_recovery
        deadline = trio.current_time() + limit_s
        late = f"max_recovery = {limit_s:g} has passed since the heal of {what}"
        overview = await self._wait_until_whole(limit_s)
        if not overview.is_whole:
            raise Stuck(f"{late}, but {_trouble(overview)}. Check that the heal undoes the fault")
        with trio.move_on_at(max(deadline, trio.current_time() + CALM_S)) as waiting:
            await traffic.workload.acknowledged_after(traffic.history.now())
        if waiting.cancelled_caught:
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
