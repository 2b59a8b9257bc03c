"""A fault in which syncs hang or take seconds, while writes still reach the page cache.

A FUSE disk cannot do this: the kernel locks a file during its sync, so the next write would block the node's event loop
and the fault would look like a paused process. `chaos.node` holds the syncs back instead.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from math import inf
from typing import Final

import trio

from chaos.faults import NotInjected
from chaos.lab.harness import Harness
from chaos.lab.node_control import REACHED

REACH_TIMEOUT_S: Final = 20.0  # every node syncs for every command


@dataclass(slots=True)
class HeldSyncs:
    """A fault that delays every sync of `nodes` by `seconds`, by default until it is healed. Needs "failpoints"."""

    nodes: Sequence[str]
    seconds: float = inf

    @property
    def name(self) -> str:
        return "hung disk" if self.seconds == inf else "very slow disk"

    @property
    def target(self) -> str:
        return ", ".join(self.nodes)

    @property
    def affected(self) -> tuple[str, ...]:
        return tuple(self.nodes)

    async def inject(self, harness: Harness) -> None:
        for node in self.nodes:
            path = harness.syncs_path(node)
            path.with_suffix(REACHED).unlink(missing_ok=True)
            path.write_text(str(self.seconds), "utf-8")

    async def verify(self, harness: Harness) -> str:
        """Wait until a sync of each node is being held."""
        with trio.move_on_after(REACH_TIMEOUT_S):
            for node in self.nodes:
                while not harness.syncs_path(node).with_suffix(REACHED).exists():  # noqa: ASYNC110 (another process)
                    await trio.sleep(0.01)
            return f"a sync of {self.target} is held"
        raise NotInjected(f"{self.target} did not hit the disk fault within {REACH_TIMEOUT_S:g} s")

    async def heal(self, harness: Harness) -> None:
        for node in self.nodes:
            harness.syncs_path(node).unlink()
