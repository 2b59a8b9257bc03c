"""Builds one contract's bars for a trading day from file rows, and detects whether a file's timestamps mark the start
or the end of each bar.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from itertools import pairwise
from math import gcd
from typing import Any, Final, NamedTuple

import msgspec

from node.exchange.trading_day.calendar import DAY_SECONDS, SECOND_NS, day_number, local_second, moment
from node.exchange.types import MONEY_SCALE
from node.recordings.contracts import Hours
from node.recordings.day_rows import (
    FILE,
    NO_INTEREST,
    NO_PRICE,
    NO_TURNOVER,
    OUTSIDE,
    REPEATS,
    TURNOVER,
    DayRows,
    clash,
)
from node.recordings.errors import RecordingError
from node.recordings.model import DAILY, Bar, Day
from node.recordings.options import Stamp
from node.recordings.rows import DAY_PRICES

CLOSING_SECONDS: Final = (15 * 3_600, 15 * 3_600 + 900)  # some programs stamp a daily bar with the time of the close
RUNNING_BARS_MIN: Final = 30  # bars needed to conclude that a file has the day's high and low instead of each bar's
RISES_MIN: Final = 8  # rises of the volume, without a fall, that show a running total
QUARTER_NS: Final = 900 * SECOND_NS  # sessions begin and end at quarter hours, and so do bars in trading time
WHOLE_SHARE: Final = 0.8  # bars in trading time are whole, except at the end of a night or a day
TRADING_TIME: Final = "the bars are counted in trading time, but the exchange's bars follow the clock"
JOINED: Final = "the bar of an auction or of the closing instant joined its neighbour"
RUNNING_EXTREMES: Final = "the high or low was that of the day so far, and became the bar's open or close"
_PRICES: Final = ("open", "high", "low", "close")

Sample = Sequence[tuple[Hours | None, list[int]]]  # the hours and the times of the rows, for some days of a file


class Stamping(NamedTuple):
    """The length of a file's bars in seconds, and whether its timestamps mark the start or the end of each bar."""

    period: int
    stamped: Stamp
    running_volume: bool = False  # a bar's volume is the day's total so far


