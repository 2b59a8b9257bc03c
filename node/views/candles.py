"""Aggregates trades into K-lines: intraday bars of 3 s to 1 h in log time, and one bar per trading day.

A bar closes at the first log entry past its end or at its day's settlement, so every node closes the same bars at the
same index. Periods without trades have no bar. A trade updates only the shortest bar and the daily bar; a closing bar
is merged into the next longer one. A bar whose trades are all busted stays with volume 0, because charts number their
bars.

Opening auction trades are held back and go into the session's first bar, so no bar lies outside trading hours.
Settlement splits a bar in two, and the second part starts with the new day.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

import msgspec

from node.exchange.commands import BarWithout
from node.exchange.trading_day.calendar import day_number, moment

SECOND_NS: Final = 10**9
DAY: Final = 86_400  # period of the daily bar, which starts at midnight of its trading day in Shanghai
CLOCK_PERIODS: Final = (3, 60, 300, 900, 1_800, 3_600)  # seconds; each divides the next
PERIODS: Final = (*CLOCK_PERIODS, DAY)
OPENING: Final = 0  # pseudo-period that holds opening auction trades until trading starts

# Of one or more trades: open, high, low, close, volume, turnover, number of trades, and the open interest after them.
Totals = tuple[int, int, int, int, int, int, int, int]


class Bar(msgspec.Struct, array_like=True, gc=False):
    """One K-line (candlestick) bar of one instrument. Prices and turnover are in units of 0.0001, and volume is in
    lots.
    """

    instrument_id: str
    period: int  # seconds
    start_ns: int
    open: int
    high: int
    low: int
    close: int
    volume: int
    turnover: int
    trades: int
    open_interest: int  # after its last trade

    @property
    def end_ns(self) -> int:
        """The time at which an intraday K-line bar ends. Not meaningful for a daily bar."""
        length = self.period * SECOND_NS
        return self.start_ns - self.start_ns % length + length

    def add(self, price: int, volume: int, turnover: int, open_interest: int) -> None:
        self.extend((price, price, price, price, volume, turnover, 1, open_interest))

    def extend(self, totals: Totals) -> None:
        """Add the totals of later trades to this bar."""
        _, high, low, self.close, volume, turnover, trades, self.open_interest = totals
        if high > self.high:
            self.high = high
        if low < self.low:
            self.low = low
        self.volume += volume
        self.turnover += turnover
        self.trades += trades

    def merge(self, later: Bar) -> None:
        """Merge a later, shorter bar into this one."""
        self.high = max(self.high, later.high)
        self.low = min(self.low, later.low)
        self.close = later.close
        self.volume += later.volume
        self.turnover += later.turnover
        self.trades += later.trades
        self.open_interest = later.open_interest

    def widened(self, period: int, opened_ns: int) -> Bar:
        """Return a new K-line bar, `period` seconds long, that begins with this shorter bar's trades. `opened_ns` is
        the time at which the trading day opened.
        """
        length = period * SECOND_NS
        start = max(self.start_ns - self.start_ns % length, opened_ns)
        return msgspec.structs.replace(self, period=period, start_ns=start)


def daily_start_ns(trading_day: int) -> int:
    return moment(day_number(trading_day), 0)


def _extend(bar: Bar, totals: Totals) -> None:
    """Add later trades to a bar. If all its trades were busted, it takes their prices."""
    if not bar.volume:
        bar.open = bar.high = bar.low = totals[0]
    bar.extend(totals)


def _merge(bar: Bar, later: Bar) -> None:
    """Merge a later, shorter bar into a bar. One whose trades were all busted contributes no prices."""
    if not bar.volume:
        bar.open = bar.high = bar.low = later.open
    if later.volume or not bar.volume:
        bar.merge(later)


def _nothing() -> None:
    pass


class Candles:
    """The unfinished K-line bars of all instruments and periods."""

    def __init__(self) -> None:
        self._open: dict[int, dict[str, Bar]] = {period: {} for period in (*PERIODS, OPENING)}
        self.opened_ns = 0  # start of the trading day, or 0; no intraday bar starts earlier
        self.due_ns = 0  # earliest end of an open intraday bar; 0: none is open
        self.closed: list[Bar] | None = None  # bars closed since the consumer last took them; None: not collected
        self.is_behind = False  # some applied log entries are not in the bars yet
        self.catch_up: Callable[[], None] = _nothing  # set if the bars lag the state machine; `current` calls it first
        self.find_queued_opening: Callable[[], int | None] = _nothing  # set together with `catch_up`

    @property
    def day_began_ns(self) -> int:
        """The start of the state machine's trading day, even while the bars lag behind it."""
        return self.find_queued_opening() or self.opened_ns

    def trade(
        self,
        instrument_id: str,
        time_ns: int,
        day: int,
        price: int,
        volume: int,
        turnover: int,
        open_interest: int,
        *,
        opening: bool = False,
    ) -> None:
        """Add a trade to the unfinished K-line bars. Call `close_due` with the trade's time first.

        If `opening` is set, the trade is from the opening auction and is added only when continuous trading starts
        (`begin_trading`).
        """
        self.add(instrument_id, time_ns, day, (price, price, price, price, volume, turnover, 1, open_interest), opening)

    def add(self, instrument_id: str, time_ns: int, day: int, totals: Totals, opening: bool) -> None:
        """Add the totals of several consecutive trades with the same timestamp to the unfinished K-line bars. See
        `trade` for the requirements.
        """
        period = OPENING if opening else CLOCK_PERIODS[0]
        bars = self._open[period]
        bar = bars.get(instrument_id)
        if bar is None:
            bar = bars[instrument_id] = Bar(instrument_id, period, self._begin(time_ns), *totals)
            if not opening:
                self._expect(bar)
        else:
            _extend(bar, totals)
        days = self._open[DAY]
        bar = days.get(instrument_id)
        if bar is None:
            start = daily_start_ns(day) if day else time_ns - time_ns % (DAY * SECOND_NS)
            days[instrument_id] = Bar(instrument_id, DAY, start, *totals)
        else:
            _extend(bar, totals)

    def forget_day(self, instrument_id: str) -> None:
        self._open[DAY].pop(instrument_id, None)

    def add_earlier(self, instrument_id: str, day: int, totals: Totals) -> None:
        """Put trades before those of the daily bar. Their times are unknown, so no intraday bar gets them."""
        bar = Bar(instrument_id, DAY, daily_start_ns(day), *totals)
        if (later := self._open[DAY].get(instrument_id)) is not None:
            _merge(bar, later)
        self._open[DAY][instrument_id] = bar

    def bust(
        self,
        instrument_id: str,
        volume: int,
        turnover: int,
        open_interest: int,
        prices: tuple[int, int, int, int],
        keep_empty: bool = False,
    ) -> None:
        """Remove an annulled trade from the daily K-line bar. `prices` are the bar's open, high, low and close without
        it.
        """
        days = self._open[DAY]
        bar = days.get(instrument_id)
        if bar is None or bar.volume < volume or (bar.volume == volume and not keep_empty):
            days.pop(instrument_id, None)
            return
        bar.open, bar.high, bar.low, bar.close = (price or prices[-1] for price in prices)
        bar.volume -= volume
        bar.turnover -= turnover
        bar.trades -= 1
        bar.open_interest = open_interest

    def correct(self, instrument_id: str, volume: int, turnover: int, bars: Iterable[BarWithout]) -> list[BarWithout]:
        """Remove a busted trade from the unfinished intraday bars. Return those of `bars` that have already closed.

        Trades made since `bars` were computed count towards the high and the low only by their last price.
        """
        given = {bar[0]: bar for bar in bars}
        current = {period: self._current(instrument_id, period) for period in CLOCK_PERIODS}
        current[OPENING] = self._open[OPENING].get(instrument_id)
        closed, removed = [], False
        for period in (OPENING, *CLOCK_PERIODS):
            if period not in given:
                continue
            _, start_ns, others, first, high, low, close = given[period]
            whole = current[period]
            if whole is None or (period != OPENING and whole.start_ns != start_ns):
                closed += [given[period]] if period != OPENING else []
                continue
            if whole.volume > others + volume:
                close = whole.close
                first, high, low = (first, max(high, close), min(low, close)) if others else (close, close, close)
            # Only the shortest unfinished bar that covers the trade has counted it so far.
            part = self._open[period].get(instrument_id)
            if part is not None:
                part.open, part.high, part.low, part.close = first, high, low, close
                if not removed:
                    part.volume -= volume
                    part.turnover -= turnover
                    part.trades -= 1
            removed = True
        return closed

    def _begin(self, time_ns: int) -> int:
        """Return the start time of the 3-second bar that contains `time_ns`."""
        return max(time_ns - time_ns % (CLOCK_PERIODS[0] * SECOND_NS), self.opened_ns)

    def _expect(self, bar: Bar) -> None:
        self.due_ns = min(self.due_ns or bar.end_ns, bar.end_ns)

    def begin_trading(self, instrument_ids: Iterable[str], time_ns: int) -> None:
        """Add the held-back opening auction trades to the bars at `time_ns`, when continuous trading starts. If
        `time_ns` is 0, use the auction's own time.
        """
        waiting, shortest = self._open[OPENING], self._open[CLOCK_PERIODS[0]]
        for instrument_id in instrument_ids:
            bar = waiting.pop(instrument_id, None)
            if bar is None:
                continue
            bar.period = CLOCK_PERIODS[0]
            if time_ns:
                bar.start_ns = self._begin(time_ns)
            before = shortest.get(instrument_id)
            if before is None:
                shortest[instrument_id] = bar
                self._expect(bar)
            else:
                _merge(before, bar)

    def waiting(self) -> list[str]:
        """Return the instruments whose opening auction trades are not in any bar yet, because continuous trading has
        not started.
        """
        return list(self._open[OPENING])

    def close_due(self, time_ns: int) -> list[Bar]:
        """Close and return the intraday bars that end by `time_ns`, sorted by period and instrument."""
        return self._collect_closed(list(self._close(time_ns))) if self.due_ns and time_ns >= self.due_ns else []

    def close_day(self) -> list[Bar]:
        """Close and return all unfinished K-line bars when the trading day is settled."""
        self.begin_trading(self.waiting(), 0)
        closed = list(self._close(None))
        days = self._open[DAY]
        closed += [days.pop(instrument_id) for instrument_id in sorted(days)]
        return self._collect_closed(closed)

    def _collect_closed(self, bars: list[Bar]) -> list[Bar]:
        if self.closed is not None:
            self.closed += bars
        return bars

    def _close(self, time_ns: int | None) -> Iterator[Bar]:
        for level, period in enumerate(CLOCK_PERIODS):
            bars = self._open[period]
            for instrument_id in sorted(bars):
                bar = bars[instrument_id]
                if time_ns is not None and bar.end_ns > time_ns:
                    continue
                del bars[instrument_id]
                if level + 1 < len(CLOCK_PERIODS):
                    longer = self._open[CLOCK_PERIODS[level + 1]]
                    parent = longer.get(instrument_id)
                    if parent is None:
                        longer[instrument_id] = bar.widened(CLOCK_PERIODS[level + 1], self.opened_ns)
                    else:
                        _merge(parent, bar)
                yield bar
        ends = [bar.end_ns for period in CLOCK_PERIODS for bar in self._open[period].values()]
        self.due_ns = min(ends, default=0)

    def current(self, instrument_id: str, period: int) -> Bar | None:
        """Return a copy of an instrument's unfinished K-line bar of `period` seconds, or None if that bar has no trades
        yet.
        """
        self.catch_up()
        if period == DAY:
            bar = self._open[DAY].get(instrument_id)
            return None if bar is None else msgspec.structs.replace(bar)
        return self._current(instrument_id, period)

    def _current(self, instrument_id: str, period: int) -> Bar | None:
        current: Bar | None = None
        for longer in reversed(CLOCK_PERIODS[: CLOCK_PERIODS.index(period) + 1]):
            bar = self._open[longer].get(instrument_id)
            if bar is None:
                continue
            if current is None:
                current = bar.widened(period, self.opened_ns)
            else:
                _merge(current, bar)
        return current

    def held(self) -> list[Bar]:
        """Return copies of all unfinished K-line bars, to be saved in a snapshot and passed to `restore`."""
        return [msgspec.structs.replace(bar) for bars in self._open.values() for bar in bars.values()]

    def restore(self, bars: list[Bar], opened_ns: int = 0) -> None:
        """Restore the unfinished K-line `bars` and the trading day's opening time from a snapshot.

        This instance must be empty. `bars` is what `held` returned.
        """
        self.opened_ns = opened_ns
        for bar in bars:
            self._open[bar.period][bar.instrument_id] = bar
        self.due_ns = min((bar.end_ns for bar in bars if bar.period in CLOCK_PERIODS), default=0)
