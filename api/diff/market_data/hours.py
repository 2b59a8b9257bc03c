"""Trading hours in TqSdk's format, where a night session belongs to the previous day and runs past 24:00."""

from __future__ import annotations

from typing import Final

from api.socket_backend.values import Details

Hours = dict[str, list[list[str]]]

# TqSdk reads these hours as covering the whole week, because Friday night lasts until Monday evening.
ALWAYS: Final[Hours] = {"day": [["00:00:00", "24:00:00"]], "night": [["18:00:00", "90:00:00"]]}
# A `TargetPosTask` waits outside the trading hours, whereas a rejected order would end its program.
SUSPENDED: Final[Hours] = {"day": [], "night": []}


def clock(second: int) -> str:
    """Format seconds since midnight as HH:MM:SS. The hour may exceed 24, for a night session that runs past midnight.

    >>> clock(9 * 3600), clock(25 * 3600)
    ('09:00:00', '25:00:00')
    """
    return f"{second // 3600:02d}:{second // 60 % 60:02d}:{second % 60:02d}"


def trading_time(details: Details) -> Hours:
    """Return the start and end times of an instrument's day and night trading sessions, in TqSdk's format."""
    if details.day is None:
        return ALWAYS
    return {
        name: [[clock(start), clock(end)] for start, end in periods]
        for name, periods in (("day", details.day), ("night", details.night))
    }
