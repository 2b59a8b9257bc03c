"""A simulated out-of-memory kill."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

import psutil
import trio

from chaos.faults import NotInjected, OnOneNode
from chaos.lab.harness import Harness

GROWTH_TIMEOUT_S: Final = 60.0
_LOOK_S: Final = 0.002
_PAGE: Final = os.sysconf("SC_PAGE_SIZE")


@dataclass(slots=True)
class OutOfMemory(OnOneNode):
    """A fault that kills a process with SIGKILL once the memory of the node and its children has grown by `more_bytes`.
    Shared pages count once per process.

    The victim has the highest `oom_score`. During a snapshot, that is the child writing it, once the child has raised
    its score. This works like a user-space OOM killer (systemd-oomd, earlyoom). The kernel's would need a memory
    cgroup, which this process does not own.
    """

    target: str
    more_bytes: int
    name: str = field(default="out of memory", init=False)
    _evidence: str = field(default="", init=False)

    async def inject(self, harness: Harness) -> None:
        """Wait until the node's memory use has grown by `more_bytes`, then kill the node or one of its child processes.

        Raises NotInjected if that takes longer than `GROWTH_TIMEOUT_S`.
        """
        node = harness.cluster.pid(self.target)
        limit = _held(node) + self.more_bytes
        with trio.move_on_after(GROWTH_TIMEOUT_S):
            while (held := _held(node)) <= limit:  # noqa: ASYNC110 (another process)
                await trio.sleep(_LOOK_S)
            child = _kill_a_child(node)
            if child is None:
                harness.cluster.kill(self.target)
            who = self.target if child is None else f"process {child}, a child of {self.target},"
            self._evidence = f"{who} was killed at {held >> 20} MiB; the limit was {limit >> 20} MiB"
            return
        raise NotInjected(
            f"the out-of-memory kill never triggered: {self.target} holds {_held(node) >> 20} MiB; the limit is "
            f"{limit >> 20} MiB"
        )

    async def verify(self, harness: Harness) -> str:
        if not self._evidence:
            raise NotInjected(f"no process of {self.target} was killed for using too much memory")
        return self._evidence

    async def heal(self, harness: Harness) -> None:
        if not harness.cluster.is_running(self.target):
            harness.cluster.start(self.target)


def _kill_a_child(node: int) -> int | None:
    """Kill a child process of the node if its OOM score is higher than the node's own, and return its pid."""
    scores = {pid: _oom_score(pid) for pid in (node, *_children(node))}
    victim = max(scores, key=scores.__getitem__)
    if victim == node:
        return None
    try:
        process = psutil.Process(victim)
        if process.ppid() != node:  # the pid was reused
            return None
        process.kill()
    except psutil.NoSuchProcess:
        return None
    return victim


def _oom_score(pid: int) -> int:
    try:
        return int(Path(f"/proc/{pid}/oom_score").read_text("ascii"))
    except OSError:
        return -1


def _held(pid: int) -> int:
    """Return the resident bytes of a process and its children, ignoring any that have exited."""
    total = 0
    for one in (pid, *_children(pid)):
        try:
            total += int(Path(f"/proc/{one}/statm").read_text("ascii").split()[1]) * _PAGE
        except OSError, IndexError:
            continue
    return total


def _children(pid: int) -> list[int]:
    try:
        tasks = Path(f"/proc/{pid}/task").iterdir()
        return [int(child) for task in tasks for child in (task / "children").read_text("ascii").split()]
    except OSError:
        return []
