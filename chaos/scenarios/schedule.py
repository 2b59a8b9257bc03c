"""Injects a list of faults, each at its time, and heals each by itself.

A fault waits until the earlier ones have ended and the cluster has recovered, unless it has `overlap`. If one cannot
start, the active ones are healed at once, and the run is invalid.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

import trio

from chaos.context import PROGRESS_TIMEOUT_S, ScenarioContext
from chaos.faults import Fault, NotInjected
from chaos.lab.harness import Harness, NoLeader
from chaos.load.traffic import Stuck
from chaos.program.session import NoMoreOrders
from chaos.records.history import THE_PROGRAM, Majority, Unchecked
from chaos.records.history import Fault as FaultRecord
from chaos.scenarios.injectors import fault_of
from chaos.scenarios.targets import CannotStart, Step, check_overlap, has_majority, with_names, written_overlaps

RETRY_S: Final = 1.0  # after a recovery, so that the next fault does not meet a program's retry
# The longest that an overlapping fault waits for the previous one's verification, and for a program's order.
OVERLAP_WAIT_S: Final = 1.0


async def follow(
    steps: Sequence[Step], stage: ScenarioContext, place_of: Callable[[int], str] = "fault {}".format
) -> None:
    """Inject the faults. `place_of` describes a step's index for an error. Raises NotInjected, NoMoreOrders, Stuck."""
    await _Schedule(stage, place_of).run(steps)


class _Schedule:
    def __init__(self, stage: ScenarioContext, place_of: Callable[[int], str]) -> None:
        self.active: list[_Injection] = []
        self.restarted_at = -math.inf  # by when the nodes of the healed faults are surely back
        self._stage = stage
        self._place_of = place_of
        self._names = [node.name for node in stage.rig.config.nodes]
        self._has_majority = True
        self._needs_recovery = False
        self._heal_now = trio.Event()
        self._ending: Exception | None = None  # why the remaining faults are left out

    async def run(self, steps: Sequence[Step]) -> None:
        began = trio.current_time()
        async with trio.open_nursery() as nursery:
            for index, (step, expected) in enumerate(zip(steps, written_overlaps(steps), strict=True)):
                if not step.overlap:
                    await self._recover()
                if self._ending is not None:
                    break
                await trio.sleep_until(began + step.at)
                try:
                    await self._start(index, step, {earlier: steps[earlier] for earlier in expected}, nursery)
                except NoMoreOrders as error:
                    self._ending = error
                except CannotStart as error:
                    self._give_up(step, self._place_of(index), str(error))
            await self._recover()
        if self._ending is not None:
            raise self._ending  # outside the nursery, which would wrap it in a group

    @property
    def is_disturbed(self) -> bool:
        """Return True if a verified fault is active, or has ended so recently that its nodes may still be starting."""
        return trio.current_time() < self.restarted_at or any(fault.verified.is_set() for fault in self.active)

    def record_majority(self) -> None:
        """Write a history record if the injected faults have just taken the majority away, or given it back."""
        exists = has_majority([fault.step for fault in self.active if not fault.is_healing], self._names)
        if exists != self._has_majority:
            self._has_majority = exists
            history = self._stage.traffic.history
            history.write(Majority(history.now(), exists))

    def _give_up(self, step: Step, place: str, reason: str) -> None:
        history = self._stage.traffic.history
        target = ", ".join(step.nodes) or THE_PROGRAM
        history.write(FaultRecord(history.now(), step.fault, target, "failed", reason, step.fault))
        self._ending = NotInjected(f"{place}: {step.fault} cannot start: {reason}")
        self._heal_now.set()

    async def _recover(self) -> None:
        while self.active:
            await self.active[0].healed.wait()
        if self._needs_recovery:
            self._needs_recovery = False
            await self._stage.settle()
            self.restarted_at = -math.inf
            await trio.sleep(RETRY_S)

    async def _start(self, index: int, step: Step, expected: Mapping[int, Step], nursery: trio.Nursery) -> None:
        """Inject a fault, and leave a task that heals it. By the file's times, it should overlap the steps `expected`.

        Raises CannotStart, NoMoreOrders.
        """
        has_program = self._stage.program is not None
        if step.kind.needs_program:
            check_overlap(step, [fault.step for fault in self.active], self._names, has_program=has_program)
        if not await self._catch_order(step):  # first, because the leader may change while a slow program thinks
            return
        try:
            leader = await self._leader(step)
            active = [fault.step for fault in self.active]
            step = with_names(step, leader, active, self._names, self._stage.rng)
            check_overlap(step, active, self._names, has_program=has_program)
            self._check_running(step)
        except CannotStart:
            if self._stage.program is not None:
                self._stage.program.tap.release()
            raise
        self._note_missed_overlaps(index, step, expected)
        fault = fault_of(step, leader, self._stage, can_commit=self._has_majority)
        injection = _Injection(index, step, fault, self, is_before_recovery=self._needs_recovery)
        self._needs_recovery = True
        nursery.start_soon(self._keep, injection)
        await injection.injected.wait()
        with trio.move_on_after(OVERLAP_WAIT_S):
            await injection.verified.wait()

    def _note_missed_overlaps(self, index: int, step: Step, expected: Mapping[int, Step]) -> None:
        active = {fault.index for fault in self.active}
        missed = " and ".join(other.fault for earlier, other in expected.items() if earlier not in active)
        if missed:
            history = self._stage.traffic.history
            what = f"{step.fault} could start only after {missed} had ended, so that overlap was not tested"
            history.write(Unchecked(history.now(), f"{self._place_of(index)}: {what}"))

    async def _catch_order(self, step: Step) -> bool:
        """Hold back a program's next order or cancel for the fault. Return False if the fault must be left out."""
        program = self._stage.program
        if program is None:
            return True
        if step.fault == "drop-cancel":
            program.owes_cancel = not await program.catch_cancel(math.inf if step.seconds is None else step.seconds)
            return not program.owes_cancel
        if step.kind.needs_program or not self.active:
            await program.catch()
        elif not any(fault.step.kind.needs_program for fault in self.active):
            await program.catch_within(OVERLAP_WAIT_S)
        return True

    async def _leader(self, step: Step) -> str | None:
        """Return the leader if the step needs to know it. Without a majority, do not wait for one."""
        is_beside_program = self._stage.program is not None and step.fault == "kill" and not self.active
        if not (step.has_role or is_beside_program):
            return None
        if not self._has_majority:
            return await self._stage.rig.current_leader()
        try:
            return await self._stage.rig.leader()
        except NoLeader as error:
            if self._needs_recovery:  # which has more time, and fails the run if there is still no leader
                raise CannotStart(str(error)) from None
            raise

    def _check_running(self, step: Step) -> None:
        """Raise CannotStart if there is no process to hit. If the node has crashed, the recovery will report that."""
        for node in step.nodes:
            if "process" in step.kind.groups and not self._stage.rig.cluster.is_running(node):
                raise CannotStart(f"{node} is not running")

    async def _keep(self, injection: _Injection) -> None:
        step, program = injection.step, self._stage.program
        async with self._stage.fault(injection, step.fault, wait_for_order=False):
            if program is not None and step.fault == "silence":
                try:
                    await program.wait_until_it_gives_up()
                except NoMoreOrders as error:
                    self._ending = self._ending or error
            elif program is not None and step.fault == "delay-reply" and step.seconds is None:
                await program.wait_for_timeout()
            elif step.kind.seconds is not None:
                with trio.move_on_at(injection.injected_at + step.length_s):
                    await self._heal_now.wait()
        injection.healed.set()


