"""Disk space monitor: warns when space is low, and stops accepting orders before the disk is full.

A node that cannot write must stop, and the disks of identical nodes fill at the same time. A leader that is nearly out
of space therefore transfers leadership to a member with more. If there is none, it rejects new orders and keeps the
remaining space for cancels, settlement and timers. It accepts orders again once space is freed.
"""

from __future__ import annotations

import logging
import shutil
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

import trio

from api.base.ports import DiskLevel, DiskSpace, MemberRules
from consensus.errors import ConsensusError
from consensus.leadership.successors import Fault, KnownFaults, Successor
from consensus.loop.ticks import next_tick
from consensus.ports import ReplicaStatus, Role
from node.host.config.schema import DiskConfig
from node.host.runtime.logs import fields
from node.server.tasks.health.member_faults import faults_of

log = logging.getLogger(__name__)

MEGABYTE: Final = 1_048_576
POLL_S: Final = 1.0
TRANSFER_RETRY_S: Final = 15.0  # delay after a failed leadership transfer
RECOVERY_FACTOR: Final = 1.25  # hysteresis: free space must exceed a threshold by this factor to clear its state


class Replica(Protocol):
    """The subset of `consensus.replica.Replica` that the monitor uses."""

    def status(self) -> ReplicaStatus: ...

    def successors(self, milder_than: Fault, known: KnownFaults | None = None) -> list[Successor]: ...

    async def transfer(self, target: str | None = None, *, timeout_s: float = 2.0) -> str: ...

    def add_role_listener(self, listener: Callable[[Role, str | None, int], None]) -> None: ...


def free_bytes(directory: Path) -> int:
    """Return the bytes available to a non-root user."""
    return shutil.disk_usage(directory).free


def thresholds_for(limits: DiskConfig, directory: Path) -> DiskConfig:
    """Return the free space thresholds for this disk. Thresholds that the operator changed are used as given.

    The defaults are scaled down on a small disk, so that its node keeps accepting orders as it did in older releases.
    """
    if limits != DiskConfig():
        return limits
    size = shutil.disk_usage(directory).total // MEGABYTE
    return DiskConfig(min(limits.low_megabytes, size // 4), min(limits.full_megabytes, size // 10))


class DiskMonitor:
    """The task that monitors one node's free disk space. Its `now` attribute holds the latest disk status."""

    def __init__(
        self,
        node: str,
        directory: Path,
        limits: DiskConfig,
        replica: Replica,
        ask_others: Callable[[], Awaitable[Sequence[MemberRules]]],
        free: Callable[[Path], int] = free_bytes,
    ) -> None:
        """Create the monitor. `directory` is the node's data directory, which must exist by the time `run` is
        called.
        """
        self._node = node
        self._directory = directory
        self._limits = limits
        self._replica = replica
        self._ask_others = ask_others
        self._free = free
        self._next_transfer_at = 0.0
        self.now = DiskSpace()
        replica.add_role_listener(self._on_role)

    async def run(self) -> None:
        """Check the disk periodically until cancelled."""
        with suppress(OSError):
            self._limits = thresholds_for(self._limits, self._directory)
        while True:
            await self.check()
            await trio.sleep_until(next_tick(POLL_S))

    async def check(self) -> None:
        """Measure free space once, then warn, transfer leadership or reject orders as needed."""
        try:
            free = self._free(self._directory) // MEGABYTE
        except OSError:  # the writers report disk errors
            return
        before, room = self.now.room, self._classify(free)
        if room == "plenty":
            self.now = DiskSpace()
            if before != "plenty":
                log.info("disk space has recovered", extra=fields(free_megabytes=free))
            return
        self.now = DiskSpace(room, self._warning(room, free), self.now.refusal if room == "full" else "")
        if room != before:
            log.log(logging.ERROR if room == "full" else logging.WARNING, self.now.warning)
        if room == "full" and self._replica.status().role == "leader":
            await self._handle_full_disk(free)

    def _classify(self, free: int) -> DiskLevel:
        """Classify `free` MiB as plenty, low or full."""
        limits, before = self._limits, self.now.room
        if free < limits.full_megabytes * (RECOVERY_FACTOR if before == "full" else 1):
            return "full"
        return "low" if free < limits.low_megabytes * (1 if before == "plenty" else RECOVERY_FACTOR) else "plenty"

    def _warning(self, room: DiskLevel, free: int) -> str:
        advice = f"free up space in {self._directory}, or enlarge the disk"
        if room == "low":
            limit = self._limits.full_megabytes
            then = f"; orders are rejected below {limit:,} MiB" if limit else ""
            return f"only {free:,} MiB of disk space is free{then}: {advice}"
        return f"only {free:,} MiB of disk space is free, too little to accept orders: {advice}"

    async def _handle_full_disk(self, free: int) -> None:
        """Transfer leadership to a member with free space or, failing that, start rejecting orders."""
        if trio.current_time() >= self._next_transfer_at and await self._transfer_leadership():
            return
        if self._replica.status().role != "leader" or self.now.room != "full":
            return
        refusal = (
            f"{self._node} is not accepting orders: only {free:,} MiB of disk space is free, and "
            f"{self._limits.full_megabytes:,} MiB is reserved for existing orders. Cancels and queries still work; "
            "the operator must free up space"
        )
        if not self.now.refusal:
            log.error("rejecting orders until disk space is freed or a node with free space can lead")
        self.now = self.now._replace(refusal=refusal)

    async def _transfer_leadership(self) -> bool:
        """Try to transfer leadership to a voter that can accept orders. Return True on success."""
        self._next_transfer_at = trio.current_time() + TRANSFER_RETRY_S
        known = faults_of(await self._ask_others())
        for name, _ in self._replica.successors(Fault.DISK_FULL, known):
            try:
                leader = await self._replica.transfer(name)
            except ConsensusError as error:
                log.warning("disk is full and the leadership transfer failed", extra=fields(target=name, why=error))
                continue
            log.warning("transferred leadership because the disk is full", extra=fields(leader=leader))
            return True
        return False

    def _on_role(self, role: Role, leader: str | None, term: int) -> None:
        """Reset the full-disk handling when this node's Raft role changes.

        A follower rejects orders anyway, so its full-disk rejection is cleared. A new leader may transfer leadership at
        once.
        """
        if role != "leader":
            self.now = self.now._replace(refusal="")
        else:
            self._next_transfer_at = 0.0
