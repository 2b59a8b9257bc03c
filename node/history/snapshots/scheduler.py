"""Schedules snapshots by replay time, to keep restarts short.

A restarting node replays the log after its newest snapshot. `consensus.snapshotting.snapshots` triggers a snapshot by
entry count, to limit the log, but an entry may hold one order or five hundred. This scheduler uses the CPU time spent
applying entries instead, and takes a snapshot before a replay would become slow. It limits the total cost of snapshots
to about a tenth of the time spent applying. Packed trades cost almost no CPU time to write, so their size delays a
snapshot too, which spares the disk.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

import trio

from consensus.errors import ConsensusError, Fatal
from consensus.loop.ticks import next_tick
from node.history.store import History
from storage.errors import StorageError

log = logging.getLogger(__name__)

REPLAY_S: Final = 3.0  # CPU time of replay at which a snapshot is due
# Replay time must also exceed this multiple of the CPU time of the last snapshot's child process. The node itself
# spends almost as much again, on copied pages and the file's checksum.
REPLAY_FACTOR: Final = 20
PACKED_BYTES_PER_REPLAY_S: Final = 1_500_000  # a snapshot waits for a second of replay time per this many packed bytes
POLL_S: Final = 1.0
RETRY_S: Final = 60.0
SLICE_S: Final = 0.005  # time slice for building rows


class Applied(Protocol):
    """The measurements that decide when the next snapshot is due: the CPU time that a restart would spend replaying the
    log, and the CPU time that the last snapshot took.
    """

    @property
    def replay_s(self) -> float:
        """The CPU time spent applying entries since the last snapshot."""
        ...

    @property
    def snapshot_s(self) -> float:
        """CPU time of the last snapshot; 0 before the first."""
        ...


class SnapshotScheduler:
    """The snapshot scheduler of one node. It runs once the node has replayed its log."""

    def __init__(
        self,
        applied: Applied,
        history: History,
        take: Callable[[], Awaitable[int]],
        turn: Callable[[], Awaitable[None]] = trio.lowlevel.checkpoint,
        packed_bytes: Callable[[], int] = lambda: 0,
    ) -> None:
        """Create the snapshot scheduler. The callback `take` writes a snapshot and returns its log index, or raises
        ConsensusError. The callback `turn` waits until no other node is writing one. `packed_bytes` returns the size of
        the packed trades.
        """
        self._turn = turn
        self._packed_bytes = packed_bytes
        self._applied = applied
        self._history = history
        self._take = take

    def due(self) -> bool:
        for_cpu_s = REPLAY_FACTOR * self._applied.snapshot_s
        for_disk_s = self._packed_bytes() / PACKED_BYTES_PER_REPLAY_S
        return self._applied.replay_s > max(REPLAY_S, for_cpu_s, for_disk_s)

    async def run(self) -> None:
        """Take snapshots when they are due. Raises Fatal if the history cannot be written."""
        while True:
            await trio.sleep_until(next_tick(POLL_S))
            if not self.due():
                continue
            await self._turn()
            if not self.due():  # consensus has taken one meanwhile
                continue
            try:
                await self._make_rows()
                await self._take()
            except StorageError as error:
                raise Fatal(str(error)) from error
            except ConsensusError as error:
                log.warning("no snapshot was taken, so a restart of this node would take longer than usual: %s", error)
                await trio.sleep(RETRY_S)

    async def _make_rows(self) -> None:
        """Build the pending history rows in short time slices before a snapshot.

        A snapshot needs up-to-date K-line bars, and would otherwise block the node to process the whole backlog at
        once.
        """
        while True:
            end = time.perf_counter() + SLICE_S
            if self._history.drain(until=lambda end=end: time.perf_counter() >= end):  # type: ignore[misc]
                return
            await trio.lowlevel.checkpoint()
