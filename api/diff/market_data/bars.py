"""Bars of any duration, aggregated from the exchange's shorter bars (`node.views.candles`) or from trades.

Intraday bars are aligned to the Unix epoch and never span two trading days. Longer bars consist of whole trading days,
and weeks start on Monday. An interval without trades has no bar. A bar's `id` counts from the instrument's first bar,
so it is the same on every node.

No two bars start at the same time. A settlement splits an interval once, and the second bar starts when the new day
opens. The history knows that time from the day's first hourly bar, so if the first trade comes in a later hour, the
second bar starts with that hour.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

import msgspec

from api.access.limits.chunking import render_in_chunks
from api.base.schemas.encoding import encode
from api.diff.market_data.series import Series
from api.operations.responses.objects import money
from node.exchange.trading_day.calendar import SHANGHAI_SECONDS, day_number, moment
from node.views.candles import DAY, PERIODS, SECOND_NS, Bar

HELD_MAX: Final = 10_000  # maximum number of bars in one chart
TRADES: Final = 0  # base period of bars that are built from trades, such as 5 s bars
HOUR: Final = 3_600
SHANGHAI_NS: Final = SHANGHAI_SECONDS * SECOND_NS
# Time from Monday 00:00 in Shanghai to the Unix epoch, which is a Thursday.
MONDAY_NS: Final = SHANGHAI_NS + 3 * DAY * SECOND_NS


def base_of(seconds: int) -> int:
    """Choose the stored bar period from which bars of `seconds` are aggregated: the longest one that divides it evenly.
    Return 0 if there is none, so that they must be built from trades.

    >>> base_of(60), base_of(120), base_of(9), base_of(5), base_of(3 * 86400)
    (60, 60, 3, 0, 86400)
    """
    return next((period for period in reversed(PERIODS) if seconds % period == 0), TRADES)


class BarWindows:
    """Divides time into the intervals of a chart's bars (candles) of one duration."""

    def __init__(self, seconds: int, *, of_trades: bool = False) -> None:
        """Define bars that last `seconds`. If `of_trades` is true, they are built from trades, not from shorter
        bars.
        """
        self.seconds = seconds
        self.base = TRADES if of_trades else base_of(seconds)
        self.of_days = seconds % DAY == 0
        self.length_ns = seconds * SECOND_NS
        self.offset_ns = MONDAY_NS if self.of_days else 0

    def start(self, moment_ns: int) -> int:
        """Return the start time of the chart bar whose data begins at `moment_ns`.

        This is normally `moment_ns` rounded down to the bar interval. The exception is a bar that was cut short because
        a trading day opened within its interval: it starts at `moment_ns`.
        """
        begun = moment_ns - (moment_ns + self.offset_ns) % self.length_ns
        return moment_ns if self.is_cut(moment_ns) else begun

    def is_cut(self, moment_ns: int) -> bool:
        """Return True if a stored bar that starts at `moment_ns` was cut short by the opening of its trading day."""
        return self.base not in (TRADES, DAY) and moment_ns % (self.base * SECOND_NS) != 0

    def start_after(self, previous_ns: int | None, moment_ns: int, opened_ns: int) -> int:
        """Return the start time of the chart bar whose data begins at `moment_ns`, on a day that opened at `opened_ns`.

        `previous_ns` is when the previous bar's data begins, or None for the first bar.
        """
        start_ns = self.start(moment_ns)
        if previous_ns is None or previous_ns < start_ns:
            return start_ns
        split_ns = max(opened_ns, moment_ns - moment_ns % (HOUR * SECOND_NS))
        return split_ns if previous_ns < split_ns <= moment_ns else moment_ns  # imported days have no known opening

    def end(self, moment_ns: int) -> int:
        """Return the clock-aligned start time of the bar after the one that contains `moment_ns`."""
        return moment_ns - (moment_ns + self.offset_ns) % self.length_ns + self.length_ns

    def together(self, earlier: Bar, later: Bar, opened_ns: int) -> bool:
        """Return True if two short bars belong to the same longer chart bar. Intraday bars are split at `opened_ns`,
        the start of the trading day.
        """
        offset, length = self.offset_ns, self.length_ns
        cut = not self.of_days and earlier.start_ns < opened_ns <= later.start_ns
        return (earlier.start_ns + offset) // length == (later.start_ns + offset) // length and not cut

    def begin(self, bar: Bar) -> Bar:
        """Start a bar of this duration from the first shorter bar (or trade) that it contains."""
        return msgspec.structs.replace(bar, period=self.seconds, start_ns=self.start(bar.start_ns))


def midnight(trading_day: int) -> int:
    """Return the start time of a trading day's daily bar, or 0 if no day is open."""
    return trading_day and moment(day_number(trading_day), 0)


def encode_bar(bar: Bar, open_interest: int) -> msgspec.Raw:
    """Encode a chart bar (candle) as JSON in TqSdk's format. `open_interest` is the open interest before the bar's
    first trade.
    """
    return msgspec.Raw(
        encode(
            {
                "datetime": bar.start_ns,
                "open": money(bar.open),
                "high": money(bar.high),
                "low": money(bar.low),
                "close": money(bar.close),
                "volume": bar.volume,
                "open_oi": open_interest,
                "close_oi": bar.open_interest,
            }
        )
    )


