"""Faults for a running cluster. Each has three steps: inject, verify and heal.

    fault = Kill("n1")
    await fault.inject(harness)
    evidence = await fault.verify(harness)     # NotInjected makes the run invalid
    await fault.heal(harness)

A fault object names its target, holds its own undo state and is used once.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

if TYPE_CHECKING:
    from chaos.lab.harness import Harness


class NotInjected(Exception):
    """There is no evidence that an injected fault took effect, so the chaos run is invalid."""


class OnOneNode:
    """Base class of the faults whose `target` is the name of a node."""

    target: str

    @property
    def affected(self) -> tuple[str, ...]:
        return (self.target,)


class Fault(Protocol):
    """A reversible fault on a running cluster."""

    @property
    def name(self) -> str:
        """The kind of fault, such as `SIGKILL` or `one-way partition`."""

    @property
    def target(self) -> str:
        """The affected nodes, for display: `n1`, `n1 → n2`, `n1, n2 | n3`."""

    @property
    def affected(self) -> tuple[str, ...]:
        """The names of the affected nodes. Empty for a fault of the whole network, or of the user's program."""

    async def inject(self, harness: Harness) -> None:
        """Inject the fault, without waiting for its effects."""

    async def verify(self, harness: Harness) -> str:
        """Confirm that the fault took effect, and return a line of text that describes the evidence. Raises
        NotInjected.
        """

    async def heal(self, harness: Harness) -> None:
        """Undo the fault, without waiting for the cluster to recover."""
