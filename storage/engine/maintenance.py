"""The engine's background thread: flushing, compaction and scrubbing.

Child processes encode the tables of large flushes and compactions (`table_worker`), and this thread writes them. For
the rest of its work it shares the GIL with the matching thread. A busy thread holds the GIL for 5 ms at a time, so this
one lets go of it after `_HOLD_S`, and sleeps as long as its rate limit requires. Flushes have priority and run even in
the middle of a compaction.

Under heavy writes, scrubbing pauses, and level 0 is compacted only when a quarter of its space is used. That saves
work, because each such compaction rewrites nearly all of level 1 however little it adds. The compaction starts slowly
and speeds up as level 0 fills. At full speed it would take a large share of the CPU from trading for several seconds.
"""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable

from storage.engine.lsm import Lsm
from storage.engine.scrub import Scrubber
from storage.errors import DamagedHistory, StorageError, WriteFailed

log = logging.getLogger(__name__)

BYTES_PER_SECOND = 32 * 1024 * 1024
BUSY_S = 30.0  # writes count as heavy for this long after a memtable fills (a few thousand orders per second)
SLOWDOWN_MAX = 64  # under heavy writes, the rate limit of a compaction that is not urgent is divided by this
SCRUB_BYTES_PER_SECOND = 1024 * 1024  # 10 GB take three hours
SCRUB_PAUSE_S = 60.0  # between scrub rounds
_YIELD_S = 0.00005  # long enough to hand the GIL to a waiting thread
_HOLD_S = 0.001  # work between two such yields; getting the GIL back from a busy thread takes 5 ms
_PIECE_BYTES = 32 * 1024  # a slowed compaction checks for flushes and for its urgency after this many bytes
_IDLE_S = 1.0  # interval between checks for expired views
_RETRY_S = (1.0, 2.0, 5.0, 10.0, 30.0)  # backoff on a full disk; the last value repeats
_LONG_S = 0.01  # longer sleeps can be interrupted by a stop; for shorter ones the event costs too much
_DEBT_S = 0.2  # maximum unused time that is credited, so that a long pause allows no burst
_yielded = threading.local()


def yield_gil(_size: int) -> None:
    """Let other threads run briefly, unless this thread has just done so. Use this as the throttling callback for work
    that a caller is waiting for, because it applies no rate limit.
    """
    if time.monotonic() >= getattr(_yielded, "at", 0.0) + _HOLD_S:
        time.sleep(_YIELD_S)
        _yielded.at = time.monotonic()


class Stopped(Exception):
    """Aborts the running compaction when the engine closes."""


class RateLimiter:
    """Limits throughput in bytes per second by sleeping."""

    def __init__(self, bytes_per_second: int, stop: threading.Event) -> None:
        """Create a rate limiter. Setting the `stop` event wakes it from a sleep."""
        self._seconds_per_byte = 1 / bytes_per_second
        self._stop = stop
        self._due = 0.0

    def spend(self, size: int) -> None:
        now = time.monotonic()
        self._due = max(self._due, now - _DEBT_S) + size * self._seconds_per_byte
        pause = max(_YIELD_S, self._due - now)
        if pause < _LONG_S:
            time.sleep(pause)
        else:
            self._stop.wait(pause)


class Maintenance:
    """The background thread that flushes, compacts and verifies the files of one history storage engine."""

    def __init__(
        self,
        lsm: Lsm,
        on_error: Callable[[Exception], None],
        *,
        on_damage: Callable[[DamagedHistory], None] | None = None,
        bytes_per_second: int = BYTES_PER_SECOND,
        scrub_bytes_per_second: int = SCRUB_BYTES_PER_SECOND,
        scrub_pause_s: float = SCRUB_PAUSE_S,
    ) -> None:
        """Create the thread that flushes, compacts and verifies the history's files.

        If a write fails, the thread calls `on_error` once and exits. A full disk is the exception: the write is
        retried. A damaged file is repaired (`Lsm.repair`) and reported to `on_damage`; without that callback, it is
        fatal too.
        """
        self._lsm = lsm
        self._on_damage = on_damage
        self._on_error = on_error
        self._stopping = threading.Event()
        self._compaction = RateLimiter(bytes_per_second, self._stopping)
        self._scrubbing = RateLimiter(scrub_bytes_per_second, self._stopping)
        self.scrubber = Scrubber(lsm)
        self._scrub_pause_s = scrub_pause_s
        self._scrub_from = 0.0  # time.monotonic() at which the next scrub round starts
        self._event = threading.Event()
        self._flush_all = False
        self._busy_until = 0.0
        self._failures = 0  # consecutive disk-full failures
        self._thread = threading.Thread(target=self._run, name="history", daemon=True)
        lsm.on_frozen = self._event.set

    @property
    def disk_full(self) -> bool:
        """True if the last write failed because the disk was full."""
        return self._failures > 0

    def start(self) -> None:
        self._thread.start()

    def request_flush(self) -> None:
        """Ask the background thread to flush all history rows that are still in memory to disk."""
        self._flush_all = True
        self._event.set()

    def stop(self) -> None:
        """Stop the maintenance thread and wait for it to exit. A running compaction is aborted."""
        self._stopping.set()
        self._event.set()
        if self._thread.is_alive():
            self._thread.join()

    def _run(self) -> None:
        try:
            while not self._stopping.is_set():
                self._event.clear()
                try:
                    busy = self._step_with_repair()
                    self._failures = 0
                except WriteFailed as error:
                    if not error.disk_full:
                        raise
                    wait = _RETRY_S[min(self._failures, len(_RETRY_S) - 1)]
                    self._failures += 1
                    log.warning("%s; no history is lost, and the write is retried in %g s", error, wait)
                    self._stopping.wait(wait)
                    continue
                if not busy:
                    self._event.wait(_IDLE_S)
        except Stopped:
            pass
        except Exception as error:
            log.critical("history maintenance stopped: %s", error)
            self._on_error(error)

    def _step_with_repair(self) -> bool:
        try:
            return self._step()
        except DamagedHistory as damage:
            if self._on_damage is None:
                raise
            self._lsm.repair(damage)
            self._on_damage(damage)
            return True

    def _step(self) -> bool:
        """Run the next step of flushing, compaction or checksum verification, in that order of priority. Return False
        if the maintenance thread should sleep before the next step.
        """
        self._flush()
        busy = time.monotonic() < self._busy_until
        if self._lsm.compact_once(pace=self._pace_compaction, hurry=busy):
            return True
        self._lsm.sweep()
        if busy or time.monotonic() < self._scrub_from:
            return False
        size = self.scrubber.step()
        if size:
            self._scrubbing.spend(size)
            return True
        self._scrub_from = time.monotonic() + self._scrub_pause_s
        return False

    def _flush(self) -> None:
        if self._flush_all:
            self._flush_all = False
            try:
                self._lsm.flush(pace=self._pace_flush)
            except StorageError:
                self._flush_all = True
                raise
        elif self._lsm.needs_flush():
            self._busy_until = time.monotonic() + BUSY_S
            self._lsm.flush(rotate=False, pace=self._pace_flush)

    def _pace_flush(self, size: int) -> None:
        if not self._lsm.backlog():
            yield_gil(size)

    def _pace_compaction(self, size: int) -> None:
        while True:
            if self._stopping.is_set():
                raise Stopped
            self._flush()
            urgency = self._lsm.compaction_urgency() if time.monotonic() < self._busy_until else 1.0
            piece = size if urgency == 1 else min(size, _PIECE_BYTES)
            self._compaction.spend(round(piece * SLOWDOWN_MAX ** (1 - urgency)))
            size -= piece
            if not size:
                return
