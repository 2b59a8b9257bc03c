"""Measures the round trips between all members, and tells each member what the others can reach.

The leader measures its own links with every answer. But an election runs over the links between followers, so every
member also sends each peer a `Report` twice a second. A report repeats the timestamp of the last one received, with the
time for which it was held, as in RTCP (RFC 3550, section 6.4.1). It therefore needs no reply, and no common clock.

Releases before 0.14.0 ignore reports, and links without TLS carry none. Safety never depends on them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Final

import msgspec

from consensus.flow_control.overload import WindowedMinimum

REPORT_S: Final = 0.5  # interval between reports
REPORT_BYTES_MAX: Final = 4096
_USUAL_S: Final = 2.0  # a longer round trip becomes the usual one after one to two times this
_LONGEST_S: Final = 3600.0

_Seconds = Annotated[float, msgspec.Meta(ge=0, le=_LONGEST_S)]
_Moment = Annotated[float, msgspec.Meta(ge=-1e12, le=1e12)]


class Report(msgspec.Struct, frozen=True):
    """What one member tells another about its links and faults. Later releases may add fields."""

    sent_at: _Moment  # on the sender's monotonic clock
    echo: _Moment | None  # `sent_at` of the last report from the receiver, plus the time since it arrived
    round_trips_s: dict[str, _Seconds]  # to each member that the sender reaches; 0 if it is not measured yet
    reaches_api: dict[str, bool] = {}  # by voter, for those whose API the sender has tried lately
    faults: tuple[str, ...] = ()  # why the sender should not lead (`successors.Fault`); since 0.15.0


class RoundTrip(WindowedMinimum):
    """The usual round trip to one peer: the shortest recent one, because a busy process only adds to it."""

    def __init__(self) -> None:
        super().__init__(_USUAL_S)
        self.report: Report | None = None  # the newest on the current link
        self._report_arrived_at = 0.0

    def echo(self, now: float) -> float | None:
        """Return the value of `Report.echo` for a report that is sent to this peer now."""
        if self.report is None:
            return None
        return self.report.sent_at + now - self._report_arrived_at

    def record(self, report: Report, now: float) -> None:
        """Keep a report that has just arrived, and measure the round trip that it completes."""
        self.report = report
        self._report_arrived_at = now
        # An echo of this node's previous process refers to another clock.
        if report.echo is not None and 0 <= now - report.echo < _LONGEST_S:
            self.add(now - report.echo, now)


def to_majority_s(round_trips_s: Mapping[str, float], others: int) -> float | None:
    """Return the time in which the nearest `others` voters answer, or None if there are fewer."""
    if others <= 0:
        return 0.0
    if others > len(round_trips_s):
        return None
    return sorted(round_trips_s.values())[others - 1]
