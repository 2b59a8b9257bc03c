"""The context that a chaos scenario's script receives: the cluster, its clients, a seeded random generator, and a
method that injects and records faults.
"""

from __future__ import annotations

import random
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING, Final, TypeVar

import trio

from chaos.faults import Fault, NotInjected
from chaos.lab.harness import Harness
from chaos.load.traffic import Stuck, Traffic
from chaos.records.history import Fault as FaultRecord
from chaos.records.history import Phase

if TYPE_CHECKING:
    from chaos.program.session import Session

PROGRESS_TIMEOUT_S: Final = 30.0  # far above any threshold; a longer wait counts as stuck
LEADER, FOLLOWER = 0, 1  # indexes into `ScenarioContext.nodes`

T = TypeVar("T")


@dataclass(slots=True)
class ScenarioContext:
    """Gives a chaos scenario's script access to the cluster and its clients. If `smoke` is set, the script should run
    its shortest version.
    """

    rig: Harness
    traffic: Traffic
    rng: random.Random
    smoke: bool
    program: Session | None = None  # a user's program, if one is under test
    _active: int = 0  # faults that are not healed yet
    _injected: int = 0

    def some(self, options: Sequence[T]) -> list[T]:
        """Return the given choices shuffled by the run's seed. A short (smoke) run gets only the first of them."""
        drawn = self.rng.sample(options, len(options))
        return drawn[:1] if self.smoke else drawn

    async def nodes(self) -> list[str]:
        """Return the leader, followed by the other nodes in seeded random order."""
        leader = await self.rig.leader()
        others = [node.name for node in self.rig.config.nodes if node.name != leader]
        return [leader, *self.rng.sample(others, len(others))]

    def note(self, text: str) -> None:
        self.traffic.history.note(text)

    @asynccontextmanager
    async def fault(self, fault: Fault, label: str = "", *, wait_for_order: bool = True) -> AsyncIterator[None]:
        """Inject and verify a fault, and heal it when the block ends. `label` is its name in a scenario file. Raises
        NotInjected.

        With a user's program, the first of overlapping faults waits for one of its orders, and meets it. Raises
        NoMoreOrders. After an exception the fault is not healed, because the run ends and the harness cleans up.
        """
        if self.program is not None and wait_for_order and not self._active:
            await self.program.catch()
        self._active += 1
        self._injected += 1
        history, number = self.traffic.history, self._injected

        def record(phase: Phase, detail: str = "") -> None:
            nodes = fault.affected
            history.write(FaultRecord(history.now(), fault.name, fault.target, phase, detail, label, number, nodes))

        record("injected")
        try:
            await fault.inject(self.rig)
            if self.program is not None:
                self.program.tap.release()
            record("verified", await fault.verify(self.rig))
        except NotInjected as error:
            record("failed", str(error))
            raise
        yield
        await fault.heal(self.rig)
        self._active -= 1
        record("healed")

    async def trade(self, seconds: float = 1.0) -> None:
        """Let the clients trade for `seconds`, then wait until a new request is acknowledged. Raises Stuck."""
        await trio.sleep(seconds)
        asked_s = self.traffic.history.now()
        with trio.move_on_after(PROGRESS_TIMEOUT_S):
            await self.traffic.workload.acknowledged_after(asked_s)
            return
        raise Stuck(f"no request sent after {asked_s:.1f} s was acknowledged within {PROGRESS_TIMEOUT_S:g} s")

    async def settle(self) -> None:
        """Wait until all running nodes follow one leader and clients make progress. Raises LocalClusterError, Stuck."""
        await self.rig.ready()
        await self.trade(0.2)