@dataclass(eq=False, slots=True)
class _Injection:
    """Wraps a fault, to keep the schedule's list of active faults and to allow for the others in that list."""

    index: int
    step: Step  # without roles
    fault: Fault
    schedule: _Schedule
    is_before_recovery: bool  # from an earlier fault
    is_healing: bool = False
    injected_at: float = 0.0
    injected: trio.Event = field(default_factory=trio.Event)
    verified: trio.Event = field(default_factory=trio.Event)
    healed: trio.Event = field(default_factory=trio.Event)

    @property
    def name(self) -> str:
        return self.fault.name

    @property
    def target(self) -> str:
        return self.fault.target

    @property
    def affected(self) -> tuple[str, ...]:
        return self.fault.affected

    async def inject(self, harness: Harness) -> None:
        self.schedule.active.append(self)
        self.schedule.record_majority()
        try:
            await self.fault.inject(harness)
        except Stuck as error:  # the program's order did not commit
            if self.is_before_recovery:
                raise NotInjected(str(error)) from None
            raise
        self.injected_at = trio.current_time()
        self.injected.set()

    async def verify(self, harness: Harness) -> str:
        """Verify the fault. If others may keep its nodes idle, try again until their nodes have had time to restart."""
        while True:
            is_overlapping = self.schedule.is_disturbed
            try:
                evidence = await self.fault.verify(harness)
            except (NotInjected, NoLeader) as error:
                if not (is_overlapping or self.schedule.is_disturbed):
                    raise
                if not self.step.kind.needs_activity:
                    raise NotInjected(str(error)) from None
            else:
                self.verified.set()
                return evidence

    async def heal(self, harness: Harness) -> None:
        self.is_healing = True  # the time that this takes counts as recovery
        self.schedule.record_majority()
        await self.fault.heal(harness)
        self.schedule.active.remove(self)
        self.schedule.restarted_at = trio.current_time() + PROGRESS_TIMEOUT_S
