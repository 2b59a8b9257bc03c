"""A fault that crashes a node at a named point (a failpoint) in the processing of a command."""

from __future__ import annotations

import signal
from dataclasses import dataclass
from typing import Final

import trio

from chaos.faults import NotInjected, OnOneNode
from chaos.lab.harness import Harness
from chaos.lab.node_control import REACHED, Point

REACH_TIMEOUT_S: Final = 20.0  # the node must be the leader and receive a command within this time


@dataclass(slots=True)
class EndAt(OnOneNode):
    """A fault in which the node kills itself with SIGKILL when the next command reaches the failpoint `point`. The node
    must be the leader and receive traffic.
    """

    target: str
    point: Point

    @property
    def name(self) -> str:
        return f"SIGKILL {self.point}"

    async def inject(self, harness: Harness) -> None:
        path = harness.end_path(self.target)
        path.with_suffix(REACHED).unlink(missing_ok=True)
        path.write_text(self.point, "utf-8")

    async def verify(self, harness: Harness) -> str:
        """Wait up to `REACH_TIMEOUT_S` for the node to reach the failpoint."""
        with trio.move_on_after(REACH_TIMEOUT_S):
            while harness.cluster.is_running(self.target):  # noqa: ASYNC110 (another process)
                await trio.sleep(0.01)
        reached = harness.end_path(self.target).with_suffix(REACHED)
        if harness.cluster.exit_status(self.target) != -signal.SIGKILL or not reached.exists():
            raise NotInjected(f"{self.target} did not reach the failpoint {self.point!r}")
        return f"{self.target} killed itself {reached.read_text('utf-8')}"

    async def heal(self, harness: Harness) -> None:
        harness.end_path(self.target).unlink(missing_ok=True)
        if not harness.cluster.is_running(self.target):
            harness.cluster.start(self.target)
