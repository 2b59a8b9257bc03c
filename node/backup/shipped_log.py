"""One node's knowledge of the log that its exchange has shipped. All methods block.

A poll lists the backups and reads the head file, in which the last node to upload a segment recorded how far the log
reaches. The segments are listed only at the first poll and when the backups change, so the cost of a poll does not grow
with their number. The head is only a hint: if it is lost or stale, some entries are uploaded twice. A restore never
reads it.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final

import msgspec
import trio

from node.backup import checkpoints, log_archive
from node.backup.checkpoints import Checkpoint
from node.backup.identity import Exchange
from node.backup.log_archive import Segment
from node.backup.owners import Owners
from node.backup.stores import S3, StoredBackup, device_of, open_store, parse_backups
from node.host.config.loader import ClusterConfig
from node.host.runtime import lazy_import

LAG_NS_MAX: Final = 3_600 * 10**9  # how far the state in a backup may lag behind the time in its name


class Head(msgspec.Struct, frozen=True):
    """The content of the head file: the store has the entries `first` to `last`, and `node` uploaded the newest."""

    node: str
    first: int
    last: int
    state_hash: str = ""  # with `time_ns`, the checkpoint of `last`; since 0.16.0
    time_ns: int = 0


class ShippedLog:
    """The backups of one exchange in the store, and the ranges of log entries that were shipped there."""

    def __init__(self, config: ClusterConfig, exchange: Exchange) -> None:
        """Open the store. Raises BackupError, SecretsError."""
        self.config = config
        self.exchange = exchange
        self.store = log_archive.open_log_store(config)
        self.backups: list[StoredBackup] = []  # newest first
        self.start = 0  # segments are needed after this index
        self.ranges: list[Segment] = []  # in log order, with a gap between any two
        self.expired: list[Segment] = []  # still to be deleted
        self.device = 0  # the store's file system
        self._sizes: dict[str, int] = {}  # of the store's files, by name
        self._backup_store = open_store(config, config.backup)
        self._owners = Owners(self._backup_store)
        self._foreign: list[StoredBackup] = []
        self._older: list[Segment] = []  # ranges that releases before 0.11.0 shipped
        self._head_name = _head_name(config.id, exchange.id)
        self._head = b""  # as last read
        self._listed_for: object = None
        self._of_backups: list[Checkpoint] = []
        self._of_log: Checkpoint | None = None

    @property
    def checkpoints(self) -> list[Checkpoint]:
        """The entries on which a restore would rely: those of the newest backups, and the end of the log."""
        if not self.backups:
            return []
        if self._of_log is None:
            return self._of_backups
        return [*self._of_backups, self._of_log]

    def end(self) -> tuple[int, int]:
        """Return the store's last entry, and the time of the last shipped one or 0. The store must have a backup."""
        index = max(backup.entry for backup in self.backups)
        if not self.ranges:
            return index, 0
        newest = self.ranges[-1]
        return max(index, newest.last), max(newest.time_ns, self._of_log.time_ns if self._of_log else 0)

    def poll(self, since_ns: int) -> None:
        """Catch up with the store. The log is kept for the backups made since `since_ns`. Raises BackupError."""
        self.device = device_of(self.config)
        sizes = self._sizes = dict(self._backup_store.names())
        self.backups, self._foreign = self._owners.split(parse_backups(sizes, self.config.id), self.exchange.id)
        if not self.backups:
            self._listed_for = None  # the backups may return without their segments
            return
        unknown = [one.entry for one in self._foreign if not one.exchange and one.made_ns >= since_ns]  # may be ours
        self.start = min([_first_needed(self.backups, since_ns), *unknown])
        head = b"".join(self._backup_store.read(self._head_name)) if self._head_name in sizes else b""
        state = self.start, [(one.name, one.exchange, one.verified) for one in (*self.backups, *self._foreign)]
        if state != self._listed_for:
            self.list_segments()
            furthest = max(self.backups, key=lambda one: one.entry)
            self._of_backups = [checkpoints.of_backup(self._backup_store, one) for one in {self.backups[0], furthest}]
            self._listed_for = state
        elif head != self._head:
            with suppress(msgspec.DecodeError):  # read while it was written
                self._follow(msgspec.json.decode(head, type=Head))
        self._head = head

    def newest_ns_of(self, exchange: str) -> int:
        """Return the time of another exchange's newest backup or shipped entry, or 0. Raises BackupError."""
        times_ns = [one.made_ns for one in self._foreign if one.exchange == exchange]
        name = _head_name(self.config.id, exchange)
        if name in self._sizes:
            with suppress(msgspec.DecodeError):  # read while it was written
                head = msgspec.json.decode(b"".join(self._backup_store.read(name)), type=Head)
                times_ns.append(head.time_ns)
        return max(times_ns, default=0)

    def list_segments(self) -> None:
        """Replace what this node knows of the segments with a full listing. Raises BackupError."""
        segments = log_archive.list_segments(self.config, self.store)
        own = [one for one in segments if one.exchange == self.exchange.id]
        older = log_archive.unidentified(segments, self.exchange.created_ns) if self.exchange.id else []
        self.ranges, self._older = _merged(own), _merged(older)
        unclaimed = [one for one in older if not any(_may_continue(one, backup) for backup in self._foreign)]
        self.expired = [one for one in (*unclaimed, *own) if one.last <= self.start]
        end = max(own, key=lambda one: one.last, default=None)
        if end is not None and self.backups and end.last > self.backups[0].entry:
            self._of_log = checkpoints.of_segment(self.store, end)
        else:
            self._of_log = None

    def gaps(self, base: int) -> list[tuple[int, int]]:
        """Return the ranges that the store lacks between the newest backup and the index `base`."""
        return log_archive.uncovered(sorted([*self.ranges, *self._older]), self.backups[0].entry, base)

    def add(self, segment: Segment, end: Checkpoint | None = None) -> None:
        """Record a segment that this node has uploaded, and its last entry."""
        self.ranges = _merged([*self.ranges, segment])
        if end is not None and end.index == self.ranges[-1].last:
            self._of_log = end

    def write_head(self) -> None:
        """Tell the other nodes how far the shipped log reaches. Raises BackupError."""
        newest = self.ranges[-1]
        end = self._of_log
        if end is None or end.index != newest.last:
            end = Checkpoint(newest.last)
        head = Head(newest.node, newest.first, newest.last, end.state_hash, end.time_ns)
        self._backup_store.put(self._head_name, msgspec.json.encode(head))

    def _follow(self, head: Head) -> None:
        self._of_log = Checkpoint(head.last, head.state_hash, head.time_ns)
        known = self.ranges[-1].last if self.ranges else 0
        if head.last > known:  # for earlier entries, this node's own listing is as good as the writer's
            self.add(Segment(max(head.first, known + 1), head.last, 0, head.node, ""))


