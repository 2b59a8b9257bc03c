"""The leader lease: the time during which no other node can lead, so that the leader can serve reads locally (P8).

A member that hears the leader gives a *lease guarantee*: for `guarantee_s` it votes for no one
(`Elections.withholds_vote`), even if the leader's connections close or the member restarts. When a majority has
answered a request, no other leader can exist until `guarantee_s` after that request was *sent*, because any two
majorities overlap. The leader relies on this for the shorter `lease_s`.

This assumes that every member's monotonic clock keeps running while its process is paused, and that no two clocks
differ in rate by more than `1 - LEASE_SHARE`. Suspending a whole machine, clock included, breaks the assumption.
Pausing the leader's process does not: the clock is read after the request arrived, so the response was true at some
moment between request and response.

The leader gives up its lease before it asks another member to take over (`leadership_transfer`).
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from operator import itemgetter

GUARANTEE_SHARE = 1 / 3  # short, because a killed leader cannot be replaced until the guarantees end
LEASE_SHARE = 0.9  # allows clock rates to differ by a tenth; real clocks differ by a thousandth of that
NEVER = float("-inf")
_GRAIN_S = 0.002  # requests sent within this interval share the send time of the first
_number = itemgetter(0)
_Mark = tuple[int, float, int]  # the first request of an interval: its number, its send time, and the last log index


def guarantee_s(election_min_s: float) -> float:
    """Return how long a member refuses to vote after a message from the leader. The leader lease relies on this."""
    return election_min_s * GUARANTEE_SHARE


def lease_s(election_min_s: float) -> float:
    """Return the length of the leader lease, counted from the sending of a request that a majority answered."""
    return guarantee_s(election_min_s) * LEASE_SHARE


class LeaseLapse:
    """Tracks how long the leader has been without responses from a majority. After `patience_s` the leader considers
    itself partitioned.
    """

    def __init__(self, now: float, patience_s: float, forgiving_s: float) -> None:
        self._until = now + patience_s
        self._forgiving_s = forgiving_s
        self._discount_until: float | None = None

    def discount_stall(self, stall_s: float, now: float) -> None:
        """Give the leader more time to reach a majority after its process was paused and could not receive responses.

        The first pause counts in full, however long it was. Further pauses extend the deadline only during the next
        `forgiving_s` seconds (see `Elections.discount_stall`).
        """
        if self._discount_until is None:
            self._discount_until = now + self._forgiving_s
        if now <= self._discount_until:
            self._until += stall_s

    def too_long(self, now: float) -> bool:
        return now > self._until


class SentTimes:
    """Remembers when the leader sent each numbered request during the last `kept_s` seconds, rounded down to 2 ms."""

    def __init__(self, kept_s: float) -> None:
        self._kept_s = kept_s
        self._newest = 0
        self._marks: deque[_Mark] = deque()

    def sent(self, sequence: int, now: float, last_index: int = 0) -> None:
        self._newest = sequence
        marks = self._marks
        if not marks or now - marks[-1][1] >= _GRAIN_S:
            marks.append((sequence, now, last_index))
            while now - marks[0][1] > self._kept_s:
                marks.popleft()

    def at(self, sequence: int) -> float:
        """Return the earliest time at which the leader can have sent request number `sequence`, or NEVER if that
        request is too old or was never sent.
        """
        if sequence > self._newest:
            return NEVER
        if self._marks and sequence >= self._marks[-1][0]:
            return self._marks[-1][1]
        position = bisect_right(self._marks, sequence, key=_number) - 1
        return self._marks[position][1] if position >= 0 else NEVER

    def last_index_at(self, sequence: int) -> int | None:
        """Return where the leader's log ended when it sent request number `sequence`, or None if that is too old."""
        position = bisect_right(self._marks, sequence, key=_number) - 1
        return self._marks[position][2] if position >= 0 else None
