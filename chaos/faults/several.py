"""One kind of fault on several nodes at once."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import trio

from chaos.faults import Fault
from chaos.lab.harness import Harness


@dataclass(slots=True)
class Several:
    """Faults of one kind that are injected, verified, healed and recorded as one."""

    faults: Sequence[Fault]

    @property
    def name(self) -> str:
        return self.faults[0].name

    @property
    def target(self) -> str:
        return ", ".join(fault.target for fault in self.faults)

    @property
    def affected(self) -> tuple[str, ...]:
        return tuple(node for fault in self.faults for node in fault.affected)

    async def inject(self, harness: Harness) -> None:
        async with trio.open_nursery() as nursery:
            for fault in self.faults:
                nursery.start_soon(fault.inject, harness)

    async def verify(self, harness: Harness) -> str:
        return "; ".join([await fault.verify(harness) for fault in self.faults])

    async def heal(self, harness: Harness) -> None:
        async with trio.open_nursery() as nursery:
            for fault in self.faults:
                nursery.start_soon(fault.heal, harness)