class Bars(Series):
    """The most recent bars of one duration: the completed bars, followed by the one that is still changing."""

    def __init__(self, windows: BarWindows) -> None:
        super().__init__(0)
        self.windows = windows
        self.newest_part = -1  # sort key of the last part (a shorter bar or a trade) that was added
        self._tail: Bar | None = None  # bar built from the most recent closed parts
        self._begun_ns: int | None = None  # when the tail's data begins, which may be after its start
        self._is_settled = False  # the tail is of an earlier day; no opening shows that if it was imported
        self._opened_ns = 0  # the opening of the newest part's trading day
        self._interest = 0  # open interest before the tail
        self._live: tuple[tuple[int, msgspec.Raw], ...] = ()  # start time and JSON of each unfinished bar

    async def load(
        self,
        first_id: int,
        bars: Iterable[Bar],
        interest: int,
        newest_part: int,
        begun_ns: int | None = None,
        is_settled: bool = False,
    ) -> None:
        """Load bars from history, oldest first. `interest` is the open interest before the first bar, and `begun_ns`
        is when the last bar's data begins. With `is_settled`, that bar takes no more data.
        """
        self._begun_ns = begun_ns
        self._is_settled = is_settled
        self.first_id, self._interest = first_id, interest
        await render_in_chunks(bars, self._follow)
        self.newest_part = newest_part

    def add(self, part: Bar, place: int, opened_ns: int) -> None:
        """Merge new data into a chart's current bar, or start the next bar with it.

        `part` is a completed shorter bar, or the trades of one log entry. `place` is its sort key: the start time of
        the shorter bar, or the log index of the trades. Data that was already added is ignored.
        """
        if place <= self.newest_part:
            return
        self.newest_part = place
        opened_ns = self._opening_of(part, opened_ns)
        if self._tail is not None and self._continues(self._tail, part, opened_ns):
            self._tail.merge(part)
        else:
            self._follow(self._begin(part, opened_ns))
            self._begun_ns = part.start_ns
            self._is_settled = False

    def _opening_of(self, part: Bar, today_ns: int) -> int:
        """Return when a part's trading day opened. A day's last part arrives after the next day has opened."""
        if self.windows.is_cut(part.start_ns):
            self._opened_ns = part.start_ns
        elif today_ns <= part.start_ns:
            self._opened_ns = today_ns
        return self._opened_ns

    def _continues(self, tail: Bar, part: Bar, opened_ns: int) -> bool:
        if self._is_settled:
            return False
        if self._begun_ns is not None and self._begun_ns >= opened_ns:
            opened_ns = 0  # the tail belongs to the new day, even if its start was rounded down to before the opening
        return self.windows.together(tail, part, opened_ns)

    def _begin(self, part: Bar, opened_ns: int) -> Bar:
        bar = self.windows.begin(part)
        bar.start_ns = self.windows.start_after(self._begun_ns, part.start_ns, opened_ns)
        return bar

    def _follow(self, bar: Bar) -> None:
        if self._tail is not None:
            self.append(self._tail.start_ns, encode_bar(self._tail, self._interest))
            self._interest = self._tail.open_interest
            self.trim(HELD_MAX)
        self._tail = bar

    def move(self, current: Bar | None, opened_ns: int) -> None:
        """Update the chart's latest bar from `current`, an unfinished bar of the shorter interval that it is built
        from.
        """
        tail, live = self._tail, []
        if current is not None and current.start_ns <= self.newest_part:
            current = None
        if current is not None:
            opened_ns = self._opening_of(current, opened_ns)
        if tail is not None:
            if current is not None and self._continues(tail, current, opened_ns):
                tail = msgspec.structs.replace(tail)
                tail.merge(current)
                current = None
            live.append((tail.start_ns, encode_bar(tail, self._interest)))
        if current is not None:
            begun = self._begin(current, opened_ns)
            live.append((begun.start_ns, encode_bar(begun, self._interest if tail is None else tail.open_interest)))
        self._live = tuple(live)

    @property
    def last_id(self) -> int:
        return super().last_id + len(self._live)

    def at(self, number: int) -> msgspec.Raw | None:
        live = self._live_of(number)
        return super().at(number) if live is None else live[1]

    def start_of(self, number: int) -> int | None:
        live = self._live_of(number)
        return super().start_of(number) if live is None else live[0]

    def begun_until(self, moment_ns: int) -> int | None:
        count = super().begun_until(moment_ns)
        return count if count is None else count + sum(begin <= moment_ns for begin, _ in self._live)

    def begun_at(self, start_ns: int) -> int | None:
        for number, (begin, _) in enumerate(self._live, super().last_id + 1):
            if begin == start_ns:
                return number
        return super().begun_at(start_ns)

    def _live_of(self, number: int) -> tuple[int, msgspec.Raw] | None:
        index = number - super().last_id - 1
        return self._live[index] if 0 <= index < len(self._live) else None
