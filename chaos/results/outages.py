"""Measures outages: the gaps between the test clients' acknowledged writes, until the load ends.

Time in which the faults leave no majority is not counted. If two of three nodes are down from second 10 to second 13,
and the next write is acknowledged at second 14, the outage is one second.
"""

from __future__ import annotations

from array import array
from bisect import bisect_left, bisect_right
from typing import Final

import msgspec

from chaos.records.history import AnyRecord, Done, Invoke, LoadEnded, Majority, OutageLimit, Seen, acknowledged

WRITES: Final = frozenset(
    ("submit", "submit_many", "cancel", "modify", "cancel_all", "deposit", "withdraw", "transfer")
)


class Outage(msgspec.Struct, frozen=True):
    at_s: float  # when it began
    seconds: float
    without_majority_s: float  # the rest of the gap

    @property
    def text(self) -> str:
        if self.without_majority_s < 0.005:
            return f"{self.seconds:.2f} s"
        return f"{self.seconds:.2f} s, not counting {self.without_majority_s:.2f} s without a majority"


class OutageVerdict(msgspec.Struct, frozen=True):
    """A run's longest outage, and the `max_outage` of its scenario file."""

    limit_s: float
    longest: Outage | None  # None if nothing was measured

    @property
    def is_exceeded(self) -> bool:
        return self.longest is not None and self.longest.seconds > self.limit_s

    @property
    def text(self) -> str:
        limit = f"max_outage = {self.limit_s:g}"
        if self.longest is None:
            return f"{limit} was not checked, because the run ended early or no write was acknowledged"
        comparison = "exceeds" if self.is_exceeded else "is within"
        return f"the longest outage {comparison} {limit}: {self.longest.text}, from second {self.longest.at_s:.1f}"


def not_judged(longest: Outage | None) -> str:
    """Say that a run has no limit for its outages, and name the longest."""
    text = "outages were not judged, because no scenario file set max_outage"
    if longest is None:
        return text
    return f"{text}; the longest was {longest.text}, from second {longest.at_s:.1f}"


class OutageMeter:
    """Reads a history, and finds the longest outage in any part of it."""

    def __init__(self) -> None:
        self.has_load_ended = False
        self.last_write_s = -1.0  # when the newest write was acknowledged
        self._limit: OutageLimit | None = None
        self._load_began_s: float | None = None
        self._open_writes: set[int] = set()
        # Gap n lasts from mark n to mark n + 1. The marks are the writes, the limit's start and the load's end.
        self._marks_s = array("d")
        self._excused_s = array("d")  # by mark: the total time without a majority until then
        self._earlier_losses_s = 0.0
        self._lost_at_s: float | None = None

    def record(self, record: AnyRecord) -> None:
        if self.has_load_ended:
            return
        match record:
            case Invoke() if record.action in WRITES:
                self._open_writes.add(record.op)
            case Done() if record.op in self._open_writes:
                self._open_writes.remove(record.op)
                if acknowledged(record):
                    self.last_write_s = record.at_s
                    self._mark(record.at_s)
            case Majority():
                self._earlier_losses_s = self._excused_until(record.at_s)
                self._lost_at_s = None if record.exists else record.at_s
            case OutageLimit():
                self._limit = record
                self._mark(record.at_s)
            case Seen() if self._load_began_s is None:  # the nodes are watched from the start of the load
                self._load_began_s = record.at_s
            case LoadEnded():
                self.has_load_ended = True
                self._mark(record.at_s)
            case _:
                pass

    def longest(self, from_s: float, to_s: float) -> Outage | None:
        """Return the longest outage of those that lie at least partly between two times, if there is one."""
        first = max(0, bisect_right(self._marks_s, from_s) - 1)
        end = min(bisect_left(self._marks_s, to_s), len(self._marks_s) - 1)
        return max(map(self._outage, range(first, end)), key=lambda outage: outage.seconds, default=None)

    def last_mark_before(self, at_s: float) -> float:
        """Return the start of the gap that contains a time, or 0 if that time comes before the first write."""
        count = bisect_right(self._marks_s, at_s)
        return self._marks_s[count - 1] if count else 0.0

    def verdict(self) -> OutageVerdict | None:
        """Compare the longest outage with the limit. Return None if the run has no limit."""
        if self._limit is None:
            return None
        is_measured = self.has_load_ended and self.last_write_s > self._limit.at_s
        longest = self.longest(self._limit.at_s, self._marks_s[-1]) if is_measured else None
        return OutageVerdict(self._limit.seconds, longest)

    def longest_under_load(self) -> Outage | None:
        """Return the longest outage of the whole run, or None if the run ended early."""
        if self._load_began_s is None or not self.has_load_ended:
            return None
        return self.longest(self._load_began_s, self._marks_s[-1])

    def _mark(self, at_s: float) -> None:
        self._marks_s.append(at_s)
        self._excused_s.append(self._excused_until(at_s))

    def _excused_until(self, at_s: float) -> float:
        return self._earlier_losses_s + (0.0 if self._lost_at_s is None else at_s - self._lost_at_s)

    def _outage(self, gap: int) -> Outage:
        length_s = self._marks_s[gap + 1] - self._marks_s[gap]
        excused_s = self._excused_s[gap + 1] - self._excused_s[gap]
        return Outage(self._marks_s[gap], round(max(0.0, length_s - excused_s), 6), round(excused_s, 6))
