"""A simulated node: the real Raft core and log on a virtual disk, called in the same order as `consensus.replica` calls
them.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Coroutine
from typing import Any

from chaos.sim import disk
from chaos.sim.disk import Marks
from consensus.config import ReplicaConfig
from consensus.core import Core
from consensus.log.recovery import open_node
from consensus.network import wire
from consensus.protocol.peers import Peer
from consensus.snapshotting.disk_jobs import DiskJob
from storage.errors import StorageError
from storage.snapshot_store import Draft, Snapshot
from storage.wal import SEGMENT_BYTES, SyncJob


class SimNode:
    """The consensus core and log of one simulated node, from start to stop. The caller decides when each step runs."""

    def __init__(
        self,
        config: ReplicaConfig,
        machine: Any,
        *,
        now: Callable[[], float],
        clock_ns: Callable[[], int],
        rng: random.Random,
        wake: Callable[[], None] = lambda: None,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> None:
        """Open the log, restore the newest valid snapshot and replay the log. Raises the errors of `open_node`."""
        self.name = config.node
        self.machine = machine
        self.config = config
        self._disk = disk.installed()
        self.journal, self._store, sound = open_node(config, machine, segment_bytes=segment_bytes)
        try:
            self.core = Core(
                config,
                self.journal,
                machine,
                clock_ns=clock_ns,
                rng=rng,
                now=now,
                wake=wake,
                sound=sound,
                store=self._store,
            )
        except BaseException:
            self.journal.abandon()
            raise
        self._job: DiskJob | None = None  # at most one in progress
        self._draft: Draft | None = None  # the snapshot being written
        self._sync: tuple[SyncJob, Marks] | None = None  # at most one in progress, as in `Flusher`

    def step(self) -> None:
        self.core.step()

    def start_sync(self) -> bool:
        """Start to sync the Raft log to the virtual disk if that is needed. Return True if a sync was started."""
        if self._sync is not None or (job := self.core.begin_sync()) is None:
            return False
        self._sync = (job, self._disk.marks(self.config.data_dir))
        return True

    def complete_sync(self) -> SyncJob | None:
        """Complete the pending fsync of the log on the virtual disk. The caller reports it to the Raft core. Raises
        WriteFailed.
        """
        if self._sync is None:
            return None
        job, marks = self._sync
        with self._disk.as_of(marks):
            job.run()
        self._sync = None
        return job

    def finish_sync(self) -> None:
        """Complete the pending fsync of the log on the virtual disk, and report it to the Raft core."""
        if (job := self.complete_sync()) is not None:
            self.core.synced(job)

    def start_snapshot(self) -> bool:
        """Compact the Raft log. If a snapshot is due, write it without syncing it yet, and return True."""
        self.core.trim()
        if self._draft is not None or not self.core.snapshot_due():
            return False
        self._draft = self._store.begin(self.core.begin_snapshot())
        at_once(self.machine.snapshot(self._draft.fd))
        return True

    def complete_snapshot(self) -> Snapshot | None:
        """Make the pending snapshot durable on the virtual disk. The caller reports it to the Raft core."""
        draft, self._draft = self._draft, None
        if draft is None:
            return None
        try:
            return self._store.complete(draft)
        except StorageError:  # the log is kept and the snapshot is retried later
            draft.abort()
            return None

    def start_job(self) -> bool:
        """Start the next disk read or write for a snapshot transfer. Return True if one was started."""
        if self._job is not None or (job := self.core.disk_jobs.begin()) is None:
            return False
        self._job = job
        return True

    def complete_job(self) -> DiskJob | None:
        """Do the pending disk read or write of a snapshot transfer. The caller reports its completion to the Raft
        core.
        """
        job, self._job = self._job, None
        if job is not None:
            job.run()
        return job

    def finish_jobs(self) -> None:
        """Do all pending disk reads and writes of snapshot transfers, and report their completion to the Raft core."""
        while self._job is not None or self.start_job():
            if (job := self.complete_job()) is not None:
                self.core.disk_jobs.finish(job)

    def end(self) -> None:
        """Shut down cleanly, in the same order as `Replica.run`. Raises WriteFailed."""
        self.finish_sync()
        self.core.stop()
        self.finish_jobs()
        self.journal.close()

    def receive(self, sender: str, frame: bytes) -> None:
        transport = self.core.transport
        transport.receive(transport.peers[sender], frame)

    def take_frames(self, peer: Peer) -> list[bytes]:
        """Take the frames queued for a peer, without their length prefixes."""
        data, frames = peer.outbox.take(), []
        start = 0
        while start < len(data):
            (length,) = wire.LENGTH.unpack_from(data, start)
            start += wire.LENGTH.size
            frames.append(data[start : start + length])
            start += length
        return frames

    def crash(self) -> None:
        """Simulate killing the node's process. Data that it has already passed to the kernel survives."""
        self.journal.abandon()
        if self._draft is not None and self._draft.fd >= 0:
            self._disk.close(self._draft.fd)

    def power_off(self, rng: random.Random | None = None) -> str:
        """Simulate a power loss and describe what was lost (`Disk.power_loss`)."""
        self.crash()
        return self._disk.power_loss(self.config.data_dir, rng)


def at_once(coroutine: Coroutine[Any, Any, None]) -> None:
    """Run a coroutine to completion without an event loop. Raises RuntimeError if it suspends."""
    try:
        coroutine.send(None)
    except StopIteration:
        return
    raise RuntimeError("a simulated state machine must write its snapshot without awaiting, but this one awaited")