async def open_shipped_log(config: ClusterConfig, exchange: Exchange, previous: ShippedLog | None) -> ShippedLog:
    """Return `previous`, unless the configuration or the identity has changed. Raises BackupError, SecretsError."""
    if previous is not None and previous.config is config and previous.exchange == exchange:
        return previous
    if config.backup.to.startswith(S3):
        await lazy_import.load("node.backup.bucket")
    return await trio.to_thread.run_sync(ShippedLog, config, exchange, abandon_on_cancel=True)


def _head_name(cluster: str, exchange: str) -> str:
    return f".{cluster}.{exchange}.head"


def _merged(segments: Iterable[Segment]) -> list[Segment]:
    """Join the segments that touch or overlap. Each result names the node that uploaded its end."""
    ranges: list[Segment] = []
    for one in sorted(segments):
        if not ranges or one.first > ranges[-1].last + 1:
            ranges.append(one)
        elif one.last > ranges[-1].last:
            ranges[-1] = one._replace(first=ranges[-1].first)
    return ranges


def _may_continue(segment: Segment, backup: StoredBackup) -> bool:
    """Return whether a segment without an identity could be part of the log after `backup`."""
    return segment.last > backup.entry and segment.time_ns >= backup.made_ns - LAG_NS_MAX


def _first_needed(backups: Sequence[StoredBackup], since_ns: int) -> int:
    """Return the log index after which uploaded log segments must be kept.

    That is the lowest index among the backups made since `since_ns` and the newest verified backup.
    """
    newest = next((one for one in backups if one.verified), backups[0])
    return min(one.entry for one in backups if one.made_ns >= since_ns or one is newest)
