"""Plays all contracts of a day at one resolution.

A bar's book stands at its open until the bar ends. Beside it, ticks or shorter bars of a related contract would show
where it will close. The same goes for the book of a contract whose ticks have stopped.
"""

from __future__ import annotations

from collections.abc import Callable
from math import lcm
from typing import Final, NamedTuple

from msgspec.structs import replace

from node.exchange.trading_day.calendar import SECOND_NS
from node.recordings.bar_days import TRADING_TIME
from node.recordings.model import DAILY, Day, Snapshot, period_name, play_warnings
from node.recordings.reader import Recording

STALE_NS: Final = 60 * SECOND_NS  # beside other contracts, the book of a tick stands for at most this long


class Playable(NamedTuple):
    """A recording's days, the function that reads the snapshots of one, and the lines to show to the user."""

    days: list[Day]
    snapshots: Callable[[Day], list[Snapshot]]
    notes: list[str]


def playable(recording: Recording, *, mixed: bool = False, blind: bool = False) -> Playable:
    """Merge each day's ticks and bars into the shortest bars that all its contracts can give, unless `mixed` is set.

    Only a `blind` recording, which is meant for grading, loses its stale books: that also resets their queues.
    """
    if mixed:
        return Playable(
            recording.days, recording.snapshots, [f"Warning: {one}" for one in play_warnings(recording.days)]
        )
    periods: dict[int, set[int]] = {}
    ends: dict[int, list[int]] = {}
    for day in recording.days:
        ends.setdefault(day.trading_day, []).append(day.last_ns)
        periods.setdefault(day.trading_day, set()).add(day.period)
    by_clock = TRADING_TIME not in recording.report.notes
    days, merged = [], {}
    for day in recording.days:
        period = _common(periods[day.trading_day], by_clock=by_clock)
        days.append(day if period == day.period else replace(day, period=period, depth=1))
        if period != day.period:
            merged[day.contract, day.trading_day] = day

    def snapshots(day: Day) -> list[Snapshot]:
        if blind and not day.period and len(ends[day.trading_day]) > 1:
            return _without_stale_books(recording.snapshots(day), max(ends[day.trading_day]))
        own = merged.get((day.contract, day.trading_day))
        return recording.snapshots(day) if own is None else recording.merged_snapshots(own, day.period)

    notes = {
        day.contract: f"{day.contract.instrument_id} plays as {period_name(day.period)} bars beside slower contracts, "
        "whose prices it would give away; --mixed keeps each file's resolution."
        for day in days
        if (day.contract, day.trading_day) in merged
    }
    traded = {day.contract for day in days if day.volume or not day.period}
    for contract in notes.keys() - traded:
        notes[contract] = f"Warning: {contract.instrument_id} has no trades to make bars of, so only --mixed plays it."
    return Playable(days, snapshots, list(notes.values()))


def _without_stale_books(ticks: list[Snapshot], end_ns: int) -> list[Snapshot]:
    """Empty the book in each long gap between the ticks, and in the one before `end_ns`. An auction's book waits for
    the opening. A locked one stays too, because it lags behind nothing.
    """
    played = []
    for tick, next_ns in zip(ticks, [*(one.time_ns for one in ticks[1:]), end_ns], strict=False):
        played.append(tick)
        stale_ns = tick.time_ns + STALE_NS * (2 if tick.auction else 1)
        if stale_ns < next_ns and tick.bids and tick.asks:
            played.append(replace(tick, time_ns=stale_ns, bids=[], asks=[], trades=[], auction=False))
    return played


def _common(periods: set[int], *, by_clock: bool) -> int:
    """Return the shortest period into which all of these can be merged. 0 stands for ticks.

    >>> _common({0, 120, 300}, by_clock=True), _common({0, 3_600}, by_clock=False), _common({0}, by_clock=True)
    (600, 86400, 0)
    """
    if len(periods) == 1:
        return min(periods)
    return min(lcm(*filter(None, periods)), DAILY) if by_clock else DAILY
