"""Local statistics of a node: orders, timings, history and disk. They are not part of the replicated state."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from pathlib import Path

from api.base.ports import Clock, DiskStats, HistoryStats, StateMark, WorkTimings
from consensus.monitoring.latency import WAITS_S, Histogram
from node.history.store import History
from node.host.native import fallback
from node.host.native import loader as native_loader
from node.server.observability.meters import EntryMeter, OrderMeter
from storage.history import TABLES


class NodeStats:
    """Statistics of one node since its process started."""

    def __init__(self, meter: OrderMeter, entries: EntryMeter, history: History, directory: Path, clock: Clock) -> None:
        """Set up a node's statistics. `directory` is its data directory, which must exist before disk usage is
        queried.
        """
        self._meter = meter
        self._entries = entries
        self._history = history
        self._directory = directory
        self.started_ns = clock.wall_ns()
        self._answers = Histogram(WAITS_S)
        self.answered = self._answers.add  # records the duration of a REST request, in seconds

    @property
    def orders(self) -> int:
        """Return the number of accepted orders."""
        return self._meter.total

    @property
    def rejects(self) -> Mapping[int, int]:
        """Return the number of rejected commands by error code."""
        return self._meter.rejects

    @property
    def mark(self) -> StateMark | None:
        """Return the log index and state hash that monitoring compares between nodes, or None if there is none yet.
        They are saved at the first log entry of each minute.
        """
        return self._entries.mark

    def timings(self) -> WorkTimings:
        return WorkTimings(self._entries.applying.seen(), self._entries.fanning_out.seen(), self._answers.seen())

    @property
    def interpreted_because(self) -> str:
        """Return the reason why the exchange runs interpreted, or an empty string if it is compiled."""
        if self.compiled_failed:
            return f"{fallback.FAILED} ({fallback.earlier_failure()})"
        return native_loader.why_not()

    @property
    def compiled_failed(self) -> bool:
        """Return True if this node restarted interpreted because its compiled code failed."""
        return bool(fallback.earlier_failure())

    def orders_per_second(self) -> float | None:
        return self._meter.per_second()

    def history(self) -> HistoryStats:
        stats = self._history.lsm.stats()
        days = [day for table in TABLES for day in self._history.archive.days(table.name).values() if day is not None]
        return HistoryStats(
            last_index=stats.last_index,
            durable_index=stats.durable_index,
            waiting=self._history.waiting,
            waiting_max=self._history.waiting_max,
            rows=stats.rows,
            bytes=sum(stats.bytes),
            files=sum(stats.tables),
            memory_rows=stats.memory_rows,
            memory_bytes=stats.memory_bytes,
            pending_bytes=stats.pending_bytes,
            archived_days=len(days),
            archived_rows=sum(day.rows for day in days),
            archived_bytes=sum(day.bytes for day in days),
        )

    def disk(self) -> DiskStats:
        usage = shutil.disk_usage(self._directory)
        return DiskStats(usage.total, usage.free)
