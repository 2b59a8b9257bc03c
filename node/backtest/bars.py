"""Builds one contract's bars from its trades. They equal the K-lines of a cluster."""

from __future__ import annotations

from array import array
from bisect import bisect_left
from collections import deque
from itertools import islice, takewhile
from math import sumprod
from typing import Final

from node.exchange.contracts.instruments import Instrument
from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import MONEY_SCALE
from node.recordings.model import DAILY
from qaexchange.strategy.records import HISTORY_MAX, SECOND_NS, Bar

COLUMNS: Final = ("period", "day", "start_ns", "open", "high", "low", "close", "volume", "turnover", "open_interest")


class _Series:
    """The newest bars of one period."""

    def __init__(self) -> None:
        self.finished: deque[Bar] = deque(maxlen=HISTORY_MAX)
        self.open: list[int] = []  # the unfinished bar, in `COLUMNS` from `day` on
        self.cursor = 0  # in `Bars.rows`


class Bars:
    """A contract's history and the minutes played so far. Longer bars are merged from them on demand."""

    def __init__(self, instrument: Instrument) -> None:
        self._instrument = instrument
        self.rows = array("q")  # `COLUMNS` of each bar, with prices in ticks
        self._series: dict[int, _Series] = {}

    def add_minute(self, day: int, start_ns: int, prices: list[int], lots: list[int], open_interest: int) -> None:
        volume, turnover = sum(lots), int(sumprod(prices, lots))
        self.rows.extend(
            (60, day, start_ns, prices[0], max(prices), min(prices), prices[-1], volume, turnover, open_interest)
        )

    def before(self, end_ns: int, period: int) -> Bars:
        """Return a copy with only the rows whose bar of `period` starts before `end_ns`."""
        earlier, starts = Bars(self._instrument), self.rows[COLUMNS.index("start_ns") :: len(COLUMNS)]
        if period == DAILY:  # a night precedes the start of its daily bar
            count = bisect_left(self.rows[1 :: len(COLUMNS)], end_ns, key=lambda day: moment(day_number(day), 0))
        else:
            count = bisect_left(starts, end_ns)
        earlier.rows = self.rows[: count * len(COLUMNS)]
        return earlier

    def finished(self, period: int, now_ns: int, open_day: int, count: int, start_ns: int | None) -> list[Bar]:
        """Return up to `count` bars that have ended by `now_ns`: those from `start_ns` on, or else the newest."""
        series = self._series.get(period) or self._series.setdefault(period, _Series())
        while series.cursor < len(self.rows):
            length, *row = self.rows[series.cursor : series.cursor + len(COLUMNS)]
            series.cursor += len(COLUMNS)
            if period % length == 0:
                self._merge(series, period, row)
        bar = series.open
        if bar and (bar[0] != open_day or (period != DAILY and bar[1] + period * SECOND_NS <= now_ns)):
            self._finish(series)
        newest = reversed(series.finished)
        if start_ns is None:
            return list(islice(newest, count))[::-1]
        return list(takewhile(lambda bar: bar.start_ns >= start_ns, newest))[::-1][:count]

    def _merge(self, series: _Series, period: int, row: list[int]) -> None:
        day, start_ns, _, high, low, close, volume, turnover, open_interest = row
        row[1] = moment(day_number(day), 0) if period == DAILY else start_ns - start_ns % (period * SECOND_NS)
        bar = series.open
        if bar[:2] == row[:2]:
            bar[3:] = max(bar[3], high), min(bar[4], low), close, bar[6] + volume, bar[7] + turnover, open_interest
            return
        if bar:
            self._finish(series)
        series.open = row

    def _finish(self, series: _Series) -> None:
        instrument = self._instrument
        _, start_ns, *prices, volume, turnover, open_interest = series.open
        first, high, low, close = (price * instrument.tick_units / MONEY_SCALE for price in prices)
        money = turnover * instrument.tick_value / MONEY_SCALE
        series.finished.append(
            Bar(instrument.instrument_id, start_ns, first, high, low, close, volume, money, open_interest)
        )
        series.open = []
