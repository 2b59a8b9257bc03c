"""Limits the entries and snapshot chunks on their way to a follower, so that heartbeats do not queue behind them.

TCP would accept megabytes, which a thin link needs many election timeouts to deliver. The limit here is what the link
has lately carried within a round trip plus `queue_s`. A follower answers heartbeats without waiting for its disk, and
each answer proves that everything before that heartbeat has arrived. This needs no message that older releases lack.

A standing queue would lengthen the measured round trip, and with it the limit. So a full window drains now and then, as
in BBR. The window affects only timing.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import Final, NamedTuple

from consensus.flow_control.overload import WindowedMinimum

BYTES_MIN: Final = 8 * 1024
BYTES_MAX: Final = 32 * 1024 * 1024
DRAIN_EVERY_S: Final = 2.0  # the usual round trip is the shortest of at least this long


class _Frame(NamedTuple):
    sequence: int  # the answer to this request, or a later one, proves that the frame has arrived
    size: int
    sent_at: float
    in_flight: int  # bytes on their way when it was sent, including its own


class SendWindow:
    """The data on its way to one follower, on one connection and in one term."""

    def __init__(self, round_trip: WindowedMinimum | None = None, queue_s: float = 0.15) -> None:
        self._round_trip = round_trip or WindowedMinimum(DRAIN_EVERY_S)
        self._queue_s = queue_s
        self._frames: deque[_Frame] = deque()
        self._full_since: float | None = None  # since it was last empty
        self.in_flight = 0
        self.limit = BYTES_MIN
        self.flowed_at = -inf  # when the link last carried `BYTES_MIN` or more without much delay
        self.is_accepting = False  # the follower's last answer was no rejection
        self.holds_back = False  # more data waits for an answer

    def room(self, now: float) -> int:
        """Return the size for the next frame, or 0 if it must wait. Call this only with data to send."""
        if self._full_since is None and self.in_flight >= self.limit:
            self._full_since = now
        is_draining = self._full_since is not None and now - self._full_since >= DRAIN_EVERY_S
        self.holds_back = is_draining or self.in_flight >= self.limit
        return 0 if self.holds_back else self.limit // 4

    def is_overdue(self, now: float) -> bool:
        """Return True if data has queued on the link, or the follower does not read it."""
        return bool(self._frames) and now - self._frames[0].sent_at > self._allowed_s()

    def sent(self, sequence: int, size: int, now: float) -> None:
        self.in_flight += size
        self._frames.append(_Frame(sequence, size, now, self.in_flight))

    def answered(self, sequence: int, now: float) -> bool:
        """Record the answer to a request. Return True if data that was held back may now fit."""
        newest = None
        while self._frames and self._frames[0].sequence <= sequence:
            newest = self._frames.popleft()
            self.in_flight -= newest.size
        if newest is None:
            return False
        if newest.in_flight >= BYTES_MIN:  # the delay of less says nothing about the bandwidth
            self._resize(newest.in_flight, now - newest.sent_at)
            if now - newest.sent_at <= 2 * self._allowed_s():
                self.flowed_at = now
        if not self._frames:
            self._full_since = None
        held_back = self.holds_back
        self.holds_back = False
        return held_back

    def _resize(self, carried: int, took_s: float) -> None:
        allowed_s = self._allowed_s()
        fitting = int(carried * allowed_s / max(took_s, allowed_s / 2))  # at most twice what was tried
        if took_s <= allowed_s:
            self.limit = min(BYTES_MAX, max(self.limit, fitting))
        else:
            self.limit = max(BYTES_MIN, min(self.limit, fitting))

    def _allowed_s(self) -> float:
        return self._round_trip.value + self._queue_s
