"""Parses timestamps in ISO 8601 and in the similar formats used by account documents (QIFI), log files and `qaexchange
wal inspect`.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta, timezone
from typing import Final

SHANGHAI: Final = timezone(timedelta(hours=8))  # the zone of timestamps without an offset
EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
SHANGHAI_NS: Final = 8 * 3_600 * 10**9
DAY_NS: Final = 86_400 * 10**9
# The offset's sign may be a space, because an unescaped plus in a query string becomes one.
_MOMENT: Final = re.compile(
    r"(\d{4})([-/]?)(\d\d)\2(\d\d)[T ](\d\d):(\d\d)(?::(\d\d)(?:\.(\d{1,9}))?)?(?:(Z)|([ +-])(\d\d):?(\d\d))?", re.ASCII
)


def time_ns(text: str) -> int | None:
    """Parse a timestamp to nanoseconds since the epoch. Return None if it is invalid.

    >>> time_ns("2026-11-23 10:00:00.123456789"), time_ns("2026-11-23T02:00Z"), time_ns("2026/11/23 10:00+08:00")
    (1795399200123456789, 1795399200000000000, 1795399200000000000)
    >>> time_ns("2026-11-23"), time_ns("2026-11-31 10:00")
    (None, None)
    """
    found = _MOMENT.fullmatch(text)
    if found is None:
        return None
    year, _, month, day, hour, minute, second, fraction, utc, sign, hours, minutes = found.groups()
    zone = UTC if utc else SHANGHAI
    try:
        if sign:
            offset = timedelta(hours=int(hours), minutes=int(minutes))
            zone = timezone(-offset if sign == "-" else offset)
        moment = datetime(int(year), int(month), int(day), int(hour), int(minute), int(second or 0), tzinfo=zone)
    except ValueError:
        return None
    return (moment - EPOCH) // timedelta(seconds=1) * 10**9 + int((fraction or "").ljust(9, "0"))


def has_offset(text: str) -> bool:
    """Return whether a timestamp names its zone.

    >>> has_offset("2026-11-23T02:00Z"), has_offset("2026-11-23 10:00:00+08"), has_offset("2026-11-23 10:00")
    (True, True, False)
    """
    found = _MOMENT.fullmatch(text) or _MOMENT.fullmatch(text + ":00")
    if found is None:
        return False
    *_, utc, sign, _hours, _minutes = found.groups()
    return bool(utc or sign)


def day_or_time_ns(text: str) -> int | None:
    """Like `time_ns`, but also accept what SQL does: a day for its midnight in Shanghai, and an offset in hours.

    >>> day_or_time_ns("2026-11-23"), day_or_time_ns("2026-11-23 00:00:00+08")
    (1795363200000000000, 1795363200000000000)
    """
    for ending in ("", "T00:00", ":00"):
        moment_ns = time_ns(text + ending)
        if moment_ns is not None:
            return moment_ns
    return None
