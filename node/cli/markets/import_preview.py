"""`qaexchange market import --dry-run`: what an import would add to each contract, and what it would skip."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

import msgspec
lazy from rich.console import RenderableType

from api.base.schemas.trading import PERIODS, day_number
from api.operations.responses import objects as render
from node.cli.output import table
from node.recordings.model import Day
from qaexchange import SyncClient
from qaexchange.admin import ImportedDay, ImportedHistory
lazy from node.recordings.bar_paths import bars_of
lazy from node.recordings.reader import Recording

ADD: Final = "add"


class Planned(msgspec.Struct):
    """The trading days of one instrument that an import would treat alike."""

    instrument_id: str
    action: str  # `ADD`, or "skip: " and the reason
    days: int = 0
    first_day: str | None = None
    last_day: str | None = None
    bars: int = 0  # to add, at the shortest period that is new
    ticks: int = 0


class Preview(list[Planned]):
    """The result of a dry run."""


def draw(rows: Preview) -> RenderableType:
    return table(rows, Planned.__struct_fields__)


def preview(
    client: SyncClient,
    recording: Recording,
    found: dict[str, list[Day]],
    chosen: dict[str, list[Day]],
    *,
    with_ticks: bool,
) -> Preview:
    """Return a row for each instrument and action. `found` has all days of the files, and `chosen` those that the
    import would send.
    """
    rows: dict[tuple[str, str], Planned] = {}
    for name, days in found.items():
        if name in chosen:
            plans = [*_plans(client.imported_history(name), recording, chosen[name], with_ticks)]
            plans += [("skip: ends before its last session", 0, 0)] * (len(days) - len(plans))
        else:
            plans = [("skip: not listed", 0, 0)] * len(days)
        for day, (action, bars, ticks) in zip(days, plans, strict=True):
            row = rows.setdefault((name, action), Planned(name, action, first_day=render.day(day.trading_day)))
            row.days, row.bars, row.ticks = row.days + 1, row.bars + bars, row.ticks + ticks
            row.last_day = render.day(day.trading_day)
    return Preview(rows.values())


def _plans(
    history: ImportedHistory, recording: Recording, days: list[Day], with_ticks: bool
) -> Iterator[tuple[str, int, int]]:
    """Yield the action, and the numbers of new bars and ticks, for each day."""
    stored, end_day = {day_number(one.trading_day): one for one in history.days}, day_number(history.end_day)
    for day in days:
        known = stored.get(day.trading_day, ImportedDay("", [], None))
        wanted = {name for name, seconds in PERIODS.items() if seconds >= PERIODS[stored_period(day)]}
        if day.trading_day >= end_day:
            wanted.discard("1d")
            if day.trading_day > end_day or not history.end_day_takes_bars or not wanted:
                yield f"skip: not before {history.end_day}", 0, 0
                continue
        period = min((PERIODS[name] for name in wanted.difference(known.periods)), default=0)
        ticks = 0
        if day.period or not with_ticks or day.trading_day == end_day:
            bars = recording.bars(day, period) if period else []
        else:
            snapshots = recording.snapshots(day)
            ticks = sum(one.time_ns >= (known.ticks_until_ns or 0) for one in snapshots)
            bars = bars_of(snapshots, period, day.trading_day) if period else []
        count = sum(bar.volume > 0 for bar in bars)
        yield ADD if count or ticks else "skip: no trades" if period else "skip: already imported", count, ticks


def stored_period(day: Day) -> Any:
    """Return the bar length, such as `1m`, at which a day of imported market data is stored.

    This is the shortest length, of at least a minute, into which the day's ticks or bars can be merged.
    """
    fitting = [name for name, seconds in PERIODS.items() if seconds >= 60 and not seconds % (day.period or 1)]
    return min(fitting, key=PERIODS.__getitem__, default="1d")
