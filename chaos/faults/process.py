"""Process faults: SIGKILL, SIGSTOP, SIGTERM, and SIGKILL of all nodes."""

from __future__ import annotations

import signal
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import trio

from chaos.faults import NotInjected, OnOneNode
from chaos.lab.harness import Harness
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import describe_exit

ANSWER_TIMEOUT_S: Final = 20.0  # time for a restarted node's API server to respond
STOPPED_TIMEOUT_S: Final = 15.0  # a process stops only after its pending call to a slow FUSE disk


@dataclass(slots=True)
class Kill(OnOneNode):
    """A fault that kills a node with SIGKILL, which leaves its unsynced writes in the page cache. Healing restarts it
    on the same directory.
    """

    target: str
    name: str = field(default="SIGKILL", init=False)

    async def inject(self, harness: Harness) -> None:
        harness.kept_down.add(self.target)
        await kill_node(harness, self.target)

    async def verify(self, harness: Harness) -> str:
        return _ended_by(harness, self.target, -signal.SIGKILL)

    async def heal(self, harness: Harness) -> None:
        harness.kept_down.discard(self.target)
        harness.cluster.start(self.target)


@dataclass(slots=True)
class Stop(OnOneNode):
    """A fault that stops a node gracefully with SIGTERM, as in a rolling restart."""

    target: str
    name: str = field(default="SIGTERM", init=False)

    async def inject(self, harness: Harness) -> None:
        harness.kept_down.add(self.target)
        await harness.cluster.stop(self.target)

    async def verify(self, harness: Harness) -> str:
        return _ended_by(harness, self.target, 0)

    async def heal(self, harness: Harness) -> None:
        harness.kept_down.discard(self.target)
        harness.cluster.start(self.target)


@dataclass(slots=True)
class Pause(OnOneNode):
    """A fault that freezes a node with SIGSTOP until it is healed. The node's connections stay open."""

    target: str
    name: str = field(default="SIGSTOP", init=False)

    async def inject(self, harness: Harness) -> None:
        harness.cluster.pause(self.target)

    async def verify(self, harness: Harness) -> str:
        pid = harness.cluster.pid(self.target)
        with trio.move_on_after(STOPPED_TIMEOUT_S):
            while _state(pid) != "T":  # noqa: ASYNC110 (a signal takes its time)
                await trio.sleep(0.001)
        state = _state(pid)
        if state != "T":
            raise NotInjected(
                f"SIGSTOP did not take effect: {self.target} (pid {pid}) is in state {state}, not T (stopped)"
            )
        return f"{self.target} (pid {pid}) is in state T (stopped)"

    async def heal(self, harness: Harness) -> None:
        harness.cluster.resume(self.target)


@dataclass(slots=True)
class KillAll:
    """A fault that kills every node with SIGKILL. Healing starts them in `order`, each once the previous one
    responds, or without `one_by_one`, all at once.
    """

    order: Sequence[str]
    one_by_one: bool = True
    name: str = field(default="SIGKILL of all", init=False)

    @property
    def target(self) -> str:
        return ", ".join(self.order)

    @property
    def affected(self) -> tuple[str, ...]:
        return tuple(self.order)

    async def inject(self, harness: Harness) -> None:
        harness.kept_down.update(self.order)
        for node in self.order:  # pause all first, because each kill waits for the exit
            harness.cluster.pause(node)
        for node in self.order:
            await kill_node(harness, node)

    async def verify(self, harness: Harness) -> str:
        left = [node.name for node in harness.config.nodes if harness.cluster.is_running(node.name)]
        if left:
            raise NotInjected(f"{', '.join(left)} still run, although all nodes were sent SIGKILL")
        return "; ".join([_ended_by(harness, node, -signal.SIGKILL) for node in self.order])

    async def heal(self, harness: Harness) -> None:
        harness.kept_down.difference_update(self.order)
        if not self.one_by_one:
            harness.cluster.start(*self.order)
            return
        async with StatusPoller(harness.config) as observer:
            for node in self.order:
                harness.cluster.start(node)
                with trio.move_on_after(ANSWER_TIMEOUT_S):  # the checkers report a node that never responds
                    while (await observer.ask(harness.config.node(node))).view is None:  # noqa: ASYNC110 (another process)
                        await trio.sleep(0.05)


async def kill_node(harness: Harness, node: str) -> None:
    if harness.disks:  # the exit waits for a pending sync, and must not stall the clients and the proxies
        await trio.to_thread.run_sync(harness.cluster.kill, node)
    else:
        harness.cluster.kill(node)


def _ended_by(harness: Harness, node: str, expected: int) -> str:
    status = harness.cluster.exit_status(node)
    if status != expected:
        actual = "still runs" if status is None else f"ended with {describe_exit(status)}"
        raise NotInjected(f"the node did not exit as expected: {node} {actual}, not with {describe_exit(expected)}")
    return f"{node} ended with {describe_exit(status)}"


def _state(pid: int) -> str:
    """Return a process's state letter, such as T for stopped, from /proc/PID/stat."""
    return Path(f"/proc/{pid}/stat").read_text("utf-8").rpartition(") ")[2][0]
