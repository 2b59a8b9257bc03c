"""Finds the first bars of a live run.

A run delivers a bar at the next tick in continuous trading. If no such tick has followed a bar, no earlier run can have
delivered it, so it is still due. The exchange's history decides that, and a run needs to save nothing.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import cache, cached_property
from typing import Any, Final

from qaexchange import errors, models
from qaexchange.strategy.host import NEVER, Watch
from qaexchange.strategy.products import evening_ns
from qaexchange.strategy.records import HISTORY_MAX, PERIODS, SECOND_NS, Bar
from qaexchange.strategy.trader import Trader, checked_period
from qaexchange.sync_client import SyncClient

DAY_NS: Final = PERIODS["1d"] * SECOND_NS

Row = dict[str, Any]


def period_end_ns(start_ns: int, period: str) -> int:
    """Return the end of an intraday bar by the clock."""
    length_ns = PERIODS[period] * SECOND_NS
    return (start_ns // length_ns + 1) * length_ns


class DueBars:
    """Divides the bars into history and those to deliver. It reads each fact once, so that a bar which ends during the
    warm-up falls on only one side. `ask` repeats a request, and `ticks_since` reads a contract's stored ticks.
    """

    def __init__(
        self, trader: Trader, client: SyncClient, ask: Callable[..., Any], ticks_since: Callable[[str, int], list[Row]]
    ) -> None:
        self._trader = trader
        self._client = client
        self._ask = ask
        self._ticks_since = ticks_since
        self._newest = cache(self._read_newest)
        self._has_ticked = cache(self._read_has_ticked)

    def history_end_ns(self, watch: Watch, period: str) -> int:
        """Return the time from which bars of a period go to the strategy's callbacks."""
        trader = self._trader
        if period != trader.strategy.period or not watch.key or not (trader.takes_bars or trader.takes_all_bars):
            return NEVER
        return self.first_start_ns(watch, for_all_bars=not trader.takes_bars)

    def first_start_ns(self, watch: Watch, *, for_all_bars: bool) -> int:
        """Return the earliest start of a bar to deliver. Any contract's tick triggers `on_all_bars`."""
        trader = self._trader
        name = watch.contract.instrument_id
        others = [other for other, watched in trader.watches.items() if for_all_bars and watched.key]
        bar, end_ns = self._newest(name, trader.strategy.period)
        if bar is None:
            return 0
        for product in trader.products.values():
            if watch is product.main and not watch.named and len(product.rolls) > 1:
                roll_ns = product.rolls[-1][0]
                if bar.start_ns < roll_ns and self._is_due(min(roll_ns, self._settled_ns), [name, *others]):
                    # The first open after a roll is yet to come. The new month continues where the old one stopped.
                    old_name = product.rolls[-2][1]
                    old_bar, old_end_ns = self._newest(old_name, trader.strategy.period)
                    if old_bar is not None:
                        names = [old_name, *(other for other in others if other != name)]
                        return self._start_ns(old_bar, old_end_ns, names)
        return self._start_ns(bar, end_ns, [name, *others])

    def _start_ns(self, bar: Bar, end_ns: int, names: list[str]) -> int:
        return bar.start_ns if self._is_due(end_ns, names) else bar.start_ns + 1

    def _is_due(self, end_ns: int, names: list[str]) -> bool:
        if end_ns <= self._recording_start_ns:  # history, as in the recording's backtest
            return False
        return not any(self._has_ticked(name, end_ns) for name in names)

    @cached_property
    def _recording_start_ns(self) -> int:
        playback = self._ask(self._client.playback)
        return playback.start_ns if playback.recorded_time else 0

    @cached_property
    def _day(self) -> models.TradingDay:
        return self._ask(self._client.market_session)

    @property
    def _settled_ns(self) -> int:
        return self._day.began_ns or NEVER

    def _read_newest(self, name: str, period: str) -> tuple[Bar | None, int]:
        """Return a contract's newest finished bar and its end. Its trades have followed all older bars."""
        host = self._trader.host
        bars = host.bars(name, checked_period(period), 1)
        if not bars:  # a bar whose trades were all busted is left out
            bars = host.bars(name, period, HISTORY_MAX)
        if not bars:
            return None, 0
        bar = bars[-1]
        settled_ns = self._settled_ns
        if period != "1d":
            end_ns = period_end_ns(bar.start_ns, period)
            return bar, settled_ns if bar.start_ns < settled_ns < end_ns else end_ns
        end_ns = evening_ns(bar.time.date())
        if end_ns < settled_ns < NEVER and host.bars(name, "1m", 1, end_ns):  # its day was settled late
            return bar, settled_ns
        return bar, min(end_ns, settled_ns)

    def _read_has_ticked(self, name: str, since_ns: int) -> bool:
        """Return True if a contract has been traded or quoted in continuous trading since a time."""
        instrument = self._ask(self._client.instrument, name)
        if instrument.phase == "continuous":
            tick = self._ask(self._client.tick, name)
            if tick.bid_volume or tick.ask_volume:
                return True
        if self._trader.host.bars(name, "1m", 1, since_ns):  # an auction alone makes no bar
            return True
        try:
            rows = self._ticks_since(name, since_ns)
        except errors.Forbidden:
            return False
        times = [row["timestamp"] for row in rows if row["bid_price"] or row["ask_price"] or row["volume"]]
        for calendar in self._day.calendars:
            if calendar.calendar_id == instrument.calendar:
                return any(
                    (time_ns - hours.start_ns) % DAY_NS < hours.end_ns - hours.start_ns  # on earlier days too
                    for hours in calendar.sessions
                    for time_ns in times
                )
        return bool(times)