def find_period(sample: Sample, file: str, column: str = "") -> int:
    """Infer the length of a file's bars, in seconds, from the gaps between their timestamps. Raises RecordingError."""
    seconds = {local_second(time_ns) % DAY_SECONDS for _, times in sample for time_ns in times}
    if seconds == {0} or (len(sample) > 1 and seconds <= set(CLOSING_SECONDS)):
        return DAILY
    gaps = Counter((b - a) // SECOND_NS for _, times in sample for a, b in pairwise(sorted(set(times))))
    period = gcd(*gaps)
    if period and period in gaps and (period <= 60 or gaps.most_common(1)[0][0] == period):
        return period
    gaps = Counter(
        _elapsed(hours, b) - _elapsed(hours, a)
        for hours, times in sample
        if hours and period * SECOND_NS % QUARTER_NS == 0
        for a, b in pairwise(sorted(set(times))[:-1])
    )
    if gaps and (usual := gaps.most_common(1)[0])[0] > QUARTER_NS and usual[1] >= WHOLE_SHARE * gaps.total():
        return usual[0] // SECOND_NS
    raise RecordingError(
        "the times do not show how long the bars are; give --period, such as --period 1m", file, 0, column
    )


def _elapsed(hours: Hours, time_ns: int) -> int:
    """Return the trading time from the day's opening to a moment."""
    return sum(min(end, time_ns) - start for start, end in hours.trading if start < time_ns)


def _moment(hours: Hours, elapsed: int, *, opening: bool) -> int:
    """Return the moment after `elapsed` of trading time. A break counts as over only if `opening` is true."""
    for start, end in hours.trading:
        if elapsed < end - start + (not opening):
            return start + elapsed
        elapsed -= end - start
    return hours.trading[-1][1]


def find_volume(days: Sequence[list[int]], file: str, column: str = "") -> str:
    """Return "total" if the volumes of each day's bars are a running total, or else "new". Raises RecordingError if
    they are too few to tell.
    """
    steps = [b - a for volumes in days for a, b in pairwise(volumes) if a != b]
    if not steps or min(steps) < 0:
        return "new"
    if len(steps) < RISES_MIN:
        problem = "cannot tell whether the volume is each bar's or the day's total; give --volume new or --volume total"
        raise RecordingError(problem, file, column=column)
    return "total"


def find_stamp(sample: Sample, period: int, file: str, column: str = "") -> Stamp:
    """Return whether a file's timestamps mark the start or the end of each bar. The choice that puts more bars inside
    trading hours wins.

    Raises RecordingError if both fit equally well.
    """
    length = period * SECOND_NS
    begin, end = (
        sum(not _overlaps(hours, time_ns - back, length) for hours, times in sample if hours for time_ns in times)
        for back in (0, length)
    )
    if begin == end:
        raise RecordingError(
            "cannot tell whether the times mark the start or the end of each bar; "
            "give --stamped begin or --stamped end",
            file,
            column=column,
        )
    return "begin" if begin < end else "end"


def _overlaps(hours: Hours, start_ns: int, length: int) -> bool:
    return any(start < start_ns + length and start_ns < end for start, end in hours.trading)


class BarDay:
    """The bars of one contract and trading day, in time order."""

    def __init__(self, source: DayRows, stampings: dict[int, Stamping]) -> None:
        """Build one trading day's K-line bars from the rows of market data files. `stampings` gives, for each file, the
        length of its bars and whether its timestamps mark their start or end. Raises RecordingError.
        """
        self._source = source
        self._hours = None if source.day.period == DAILY else source.hours
        self._rows = source.records or source.rows.to_dicts()
        placed: dict[int, dict[str, Any]] = {}  # by the start of the bar as the file has it
        spans = self._spans_in_trading_time(stampings)
        self.ends = dict(spans.values())  # by the start of the bar, if bars are counted in trading time
        for row in self._rows:
            span = spans.get((row[FILE], row["time_ns"]))
            start_ns = span[0] if span else self._start(row, stampings[row[FILE]])
            if spans and not span:
                source.leave_out(OUTSIDE, row)
            elif None in (prices := [row[name] for name in _PRICES]):
                source.leave_out(NO_PRICE, row)
            elif start_ns not in placed:
                placed[start_ns] = row
            elif [placed[start_ns][name] for name in _PRICES] == prices:
                source.leave_out(REPEATS, row)
            else:
                other = placed[start_ns]
                raise source.error(clash(source.tables[other[FILE]].name, other["line"], source.spellings), row, "time")
        self.bars: list[Bar] = []
        self._last_rows: dict[int, dict[str, Any]] = {}  # by the start of their bars, for the report
        self._has_turnover = any(row.get("turnover") for row in placed.values())
        volume = 0
        for start_ns, row in sorted(placed.items()):
            if stampings[row[FILE]].running_volume:
                if row["volume"] < volume:
                    raise source.error(
                        "the day's total volume falls; if it is each bar's, give --volume new", row, "volume"
                    )
                row["volume"], volume = row["volume"] - volume, row["volume"]
            self._add(start_ns, row)
        self._repair_running_extremes()

    def _spans_in_trading_time(self, stampings: dict[int, Stamping]) -> dict[tuple[int, int], tuple[int, int]]:
        """Return the start and end of each bar by its file and timestamp, if the bars are counted in trading time, as
        hourly bars that end at 10:00, 11:15, 14:15 and 15:00 are. Return nothing for bars that follow the clock.
        """
        source, hours = self._source, self._hours
        length, times = source.day.period * SECOND_NS, [row["time_ns"] for row in self._rows]
        if hours is None or any(one % QUARTER_NS for one in times) or not any(one % length for one in times):
            return {}
        source.note(TRADING_TIME)
        spans = {}
        total = _elapsed(hours, hours.trading[-1][1])
        for file in {row[FILE] for row in self._rows}:
            stamps = sorted({row["time_ns"] for row in self._rows if row[FILE] == file})
            edges = [0, *(_elapsed(hours, stamp) for stamp in stamps), total]
            for stamp, before, at, after in zip(stamps, edges, edges[1:], edges[2:], strict=False):
                ended = stampings[file].stamped == "end"
                start, end = (max(before, at - length), at) if ended else (at, min(after, at + length))
                if start < end:
                    spans[file, stamp] = _moment(hours, start, opening=True), _moment(hours, end, opening=False)
        return spans

    def _start(self, row: dict[str, Any], stamping: Stamping) -> int:
        if stamping.period == DAILY:
            return moment(day_number(self._source.day.trading_day), 0)
        length = stamping.period * SECOND_NS
        if row["time_ns"] % length:
            problem = (
                f"the bar is not aligned to a multiple of {stamping.period} s; export shorter bars, such as 1m or 15m"
            )
            raise self._source.error(problem, row, "time")
        return int(row["time_ns"]) - (length if stamping.stamped == "end" else 0)

    def _add(self, start_ns: int, row: dict[str, Any]) -> None:
        source, contract = self._source, self._source.day.contract
        first, high, low, close = (row[name] // contract.tick_units for name in _PRICES)
        volume = row["volume"] // source.counted
        inside = self._inside(start_ns)
        if inside is None:
            source.leave_out(OUTSIDE if volume else "no volume, outside trading hours", row)
            return
        if inside != start_ns and volume:
            source.repair(JOINED, row)
        self._last_rows[inside] = row
        turnover = self._turnover(row, low, high, close, volume)
        interest = self._open_interest(row)
        bar = Bar(inside, first, high, low, close, volume, turnover, interest)
        if not self.bars or self.bars[-1].start_ns != inside or not self.bars[-1].volume:
            self.bars[len(self.bars) - bool(self.bars and self.bars[-1].start_ns == inside) :] = [bar]
        elif volume:
            old = self.bars[-1]
            self.bars[-1] = Bar(
                inside,
                old.open,
                max(old.high, high),
                min(old.low, low),
                close,
                old.volume + volume,
                old.turnover + turnover,
                interest,
            )

    def _turnover(self, row: dict[str, Any], low: int, high: int, close: int, volume: int) -> int:
        """Return a row's turnover in ticks times lots. Some programs write 0 for a missing one.

        CZCE rounds the day's average price, so a minute's share often lies outside that minute's prices.
        """
        source, contract = self._source, self._source.day.contract
        money = row.get("turnover")
        if not money:
            if volume and self._has_turnover:
                source.repair(NO_TURNOVER, row)
            return 0
        value = contract.tick_units * contract.volume_multiple * source.counted / MONEY_SCALE
        in_yuan: int = round(money / value)
        if (low - 1) * volume <= in_yuan <= (high + 1) * volume:
            return in_yuan
        in_wan: int = round(money * 10_000 / value)  # daily files often count in 万元
        if low * volume <= in_wan <= high * volume:
            return in_wan
        source.repair(TURNOVER, row)
        return close * volume

    def _open_interest(self, row: dict[str, Any]) -> int:
        given: int | None = row.get("open_interest")
        if given is not None and given >= 0:
            return given // self._source.counted
        if "open_interest" in row:
            self._source.repair(NO_INTEREST, row)
        return self.bars[-1].open_interest if self.bars else 0

    def _inside(self, start_ns: int) -> int | None:
        """Return the start time to use for a K-line bar, or None if it is outside trading hours. An auction's bar is
        moved to the session's first bar, and a bar that starts at the close is moved to the session's last bar.
        """
        hours, length = self._hours, self._source.day.period * SECOND_NS
        if hours is None or _overlaps(hours, start_ns, length):
            return start_ns
        for matched, opening in hours.auctions:
            if matched - length <= start_ns < opening:
                return opening - opening % length
        return next((start_ns - length for _, end in hours.trading if end == start_ns), None)

    def _repair_running_extremes(self) -> None:
        """Repair files that give the day's running high and low instead of each bar's. A bar that sets no new high or
        low takes that value from its open and close.
        """
        bars = self.bars
        pairs = list(pairwise(bars))
        if len(bars) < RUNNING_BARS_MIN or any(b.high < a.high or b.low > a.low for a, b in pairs):
            return
        if (
            sum(bar.high > max(bar.open, bar.close) or bar.low < min(bar.open, bar.close) for bar in bars)
            < len(bars) / 2
        ):
            return
        self._source.note(
            "high and low are those of the day so far, so a bar without a new extreme spans its open and close"
        )
        for earlier, bar in reversed(pairs):
            given = bar.high, bar.low
            bar.high = bar.high if bar.high > earlier.high else max(bar.open, bar.close)
            bar.low = bar.low if bar.low < earlier.low else min(bar.open, bar.close)
            if (bar.high, bar.low) != given:
                self._source.repair(RUNNING_EXTREMES, self._last_rows[bar.start_ns])

    def summary(self) -> Day | None:
        """Return a summary of the trading day (open, high, low, close, volume), or None if it has no usable row."""
        source, bars = self._source, self.bars
        if not bars:
            return None
        traded = [bar for bar in bars if bar.volume] or bars
        unit = source.day.contract.tick_units
        prices = {name: (row[name] + unit // 2) // unit for row in self._rows for name in DAY_PRICES if row.get(name)}
        if source.day.period != DAILY and prices.pop("settlement", None):
            source.note("the column with the settlement price is ignored, because intraday bars have a running average")
        return msgspec.structs.replace(
            source.day,
            **prices,
            rows=len(bars),
            first_ns=bars[0].start_ns,
            last_ns=bars[-1].start_ns,
            open=traded[0].open,
            high=max(bar.high for bar in traded),
            low=min(bar.low for bar in traded),
            close=traded[-1].close,
            volume=sum(bar.volume for bar in bars),
            open_interest=bars[-1].open_interest,
        )
