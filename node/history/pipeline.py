"""Converts applied Raft log entries to rows of the history tables, on the order matching thread.

A separate process would cost that thread more than it saves, because every event must be encoded for it.
"""

from __future__ import annotations

import os
import time
from collections import deque
from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Final, Protocol

import msgspec

from node.exchange.events import Event
from node.exchange.machine import Machine
from node.history.rows import Recorder, Stored
from node.market.candles import Candles
from node.market.quotes import Quote

if TYPE_CHECKING:
    from node.config.loader import ClusterConfig

CATCH_UP_S: Final = 0.002

PendingEntry = tuple[
    int, int, Sequence[bytes], Sequence[Sequence[Event]], list[Quote]
]  # index, time, commands, events, quotes


class RowBatch(msgspec.Struct, array_like=True, frozen=True):
    """The history rows of all log entries since the previous batch, up to `index`."""

    index: int
    commands: int
    rows: list[Stored]


class RowBuilder(Protocol):
    """The interface for converting applied Raft log entries to rows of the history tables."""

    @property
    def trading_day(self) -> int:
        """The trading day of the last Raft log entry that was used to update the open K-line bars."""

    def open(self, written: int) -> None:
        """Prepare to build history rows. Blocks. Rows up to log index `written` are already stored and are skipped."""

    def begin(self, machine: Machine) -> None:
        """Start building history rows after the state machine's last applied log entry. Call this before `note`."""

    def note(self, note: PendingEntry) -> None:
        """Queue an applied log entry for conversion to history rows. Must be fast, because client responses wait for
        it.
        """

    def work(self, until: Callable[[], bool]) -> bool:
        """Convert queued log entries to history rows until none are left or `until()` is true.

        Return True if none are left, in which case the unfinished K-line bars are up to date.
        """

    def made(self) -> RowBatch | None:
        """Return the history rows built since the last call, or None if there are none."""

    def wait(self) -> RowBatch | None:
        """Block until newly built history rows are available, and return them. Return None if no more will come."""

    async def run(self, ready: Callable[[], None]) -> None:
        """Call `ready` whenever rows arrive that were built in the background."""

    def close(self) -> None:
        """Stop building history rows and release all resources. Blocks. Safe to call more than once."""


class InlineRowBuilder:
    """Builds history rows on the calling thread."""

    def __init__(self, candles: Candles) -> None:
        self._recorder = Recorder(candles)
        self._candles = candles
        candles.catch_up = self._catch_up
        self._notes: deque[PendingEntry] = deque()
        self._rows: list[Stored] = []
        self._commands = 0
        self._written = 0
        self._reported_index = 0  # the last entry returned by `made`

    @property
    def trading_day(self) -> int:
        return self._recorder.trading_day

    def open(self, written: int) -> None:
        self._written = written

    def begin(self, machine: Machine) -> None:
        self._recorder.begin(machine)
        self._reported_index = machine.index

    def note(self, note: PendingEntry) -> None:
        self._notes.append(note)
        self._candles.is_behind = True

    def work(self, until: Callable[[], bool]) -> bool:
        notes, observe, written = self._notes, self._recorder.observe, self._written
        while notes:
            index, time_ns, commands, results, quotes = notes.popleft()
            self._rows += observe(index, time_ns, commands, results, quotes, writing=index > written)
            self._commands += len(commands)
            if until():
                break
        self._candles.is_behind = bool(notes)
        return not notes

    def _catch_up(self) -> None:
        """Process queued entries to update the unfinished K-line bars before they are read.

        This stops after `CATCH_UP_S` seconds, so the bars may lag if there is a backlog.
        """
        if self._notes:
            end = time.perf_counter() + CATCH_UP_S
            self.work(lambda: time.perf_counter() >= end)

    def made(self) -> RowBatch | None:
        if self._recorder.index == self._reported_index:
            return None
        made = RowBatch(self._recorder.index, self._commands, self._rows)
        self._rows, self._commands, self._reported_index = [], 0, made.index
        return made

    def wait(self) -> RowBatch | None:
        return self.made()

    async def run(self, ready: Callable[[], None]) -> None:
        pass

    def close(self) -> None:
        pass


# Unused. Kept because 0.9.0 and 0.10.0 released these names for a worker process, which nodes no longer start.

EXIT_TIMEOUT_S: Final = 2.0
RESPONSE_TIMEOUT_S: Final = 10.0
TIMEOUTS_MAX: Final = 3


class HistoryWorkerKilled(Exception):
    """Never raised."""


class WorkerRowBuilder(InlineRowBuilder):
    """Builds the same rows as its base class, and ignores `command`."""

    def __init__(self, candles: Candles, command: Sequence[str]) -> None:
        super().__init__(candles)

    @property
    def pid(self) -> int:
        """The process that builds the rows."""
        return os.getpid()


def uses_worker(config: ClusterConfig, name: str, available: int | None = None) -> bool:
    return False


def create_row_builder(config: ClusterConfig, name: str, candles: Candles) -> RowBuilder:
    return InlineRowBuilder(candles)
