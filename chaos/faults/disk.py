"""Disk faults: power loss, failing or slow syncs and a full disk (`chaos.disk`), and bit flips on any disk."""

from __future__ import annotations

import random
import signal
from collections.abc import Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Final

import trio

from chaos.disk.behaviour import Evidence
from chaos.disk.mount import MountedDisk
from chaos.faults import NotInjected, OnOneNode
from chaos.faults.process import kill_node
from chaos.lab.harness import Harness
from node.host.runtime import entropy
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import describe_exit
from storage.record import written_bytes

EVIDENCE_TIMEOUT_S: Final = 20.0  # time for a node to touch its disk; a leader does for every command
BUSY_DISK_S: Final = 0.4  # sync latency just before a power loss
FATAL: Final = 70  # exit status of a node that cannot continue safely (`node.server.process`)
EXIT_S: Final = 0.2  # from a fatal error until a node no longer answers


@dataclass(slots=True)
class PowerLoss:
    """A fault in which one or more nodes lose power at the same moment, and with it their unsynced data and directory
    entries.

    The disks are slowed first, so that there is something to lose. If the random seed `torn` is given, about half of
    the unsynced sectors survive. Healing starts the nodes in the given order.
    """

    nodes: Sequence[str]
    torn: int | None = None
    name: str = field(default="power loss", init=False)
    _lost: dict[str, Evidence] = field(default_factory=dict, init=False)

    @property
    def target(self) -> str:
        return ", ".join(self.nodes)

    @property
    def affected(self) -> tuple[str, ...]:
        return tuple(self.nodes)

    async def inject(self, harness: Harness) -> None:
        disks = {node: _disk(harness, node) for node in self.nodes}
        for disk in disks.values():
            disk.change(sync_s=BUSY_DISK_S)
        running = [node for node in self.nodes if harness.cluster.is_running(node)]
        with trio.move_on_after(EVIDENCE_TIMEOUT_S):
            while not all(disks[node].look().pages_unsynced for node in running):  # noqa: ASYNC110 (other processes)
                await trio.sleep(0.005)
        for node in running:  # pause all first, because a kill waits for the process's pending syncs
            harness.cluster.pause(node)
        for disk in disks.values():
            disk.change(power_fails=True)
        async with trio.open_nursery() as nursery:
            for node in self.nodes:
                nursery.start_soon(self._lose, harness, node)

    async def _lose(self, harness: Harness, node: str) -> None:
        if harness.cluster.is_running(node):
            await kill_node(harness, node)
        disk = _disk(harness, node)
        self._lost[node] = await trio.to_thread.run_sync(disk.lose_power, self.torn)
        await trio.to_thread.run_sync(disk.mount)  # now, so that it does not count as the node's recovery
        harness.boot_id_path(node).write_bytes(entropy.random_bytes(16))

    async def verify(self, harness: Harness) -> str:
        for node in self.nodes:
            status = harness.cluster.exit_status(node)
            if node not in self._lost or status != -signal.SIGKILL:
                raise NotInjected(f"the power loss did not take effect: {node} still has power")
        if not any(lost.pages_lost or lost.names_lost for lost in self._lost.values()):
            raise NotInjected(
                f"{self.target} lost nothing in the power loss because all data was synced, so the run proves no "
                "more than SIGKILL"
            )
        return "; ".join(
            f"{node} lost {lost.pages_lost} pages and {lost.names_lost} names" for node, lost in self._lost.items()
        )

    async def heal(self, harness: Harness) -> None:
        for node in self.nodes:
            harness.cluster.start(node)


@dataclass(slots=True)
class FailingSyncs(OnOneNode):
    """A disk fault in which every fsync fails with EIO and loses its data. The node is expected to exit by itself."""

    target: str
    name: str = field(default="fsync EIO", init=False)

    async def inject(self, harness: Harness) -> None:
        await trio.to_thread.run_sync(lambda: _disk(harness, self.target).change(sync_fails=True))

    async def verify(self, harness: Harness) -> str:
        """Confirm the fault by waiting until one of the node's fsync calls has failed."""
        evidence = await _wait_for(harness, self.target, "syncs_failed")
        return f"{evidence.syncs_failed} syncs of {self.target} failed"

    async def heal(self, harness: Harness) -> None:
        await _ended(harness, self.target)
        await trio.to_thread.run_sync(partial(_disk(harness, self.target).change, sync_fails=False))
        _restart(harness, self.target)


@dataclass(slots=True)
class SlowSyncs(OnOneNode):
    """A disk fault that adds `more_s` seconds to every fsync."""

    target: str
    more_s: float
    name: str = field(default="slow disk", init=False)

    async def inject(self, harness: Harness) -> None:
        await trio.to_thread.run_sync(lambda: _disk(harness, self.target).change(sync_s=self.more_s))

    async def verify(self, harness: Harness) -> str:
        """Confirm the fault by waiting until one of the node's fsync calls has been delayed."""
        evidence = await _wait_for(harness, self.target, "syncs_slow")
        return f"{evidence.syncs_slow} syncs of {self.target} took {1000 * self.more_s:g} ms longer"

    async def heal(self, harness: Harness) -> None:
        await trio.to_thread.run_sync(lambda: _disk(harness, self.target).change(sync_s=0.0))


