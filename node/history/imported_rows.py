"""Builds the history rows of imported bars and ticks.

Each row keeps its own trading day and time, but its key has a partition number in place of the day
(`storage.schema.is_import_part`). An import therefore never adds rows to a day that a node has already archived.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any, Final

from node.exchange.commands import ImportBars, ImportedTick, ImportTicks
from node.exchange.events import BarsImported, TicksImported
from node.exchange.markets.history_import import INT64_MAX, PERIODS, WINDOW_NS
from node.exchange.trading_day.calendar import SECOND_NS, day_number, moment
from node.views.candles import DAY
from storage.history import BOOKS, KLINES, QUOTES, TRADES
from storage.schema import Table

RECORDED: Final = 1  # codes of `storage.history.IMPORTED`
SIMULATED: Final = 2
NO_TRADE_ID: Final = 0

# A table, a key prefix, a trading day, and the rows' columns from `timestamp` on.
Rows = tuple[Table, bytes, int, list[tuple[Any, ...]]]
# Start (ns), open, high, low, close, volume, turnover and open interest.
AnyBar = Sequence[int]


def of_bars(command: ImportBars, event: BarsImported, now_ns: int) -> Iterator[Rows]:
    """Yield the history rows for imported K-line bars, and for the longer bars built from them. A bar length (such as 1
    minute) is skipped for a trading day that already has bars of that length.

    Intraday bars that end after `now_ns` are left out, because the exchange may still build a bar for that time.
    """
    origin = SIMULATED if command.simulated else RECORDED
    for (day, given), mask in zip(command.days, event.periods, strict=True):
        bars: Sequence[AnyBar] = given
        for bit, period in enumerate(PERIODS if mask > 0 else ()):
            if period > command.period:
                bars = _merged(bars, period, day)
            if mask >> bit & 1:
                ended = bars if period == DAY else [bar for bar in bars if bar[0] + period * SECOND_NS <= now_ns]
                yield _klines(event.instrument_id, event.part, day, period, ended, origin)


def of_ticks(command: ImportTicks, event: TicksImported) -> Iterator[Rows]:
    """Yield the history table rows for newly imported ticks: their order books, quotes, trades and 3-second bars."""
    name, day, origin = event.instrument_id, command.trading_day, SIMULATED if command.simulated else RECORDED
    ticks = command.ticks[len(command.ticks) - event.count :]
    books: list[tuple[Any, ...]] = []
    quotes: list[tuple[Any, ...]] = []
    trades: list[tuple[Any, ...]] = []
    top = None
    for time_ns, bids, asks, traded, last, high, low, volume, turnover, interest, _ in ticks:
        for price, lots, direction in traded:
            value = min(price * lots * event.volume_multiple, INT64_MAX)
            trades.append((time_ns, name, NO_TRADE_ID, price, lots, value, direction, interest, origin))
        best = (*(bids[0] if bids else (None, 0)), *(asks[0] if asks else (None, 0)))
        if best != top:
            top = best
            quotes.append((time_ns, name, *best, origin))
        levels = [[level[column] for level in side] for side in (bids, asks) for column in (0, 1)]
        books.append(
            (time_ns, name, *levels, last or None, high or None, low or None, volume, turnover, interest, origin)
        )
    for table, rows in ((TRADES, trades), (QUOTES, quotes), (BOOKS, books)):
        yield table, table.prefix(event.part, name), day, rows
    if event.with_bars:
        bars = _merged(list(_trades_as_bars(ticks, event.volume_multiple)), WINDOW_NS // SECOND_NS, day)
        yield _klines(name, event.part, day, WINDOW_NS // SECOND_NS, bars, origin)


def _trades_as_bars(ticks: Sequence[ImportedTick], multiple: int) -> Iterator[AnyBar]:
    """Yield a one-trade bar for each imported trade, to be merged into longer bars. An auction's trades get the time of
    the next tick, as in the exchange's own bars.
    """
    for index, (time_ns, _, _, trades, *_, interest, auction) in enumerate(ticks):
        start_ns = ticks[index + 1][0] if auction and index + 1 < len(ticks) else time_ns
        for price, lots, _ in trades:
            yield start_ns, price, price, price, price, lots, price * lots * multiple, interest


def _merged(bars: Sequence[AnyBar], period: int, day: int) -> list[AnyBar]:
    """Merge the bars of one trading day into bars of a longer period."""
    merged: list[Any] = []
    length, midnight = period * SECOND_NS, moment(day_number(day), 0)
    current = [-1]
    for start_ns, first, high, low, close, volume, turnover, interest in bars:
        start_ns = midnight if period == DAY else start_ns - start_ns % length
        if start_ns != current[0]:
            current = [start_ns, first, high, low, close, volume, turnover, interest]
            merged.append(current)
            continue
        if high > current[2]:
            current[2] = high
        if low < current[3]:
            current[3] = low
        current[4], current[7] = close, interest
        current[5] += volume
        current[6] += turnover
    return merged


def _klines(name: str, part: int, day: int, period: int, bars: Sequence[AnyBar], origin: int) -> Rows:
    length = period * SECOND_NS
    rows = [
        (start, name, period, *prices, volume, min(turnover, INT64_MAX), 0, interest, start + length, origin)
        for start, *prices, volume, turnover, interest in bars
    ]
    return KLINES, KLINES.prefix(part, name, period), day, rows
