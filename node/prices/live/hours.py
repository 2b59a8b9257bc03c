"""The real market's trading hours. The exchange's own contracts may trade around the clock."""

from __future__ import annotations

from datetime import date
from functools import lru_cache
from typing import Final

from msgspec.structs import replace

from node.exchange.trading_day.calendar import (
    DAY_SECONDS,
    SECOND_NS,
    Calendar,
    day_number,
    day_of,
    is_weekday,
    local_second,
)
from node.recordings import contracts
from node.recordings.contracts import Hours
from node.recordings.model import EVENING_NS
from node.recordings.options import ReadOptions
from node.terms.listings import state_day
from node.terms.products import shipped

CACHED: Final = 16_384  # a few days of all contracts


def trading_day(time_ns: int) -> int:
    """Return the trading day of a time, as `node.recordings.times.trading_day` does for a column."""
    number = (local_second(time_ns) + DAY_SECONDS - EVENING_NS // SECOND_NS) // DAY_SECONDS
    while not is_weekday(number):
        number += 1
    return day_of(number)


@lru_cache(maxsize=CACHED)
def real_hours(instrument_id: str, day: int, holidays: frozenset[date] = frozenset()) -> Hours | None:
    """Return a contract's hours on a trading day, or None if the product table does not have them. `holidays` are
    added to those of that table.
    """
    symbol = contracts.identify(instrument_id)
    if symbol is None or (sessions := contracts.calendar(symbol, day, ReadOptions())) is None:
        return None
    calendar = Calendar("", "", [], [], sorted(map(state_day, holidays.union(shipped().holidays))))
    if not calendar.trades_on(day_number(day)):
        return Hours([], [])
    return contracts.hours(
        sessions if calendar.night_before(day_number(day)) >= 0 else replace(sessions, night=[]), day
    )


def within(spans: list[tuple[int, int]], time_ns: int, margin_ns: int = 0) -> bool:
    return any(start - margin_ns <= time_ns < end + margin_ns for start, end in spans)