@dataclass(slots=True)
class FullDisk(OnOneNode):
    """A full disk: files cannot be created or grow.

    The preallocated log can still be overwritten, unless the file system is copy-on-write (btrfs, ZFS). In that case
    the node must exit by itself.
    """

    target: str
    copy_on_write: bool = False
    name: str = field(default="disk full", init=False)

    async def inject(self, harness: Harness) -> None:
        change = partial(_disk(harness, self.target).change, full=True, copy_on_write=self.copy_on_write)
        await trio.to_thread.run_sync(change)

    async def verify(self, harness: Harness) -> str:
        """Wait until the node has received ENOSPC."""
        evidence = await _wait_for(harness, self.target, "refused")
        return f"{self.target} received ENOSPC {evidence.refused} times"

    async def heal(self, harness: Harness) -> None:
        if self.copy_on_write:
            await _ended(harness, self.target)
        await trio.to_thread.run_sync(partial(_disk(harness, self.target).change, full=False, copy_on_write=False))
        await _answers_or_ends(harness, self.target)
        _restart(harness, self.target)


@dataclass(slots=True)
class BitFlip(OnOneNode):
    """A fault that kills a node and flips one bit in one of its files, chosen by the glob `pattern`.

    Healing restores the bit and starts the node. To see how the node reacts to the damage, start it before healing.
    """

    target: str
    pattern: str  # such as raft/*.wal; the newest file that matches
    seed: int
    name: str = field(default="bit flip", init=False)
    _where: tuple[Path, int, int] | None = field(default=None, init=False)  # file, offset, original byte

    async def inject(self, harness: Harness) -> None:
        """Kill the node and flip a bit. Raises NotInjected if no matching file has data."""
        if harness.cluster.is_running(self.target):
            harness.cluster.kill(self.target)
        paths = sorted(harness.config.node_dir(self.target).glob(self.pattern))
        written = written_bytes(paths[-1].read_bytes()) if paths else 0
        if not written:
            raise NotInjected(f"cannot flip a bit: {self.target} has written nothing to {self.pattern}")
        rng = random.Random(self.seed)  # noqa: S311 (a seed)
        offset, bit = rng.randrange(written), rng.randrange(8)
        before = _byte(paths[-1], offset)
        self._where = (paths[-1], offset, before)
        _set_byte(paths[-1], offset, before ^ 1 << bit)

    async def verify(self, harness: Harness) -> str:
        if self._where is None:
            raise NotInjected("cannot verify the bit flip: nothing was flipped yet")
        path, offset, before = self._where
        now = _byte(path, offset)
        if now == before:
            raise NotInjected(f"the bit flip did not take effect in {path}: byte {offset} is unchanged")
        return f"{path.name} of {self.target}: byte {offset} is {now:#04x}, was {before:#04x}"

    async def heal(self, harness: Harness) -> None:
        if harness.cluster.is_running(self.target):
            await harness.cluster.stop(self.target)
        if self._where is not None:
            path, offset, before = self._where
            _set_byte(path, offset, before)
        harness.cluster.start(self.target)


def _disk(harness: Harness, node: str) -> MountedDisk:
    if node not in harness.disks:
        raise NotInjected('disk faults need FUSE, but the harness was opened without needs={"fuse"}')
    return harness.disks[node]


async def _wait_for(harness: Harness, node: str, field_name: str) -> Evidence:
    """Wait until the node's disk has injected a fault, as counted by `field_name`, and return the disk's counters.
    Raises NotInjected.
    """
    disk = _disk(harness, node)
    with trio.move_on_after(EVIDENCE_TIMEOUT_S):
        while True:
            evidence = await trio.to_thread.run_sync(disk.look)
            if getattr(evidence, field_name):
                return evidence
            await trio.sleep(0.02)
    status = "runs" if harness.cluster.is_running(node) else describe_exit(harness.cluster.exit_status(node))
    raise NotInjected(f"{node} ({status}) did not hit the disk fault within {EVIDENCE_TIMEOUT_S:g} s")


async def _ended(harness: Harness, node: str) -> None:
    """Wait up to a timeout for a node to exit by itself. Whether it should have exited is checked by the scenario."""
    with trio.move_on_after(EVIDENCE_TIMEOUT_S):
        while harness.cluster.is_running(node):  # noqa: ASYNC110 (another process)
            await trio.sleep(0.02)


async def _answers_or_ends(harness: Harness, node: str) -> None:
    """Wait until it is clear whether a node has survived its full disk. It may be about to exit."""
    await trio.sleep(EXIT_S)
    async with StatusPoller(harness.config) as poller:
        with trio.move_on_after(EVIDENCE_TIMEOUT_S):
            while harness.cluster.is_running(node):
                if (await poller.ask(harness.config.node(node))).view is not None:
                    return
                await trio.sleep(0.05)


def _restart(harness: Harness, node: str) -> None:
    """Start a node again if its disk's fault has made it exit. Leave a crash for the recovery to report."""
    if harness.cluster.exit_status(node) == FATAL and node not in harness.kept_down:
        harness.cluster.start(node)


def _byte(path: Path, offset: int) -> int:
    with path.open("rb") as file:
        file.seek(offset)
        return file.read(1)[0]


def _set_byte(path: Path, offset: int, value: int) -> None:
    with path.open("r+b") as file:
        file.seek(offset)
        file.write(bytes([value]))
