"""One contract in a backtest on bars: its rows of the day, its current price, and the bars that a strategy sees."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import deque
from collections.abc import Iterator, Sequence
from itertools import groupby, pairwise, repeat
from operator import attrgetter, itemgetter, mul, truediv
from typing import BinaryIO, Final

from msgspec import Struct
from msgspec.structs import astuple

from node.backtest import bar_store
from node.backtest.bar_store import (
    CLOSE,
    ENDS,
    HIGH,
    INTEREST,
    LOW,
    OPEN,
    OPENS,
    START,
    TURNOVER,
    VOLUME,
    PackedRows,
    Row,
    StoredContract,
    StoredDay,
)
from node.exchange.contracts.instruments import Instrument, price_limits
from node.exchange.execution.orders import Order
from node.exchange.trading_day.calendar import day_number, is_weekday, moment
from node.exchange.types import MONEY_SCALE
from node.prices.playback.disguise import LIMIT_PERCENT_MIN
from node.recordings.model import DAILY
from qaexchange.strategy.host import NEVER, BarValues, Request, Watch
from qaexchange.strategy.records import SECOND_NS, Bar, DayPrices, Tick

PRICES_MAX: Final = 10_000
_ends: Final = itemgetter(ENDS)
_start: Final = attrgetter("start_ns")


class _Money(dict[int, float]):
    """Converts ticks to money. A contract has few different prices, so looking them up is faster than computing."""

    def __init__(self, tick_units: int) -> None:
        self.tick_units = tick_units
        self._unit = float(tick_units)

    def __missing__(self, ticks: int) -> float:
        if len(self) >= PRICES_MAX:
            self.clear()
        price = self[ticks] = self._unit * ticks / MONEY_SCALE
        return price


class DailyBar(Struct, gc=False):
    """A day that was recorded as one bar."""

    day: StoredDay
    row: Row
    bar: Bar
    settlement_ticks: int


class Series:
    """A window on a contract's bars of one period. It holds whole days, so `ends` decides which bars are finished."""

    def __init__(self, file: BinaryIO, stored: StoredContract, days: list[StoredDay], period: int, place: int) -> None:
        self._file, self._stored, self._days, self._period = file, stored, days, period
        self._first = self._last = place  # the window, as a range of `days`
        self._sizes: deque[int] = deque()  # of those days, in bars
        self._money = _Money(stored.contract.tick_units)
        self._wanted = 0  # the most bars that were asked for
        self.bars: list[Bar] = []
        self.ends: list[int] = []

    def extend(self, last: int, rows: Sequence[Row] | None = None) -> int:
        """Move on to the days before `last`, and return the number of new bars. `rows` are those of the last day."""
        while len(self._sizes) > 2 and len(self.bars) - self._sizes[0] >= self._wanted:
            size = self._sizes.popleft()
            del self.bars[:size], self.ends[:size]
            self._first += 1
        known = len(self.bars)
        while self._last < last:
            self._last += 1
            bars, ends = self._read(self._days[self._last - 1], rows if self._last == last else None)
            self.bars += bars
            self.ends += ends
            self._sizes.append(len(bars))
        return len(self.bars) - known

    def _extend_back(self) -> int:
        self._first -= 1
        bars, self.ends[:0] = self._read(self._days[self._first], None)
        self.bars[:0] = bars
        self._sizes.appendleft(len(bars))
        return len(bars)

    def newest(self, now_ns: int, count: int, end_ns: int = NEVER) -> list[Bar]:
        finished = bisect_right(self.ends, now_ns)
        if end_ns != NEVER:
            finished = bisect_left(self.bars, end_ns, hi=finished, key=_start)
        if finished >= count:
            return self.bars[finished - count : finished]
        self._wanted = max(self._wanted, count)
        while finished < count and self._first:
            finished += self._extend_back()
        return self.bars[max(0, finished - count) : finished]

    def since(self, now_ns: int, count: int, start_ns: int) -> list[Bar]:
        while self._first and (not self.bars or self.bars[0].start_ns > start_ns):
            self._extend_back()
        first = bisect_left(self.bars, start_ns, key=_start)
        return self.bars[first : min(first + count, bisect_right(self.ends, now_ns))]

    def _read(self, day: StoredDay, rows: Sequence[Row] | None) -> tuple[list[Bar], list[int]]:
        if self._period % day.period and self._period != DAILY:
            return [], []
        rows = rows or bar_store.read_rows(self._file, day)
        if self._period != day.period:
            rows = _merged(rows, self._period, day)
            if self._period == DAILY and (whole := self._stored.whole_days.get(day.trading_day)):
                rows = [(*rows[0][:START], *astuple(whole))]
        terms = self._stored.contract_on(day.trading_day)
        if terms.tick_units != self._money.tick_units:
            self._money = _Money(terms.tick_units)
        bars = _bars_of(self._stored.contract.instrument_id, rows, self._money, terms.volume_multiple)
        return bars, [day.over_ns] * len(rows) if self._period == DAILY else list(map(_ends, rows))


