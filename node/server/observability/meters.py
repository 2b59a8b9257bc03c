"""Local metrics of applied log entries: order rate, rejections, timings and periodic state hashes."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Sequence
from typing import Final

from api.base.ports import StateMark
from consensus.monitoring.latency import WORK_S, Histogram
from node.exchange.events import Event
from node.host.runtime.clock import Clock
from node.views.summary import EntrySummary

WINDOW_S: Final = 5  # the rate is averaged over this many whole seconds
MARK_EVERY_NS: Final = 60 * 10**9  # in log time; long enough that one scrape usually sees the same mark on all nodes


class OrderMeter:
    """Counters of accepted orders and rejected commands. Call `observe` for every applied entry."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._started_wall_ns = clock.wall_ns()
        self._started_s = clock.monotonic_ns() // 10**9
        self._seconds: deque[tuple[int, int]] = deque(maxlen=WINDOW_S + 1)  # (second, orders accepted in it)
        self.total = 0
        self.rejects: Counter[int] = Counter()  # by error code

    def observe(self, time_ns: int, results: Sequence[Sequence[Event]]) -> None:
        """Count the accepted orders and rejected commands of an applied Raft log entry.

        Entries from before this meter was created are skipped, because they are only being replayed.
        """
        self.count(time_ns, EntrySummary(results))

    def count(self, time_ns: int, summary: EntrySummary) -> None:
        """Count the accepted orders and rejected commands in the summary of an applied log entry. Entries that are
        replayed at startup are skipped.
        """
        if time_ns < self._started_wall_ns:
            return
        for code in summary.rejections:
            self.rejects[code] += 1
        orders = summary.accepted
        if orders == 0:
            return
        self.total += orders
        second = self._clock.monotonic_ns() // 10**9
        if self._seconds and self._seconds[-1][0] == second:
            orders += self._seconds.pop()[1]
        self._seconds.append((second, orders))

    def per_second(self) -> float | None:
        """Return orders per second over the last `WINDOW_S` whole seconds, or None during the first second."""
        now = self._clock.monotonic_ns() // 10**9
        seconds = min(WINDOW_S, now - self._started_s)
        if seconds < 1:
            return None
        return sum(count for second, count in self._seconds if now - seconds <= second < now) / seconds


class EntryMeter:
    """Timings of applied entries, and a periodic state hash that monitoring compares between nodes."""

    def __init__(self, clock: Clock) -> None:
        self._started_wall_ns = clock.wall_ns()
        self.applying, self.fanning_out = Histogram(WORK_S), Histogram(WORK_S)
        self._period = 0  # period of the previous entry
        self.mark: StateMark | None = None

    def observe(self, index: int, time_ns: int, digest: bytes, apply_s: float, fan_out_s: float) -> None:
        """Record the timings of an applied entry. Call this in log order.

        At the first entry of each minute of log time, also save the state hash, so that all nodes report it for the
        same entry.
        """
        period = time_ns // MARK_EVERY_NS
        if period != self._period:
            if self._period:  # right after a start, this entry may not be the first of its period
                self.mark = StateMark(index, digest)
            self._period = period
        if time_ns >= self._started_wall_ns:  # skip entries that are replayed at startup
            self.applying.add(apply_s)
            self.fanning_out.add(fan_out_s)
