"""Log shipping: uploads committed entries next to the scheduled backups, for point-in-time recovery.

Nodes do not coordinate. Each compares the store with its own log and uploads what the store lacks, unless another node
has uploaded since its last poll. Normally one node ships, whether or not it is the leader, and another takes over when
it stops. Only segments with the identity of this exchange count as shipped, and a node adds none to another history
(`node.backup.divergence`). Shipping needs no majority, but only a caught-up member deletes segments.

A node does not trim entries that the store lacks, within the limits that also apply to a lagging follower. Entries that
are trimmed anyway leave a gap: it is logged and counted, and makes a backup due (`node.backup.store_watch`).
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager
from typing import Any, Final, Protocol

import trio

from consensus.errors import ConsensusError
from consensus.log import entry
from consensus.log.log_records import LogEntryRecord
from consensus.log.pinned_log import PinnedLog
from node.backup import log_archive
from node.backup.archive import BackupError
from node.backup.checkpoints import Checkpoint
from node.backup.divergence import DivergenceCheck
from node.backup.identity import UNIDENTIFIED, Exchange
from node.backup.log_archive import Segment
from node.backup.shipped_log import ShippedLog, open_shipped_log
from node.backup.shipping_lag import ShippingLag
from node.backup.store_watch import StoreWatch
from node.host.config.loader import ClusterConfig
from node.host.errors import SecretsError
from node.host.runtime.logs import fields

log = logging.getLogger(__name__)

TASK: Final = "log_shipping"  # its label in `qaexchange_task_failures_total`
IDLE_S: Final = 10.0  # interval between settings checks while shipping is off
PIECE_BYTES: Final = 128 * 1024  # read from the log per event loop iteration
SEGMENT_BYTES: Final = 16 * 1024 * 1024  # in memory while it is uploaded
DELETES_MAX: Final = 200  # per poll, so that pruning does not delay shipping
DAY_NS: Final = 86_400 * 10**9


class Log(Protocol):
    """The methods of a Raft replica that are needed to upload its log to the backup store."""

    def hold_log(self) -> AbstractContextManager[PinnedLog]: ...

    def keep_log_after(self, index: int | None) -> None: ...

    def time_ns(self) -> int: ...


class LogShipper:
    """The background task that uploads one node's committed log entries to the backup store."""

    def __init__(
        self,
        node: str,
        replica: Log,
        config: Callable[[], ClusterConfig],
        backup_running: Callable[[], bool],
        count_failure: Callable[[], None],
        exchange: Callable[[], Exchange | None] = lambda: UNIDENTIFIED,
        divergence: DivergenceCheck | None = None,
        is_current: Callable[[], bool] = lambda: True,
        watch: StoreWatch | None = None,
        lag: ShippingLag | None = None,
    ) -> None:
        self._node = node
        self._replica = replica
        self._config = config
        self._backup_running = backup_running
        self._count_failure = count_failure
        self._exchange = exchange
        self._divergence = divergence
        self._is_current = is_current
        self._watch = watch or StoreWatch()
        self.lag = lag or ShippingLag()
        self._shipped: ShippedLog | None = None
        self._seen = 0  # the last shipped entry at the previous poll
        self._gap = 0  # the first entry of the gap that was last reported
        self._cleaned = False
        self._head_problem = ""
        self._problem = ""
        replica.keep_log_after(0 if _enabled(config()) else None)  # until the first poll

    async def run(self) -> None:
        while True:
            await self.look()
            config = self._config()
            await trio.sleep(config.backup.log_every_seconds if _enabled(config) else IDLE_S)

    async def look(self) -> None:
        """Upload new log entries and delete expired segments, once. Failures are logged and counted; the next poll
        retries.
        """
        config = self._config()
        if not _enabled(config):
            self._replica.keep_log_after(None)
            self.lag.reset()
            return
        try:
            await self._look(config)
        except (BackupError, SecretsError, ConsensusError) as error:
            self._count_failure()
            self.lag.note_failure(self._replica.time_ns())
            if str(error) != self._problem:
                log.error("the Raft log was not shipped to the backup store", extra=fields(why=error))  # noqa: TRY400 (not a bug)
            self._problem = str(error)
        else:
            if self._problem:
                log.info("log shipping no longer fails")
            self._problem = ""

    async def _look(self, config: ClusterConfig) -> None:
        if (exchange := self._exchange()) is None:
            return
        self._watch.follow(config.backup, exchange.id)
        seen, gap = self._watch.seen, self._watch.gap  # of this store, even if the settings change during the poll
        seen_before = seen.names
        self.lag.begin_poll()
        shipped = self._shipped = await open_shipped_log(config, exchange, self._shipped)
        was_running = self._backup_running()
        await _in_thread(shipped.poll, self._replica.time_ns() - config.backup.keep_log_days * DAY_NS)
        is_listing_current = seen.names == seen_before  # or this node has finished a backup meanwhile
        is_verifying = bool(shipped.backups) and not any(one.verified for one in shipped.backups)
        if is_listing_current and not is_verifying:  # a backup that fails its check is deleted again
            seen.observe(frozenset(one.name for one in shipped.backups), shipped.device)
        if self._divergence is not None:
            await self._divergence.look_for_copy(shipped)
        if not shipped.backups:  # the log is useless without a backup
            gap.first = 0
            self.lag.reset()
            if seen.problem:
                raise BackupError(seen.problem)
            if not was_running and not self._backup_running():
                self._replica.keep_log_after(self._extent()[1])
            return
        self.lag.observe(*shipped.end())
        if self._divergence is not None and not await self._divergence.continues(shipped):
            return
        base, applied = self._extent()
        await self._catch_up(shipped, base, applied)
        # Only now, because another backup does not help while the store refuses the log.
        first_missing = min((first for first, _ in shipped.gaps(base)), default=0)
        gap.observe(first_missing, trio.current_time(), config.backup.every_minutes * 60)

    async def _catch_up(self, shipped: ShippedLog, base: int, applied: int) -> None:
        """Upload the entries after `base` that the store lacks, unless another node does so."""
        if (gaps := shipped.gaps(base)) and gaps[0][0] != self._gap:
            await _in_thread(shipped.list_segments)  # another node may have filled it
            self._report_gap(shipped.gaps(base))
        lacking = log_archive.uncovered(shipped.ranges, shipped.start, applied)
        available = [(max(first, base + 1), last) for first, last in lacking if last > base]
        self._replica.keep_log_after(available[0][0] - 1 if available else applied)
        newest = shipped.ranges[-1] if shipped.ranges else None
        seen, self._seen = self._seen, newest.last if newest else 0
        if newest is not None and newest.node != self._node and newest.last > seen:
            # Another node ships the end of the log and prunes. It may lack older entries that this one has.
            await self._ship(shipped, [one for one in available if one[1] < newest.last])
            return
        await self._ship(shipped, available)
        self._replica.keep_log_after(applied)
        if self._is_current():
            await self._prune(shipped)

    def _extent(self) -> tuple[int, int]:
        """Return the range of this node's log: the last index already deleted from it, and the last index applied."""
        with self._replica.hold_log() as held:
            return held.base.index, held.end.index

    def _report_gap(self, gaps: Sequence[tuple[int, int]]) -> None:
        if gaps and gaps[0][0] != self._gap:
            self._gap, last = gaps[0]
            self._count_failure()
            log.error(
                "the shipped log has a gap that this node cannot fill; unless another node uploads the missing "
                "entries, the entries between the gap and the next backup cannot be restored",
                extra=fields(first=self._gap, last=last),
            )

    async def _ship(self, shipped: ShippedLog, ranges: Sequence[tuple[int, int]]) -> None:
        config, exchange = shipped.config, shipped.exchange.id
        if ranges:
            await _in_thread(log_archive.create_log_directory, config)
        for first, last in ranges:
            due = first
            while due <= last and self._exchange() == shipped.exchange:
                previous_hash = self._divergence.hash_at(due - 1) if self._divergence else ""
                with self._replica.hold_log() as held:
                    if due <= held.base.index:  # trimmed meanwhile; the next poll reports it
                        break
                    # The log may have grown meanwhile. Read to its current end, because the state hash is known only
                    # there.
                    pieces = await _read(held, due, held.end.index if last >= self._seen else last)
                end = pieces[-1][-1].index
                times = (entry.time_of(one.command) for piece in reversed(pieces) for one in reversed(piece))
                time_ns = next(filter(None, times), held.end.time_ns)
                checkpoint = Checkpoint(end)
                if end == held.end.index:
                    checkpoint = Checkpoint(end, held.end.digest.hex(), time_ns)
                state_hash = checkpoint.state_hash
                name, data = await _in_thread(
                    log_archive.pack_segment,
                    config.id,
                    self._node,
                    pieces,
                    time_ns,
                    state_hash,
                    exchange,
                    previous_hash,
                )
                if self._divergence is not None:
                    self._divergence.publish(end, state_hash)
                await _in_thread(self._upload, shipped, name, data)
                shipped.add(Segment(due, end, time_ns, self._node, name, exchange), checkpoint)
                self.lag.observe(*shipped.end())
                await self._write_head(shipped)
                due = end + 1

    async def _write_head(self, shipped: ShippedLog) -> None:
        try:
            await _in_thread(shipped.write_head)
        except BackupError as error:  # a store that forbids overwriting, for example
            if str(error) != self._head_problem:
                log.warning("could not write the head file, so every node ships the log", extra=fields(why=error))
            self._head_problem = str(error)

    def _upload(self, shipped: ShippedLog, name: str, data: bytes) -> None:
        """Upload a file of log entries to the backup store, and read it back to verify it. Blocks. Raises
        BackupError.
        """
        if self._problem or not self._cleaned:
            self._clean(shipped)
        store = shipped.store
        writer = store.writer(name)
        try:
            writer.write(data)
            writer.close()
        except BaseException:
            writer.abort()
            raise
        if b"".join(store.read(name)) != data:
            store.delete(name)
            raise BackupError(f"{store.place}: {name} differs from what was written, so it was deleted")

    def _clean(self, shipped: ShippedLog) -> None:
        """Delete the partial log uploads that this node left in the backup store after a crash or failure."""

        def own(name: str) -> bool:
            segment = log_archive.parse_name(shipped.config.id, name)
            return segment is not None and (segment.node, segment.exchange) == (self._node, shipped.exchange.id)

        self._cleaned = True
        try:
            shipped.store.clean(own)
        except BackupError as error:  # in S3 this needs two optional permissions
            log.warning("could not remove interrupted uploads", extra=fields(why=error))

    async def _prune(self, shipped: ShippedLog) -> None:
        try:
            for segment in shipped.expired[:DELETES_MAX]:
                await _in_thread(shipped.store.delete, segment.name)
            del shipped.expired[:DELETES_MAX]
        except BackupError as error:  # a retention lock, for example
            shipped.expired.clear()
            log.warning("could not delete an old log segment; retrying after the next backup", extra=fields(why=error))


def _enabled(config: ClusterConfig) -> bool:
    return bool(config.backup.to and config.backup.log_every_seconds)


async def _read(held: PinnedLog, first: int, last: int) -> list[list[LogEntryRecord]]:
    """Read up to one upload's worth of Raft log entries, starting at index `first`. Reading is done in chunks so that
    other tasks can run. Raises LogReplaced.
    """
    pieces, size = [], 0
    while first <= last and size < SEGMENT_BYTES:
        found = held.entries(first, PIECE_BYTES)
        piece = [LogEntryRecord(index, term, command) for command, index, term in found if index <= last]
        pieces.append(piece)
        first, size = piece[-1].index + 1, size + PIECE_BYTES
        await trio.lowlevel.checkpoint()
    return pieces


async def _in_thread[Result](call: Callable[..., Result], *arguments: Any) -> Result:
    """Run a blocking call to the backup store in a thread. The thread is abandoned on cancellation, so that shutdown
    does not wait for it.
    """
    return await trio.to_thread.run_sync(call, *arguments, abandon_on_cancel=True)