def _bars_of(name: str, rows: Sequence[Row], money: _Money, volume_multiple: int) -> list[Bar]:
    value, scale = float(money.tick_units) * volume_multiple, float(MONEY_SCALE)
    return [
        Bar(name, start_ns, money[first], money[high], money[low], money[close], lots, total * value / scale, held)
        for _, _, start_ns, first, high, low, close, lots, total, held in rows
    ]


def _merged(rows: Sequence[Row], period: int, day: StoredDay) -> list[Row]:
    length, midnight = period * SECOND_NS, moment(day_number(day.trading_day), 0)
    longer: list[Row] = []
    for start_ns, group in groupby(rows, lambda row: midnight if period == DAILY else row[START] // length * length):
        parts = list(zip(*group, strict=True))
        times = parts[OPENS][0], max(parts[ENDS][-1], start_ns + length), start_ns
        prices = parts[OPEN][0], max(parts[HIGH]), min(parts[LOW]), parts[CLOSE][-1]
        longer.append((*times, *prices, sum(parts[VOLUME]), sum(parts[TURNOVER]), parts[INTEREST][-1]))
    return longer


class BarFeed:
    """A contract that is being played. Its price is `instrument.last_ticks`, and can be traded only at `priced_ns`."""

    def __init__(self, file: BinaryIO, stored: StoredContract, instrument: Instrument, watch: Watch, day: int) -> None:
        self._file, self._stored, self.instrument, self.watch = file, stored, instrument, watch
        self.month = instrument.instrument_id  # the contract whose prices these are
        self.days = bar_store.read_days(file, stored)
        self.place = bisect_left(self.days, (day,))  # the number of days that have begun
        self.today: StoredDay | None = None
        self.rows: Sequence[Row] = []  # today's
        self.opened = self.closed = 0  # how many of them have opened and closed
        self.row: Row = ()  # the last one that has opened
        self.priced_ns = 0
        self.series: dict[str, Series] = {}  # by the period that was asked for
        self.due: deque[tuple[int, Bar]] = deque()  # for `on_bar`, with their ends
        self.resting: dict[str, Order] = {}
        self.waiting: deque[tuple[int, Request]] = deque()  # for the next price, with their times of arrival
        self.packs_rows = False  # for `Steps`
        self._money = _Money(instrument.tick_units)
        self._lots = self._interest = 0  # of the last bar before today
        self._totals = (0, 0, NEVER, 0, 0)  # the rows counted, and their high, low, volume and turnover
        if self.place:
            self._carry_over(self.days[self.place - 1])

    def _carry_over(self, day: StoredDay) -> None:
        instrument = self.instrument
        instrument.pre_close_ticks = day.close or instrument.pre_close_ticks
        price = self._settlement_in_files(self.place - 1) or instrument.pre_close_ticks
        instrument.last_ticks = instrument.pre_settlement_ticks = price
        self._lots, self._interest = self.rows[-1][VOLUME] if self.rows else 0, day.open_interest

    def _settlement_in_files(self, place: int) -> int:
        """Return a day's settlement price, or 0. The next day may name it, unless the files lack a weekday between."""
        day = self.days[place]
        if day.settlement or place + 1 == len(self.days) or not (following := self.days[place + 1]).pre_settlement:
            return day.settlement
        if self._stored.contract_on(following.trading_day) != self._stored.contract_on(day.trading_day):
            return 0
        between = range(day_number(day.trading_day) + 1, day_number(following.trading_day))
        return 0 if any(map(is_weekday, between)) else following.pre_settlement

    def add_series(self, name: str, period: int) -> Series:
        series = self.series[name] = Series(self._file, self._stored, self.days, period, max(0, self.place - 1))
        series.extend(self.place, self.rows)
        return series

    def begin_day(self, trading_day: int, period: str) -> None:
        """Read the day's rows, and queue its bars of `period` for `on_bar`."""
        if self.place < len(self.days) and (day := self.days[self.place]).trading_day == trading_day:
            self.place += 1
            read_rows = PackedRows if self.packs_rows and day.rows > 1 else bar_store.read_rows
            self.today, self.rows = day, read_rows(self._file, day)
            if self._stored.pauses and self.rows and self.days[self.place - 2].trading_day in self._stored.pauses:
                self.instrument.pre_close_ticks = self.instrument.pre_settlement_ticks = self.rows[0][OPEN]
            self.set_limits(day)
            for name, series in self.series.items():
                if (count := series.extend(self.place, self.rows)) and name == period:
                    self.due.extend(zip(series.ends[-count:], series.bars[-count:], strict=True))

    def set_limits(self, day: StoredDay) -> None:
        """Set the day's previous settlement price and its price limits."""
        instrument = self.instrument
        instrument.pre_settlement_ticks = day.pre_settlement or instrument.pre_settlement_ticks
        lower, upper = price_limits(instrument.terms, instrument.pre_settlement_ticks, instrument.rules)
        instrument.lower_limit_ticks = day.lower_limit or lower
        instrument.upper_limit_ticks = day.upper_limit or upper

    def opening_ticks(self) -> int:
        return self.rows[0][OPEN] if self.opened else 0

    def bar_values(self, rows: PackedRows) -> Iterator[BarValues]:
        """Yield the values that today's bars have in a `Series`."""
        instrument = self.instrument
        if instrument.tick_units != self._money.tick_units:
            self._money = _Money(instrument.tick_units)
        prices = [map(self._money.__getitem__, rows.column(field)) for field in (OPEN, HIGH, LOW, CLOSE)]
        units = map(mul, rows.column(TURNOVER), repeat(float(instrument.tick_value)))
        turnovers = map(truediv, units, repeat(float(MONEY_SCALE)))
        return zip(*prices, rows.column(VOLUME), turnovers, rows.column(INTEREST), strict=True)

    def daily_bars(self) -> Iterator[DailyBar]:
        """Yield the coming days that have one daily bar, except the first day of a month or after a pause."""
        stored = self._stored
        first_days = {day for day, _ in stored.months}
        places = [
            place
            for place, (before, day) in enumerate(pairwise(self.days), 1)
            if place >= self.place and day.period == DAILY and day.rows == 1
            if day.trading_day not in first_days and before.trading_day not in stored.pauses
        ]
        for terms, group in groupby(places, lambda place: stored.contract_on(self.days[place].trading_day)):
            own = list(group)
            rows = [bar_store.read_rows(self._file, self.days[place])[0] for place in own]
            bars = _bars_of(stored.contract.instrument_id, rows, _Money(terms.tick_units), terms.volume_multiple)
            for place, row, bar in zip(own, rows, bars, strict=True):
                day = self.days[place]
                if day.close == row[CLOSE]:
                    yield DailyBar(day, row, bar, self._settlement_in_files(place) or day.close)

    def end_skipped_day(self, row: Row) -> None:
        """End the day before `place`, which was played without `begin_day`."""
        self.today, self.rows = self.days[self.place - 1], [row]
        self.end_day()

    def end_day(self) -> None:
        """Set the settlement price: the files' own, or else the close."""
        if self.today is not None:
            self._carry_over(self.today)
        self.today, self.rows, self.opened, self.closed, self._totals = None, [], 0, 0, (0, 0, NEVER, 0, 0)

    def widen_limits(self) -> None:
        """Move a price limit that the market has passed by 5% beyond it."""
        instrument, price = self.instrument, self.instrument.last_ticks
        if price > instrument.upper_limit_ticks:
            instrument.upper_limit_ticks = price + price // 20
        elif price < instrument.lower_limit_ticks:
            instrument.lower_limit_ticks = price - price // 20

    def at_limit(self, direction: int, price: int) -> bool:
        return self.today is not None and price == (self.today.upper_limit if direction > 0 else self.today.lower_limit)

    def is_locked(self, direction: int, price: int) -> bool:
        """Return True if nobody takes the other side at a price of the current bar."""
        today, row = self.today, self.row
        assert today is not None
        if limit := today.upper_limit if direction > 0 else today.lower_limit:
            return price == limit
        before = self.instrument.pre_settlement_ticks
        if row[HIGH] != row[LOW] or direction * (price - before) * 100 < LIMIT_PERCENT_MIN * before:
            return False
        _, high, low, _, _ = self._day_so_far()
        return price >= high if direction > 0 else price <= low

    def _day_so_far(self) -> tuple[int, int, int, int, int]:
        counted, high, low, volume, turnover = self._totals
        for row in self.rows[counted : self.closed]:
            high, low = max(high, row[HIGH]), min(low, row[LOW])
            volume, turnover = volume + row[VOLUME], turnover + (row[TURNOVER] or row[CLOSE] * row[VOLUME])
        self._totals = self.closed, high, low, volume, turnover
        return self._totals

    def money(self, ticks: int) -> float:
        return ticks * self.instrument.tick_units / MONEY_SCALE

    def tick(self, now_ns: int) -> Tick:
        """Return the current price as a tick. An open counts as one lot, and quotes have the last bar's volume."""
        instrument, price, last = self.instrument, self.instrument.last_ticks, self.closed - 1
        _, high, low, volume, turnover = self._day_so_far()
        lots, interest = (
            (self.rows[last][VOLUME], self.rows[last][INTEREST]) if self.closed else (self._lots, self._interest)
        )
        bid, ask = ((None, 0) if self.at_limit(side, price) else (self.money(price), lots or 1) for side in (-1, 1))
        opening = self.opened - self.closed
        return Tick(
            instrument.instrument_id, now_ns, self.money(price), *bid, *ask, self.money(max(high, price)),
            self.money(min(low, price)), volume + opening,
            (turnover + opening * price) * instrument.tick_value / MONEY_SCALE, interest,
        )  # fmt: skip

    def day_prices(self) -> DayPrices:
        self.widen_limits()
        one, today = self.instrument, self.today
        lower = one.lower_limit_ticks if one.terms.limit_down_rate or (today and today.lower_limit) else 0
        upper = one.upper_limit_ticks if one.terms.limit_up_rate or (today and today.upper_limit) else 0
        prices = self.opening_ticks(), one.pre_close_ticks, one.pre_settlement_ticks, lower, upper
        return DayPrices(*(self.money(ticks) or None for ticks in prices))
