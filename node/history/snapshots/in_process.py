"""Writes a snapshot in the node's own process, on systems where a fork is missing or unsafe.

The node pauses while it encodes and checks its state. A thread then writes and verifies the bytes.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Iterable

import trio

from node.exchange import invariants
from node.exchange.machine import Machine
from node.exchange.snapshots import snapshot
from node.exchange.snapshots.snapshot import Summary
from node.history.snapshots.writer import REASON_MAX, SnapshotFailed, Snapshotter
from node.host.native import fallback


class InProcessSnapshotter(Snapshotter):
    """A `Snapshotter` without a child process, and so without time limits. `cpu_s` is the length of its last pause."""

    async def write(self, machine: Machine, fd: int, before: Callable[[], Iterable[bytes]] = tuple) -> Summary:
        began = time.perf_counter()
        try:
            views = list(before())
            state = list(machine.snapshot())
            broken = invariants.violation(machine)
            self._checked(broken)
            if broken:
                Machine.restore(state)  # a snapshot that does not load must fail, so that the node keeps its log
            self.cpu_s = time.perf_counter() - began
            return await trio.to_thread.run_sync(_store, fd, views, state)
        except Exception as error:
            fallback.report(error, fatal=True)
            raise SnapshotFailed(f"{type(error).__name__}: {error}"[:REASON_MAX]) from error


def _store(fd: int, views: list[bytes], state: list[bytes]) -> Summary:
    for chunk in (*views, *state):
        rest = memoryview(chunk)
        while rest:
            rest = rest[os.write(fd, rest) :]
    return snapshot.verify(state)
