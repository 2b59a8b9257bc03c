"""Gives a live template's bar generators the bars that they cannot build from their ticks.

Those are the bar that is due at the start, and all bars of a recording of bars, whose highs and lows no tick shows.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from copy import copy
from datetime import datetime
from types import ModuleType
from typing import Any, Final

from vnpy.trader.object import BarData, TickData
from vnpy.trader.utility import BarGenerator

from qaexchange.strategy.records import HISTORY_MAX

DEPTH_MAX: Final = 3  # reaches `template.signals[0].generator`


def find(owner: Any, kind: Any, depth: int = DEPTH_MAX) -> Iterator[Any]:
    """Yield the generators in an object's attributes, except those of subclasses with their own `update_tick`."""
    if getattr(type(owner), "update_tick", None) is kind.update_tick:
        yield owner
        return
    if not depth or isinstance(owner, type | ModuleType) or type(owner).__module__.startswith("qaexchange."):
        return
    if isinstance(owner, list | tuple):
        parts = list(owner)
    elif isinstance(owner, dict):
        parts = list(owner.values())
    else:
        parts = list(getattr(owner, "__dict__", {}).values())
    for part in parts:
        yield from find(part, kind, depth - 1)


def _minute(time: datetime) -> datetime:
    return time.replace(second=0, microsecond=0)


class GeneratorFeed:
    """Wraps `update_tick` of a `BarGenerator` or `PortfolioBarGenerator`, which then yields the added bars first."""

    def __init__(self, generator: Any) -> None:
        self.drops_own_bars = False
        self._generator = generator
        self._waiting: deque[list[BarData]] = deque(maxlen=HISTORY_MAX)  # some generators never get a tick
        self._added_minute: datetime | None = None  # the newest one
        self._update_tick = generator.update_tick
        generator.update_tick = self._update_single if isinstance(generator, BarGenerator) else self._update_portfolio

    def add(self, bars: list[BarData]) -> None:
        """Queue the bars of one minute for the next tick."""
        self._waiting.append([copy(bar) for bar in bars])
        self._added_minute = bars[0].datetime

    def _is_replaced(self, own_time: datetime, tick: TickData) -> bool:
        """Return True if a tick ends the generator's own bar, and the exchange's bar takes its place."""
        minute = _minute(own_time)
        if minute == _minute(tick.datetime):
            return False
        return self.drops_own_bars or (self._added_minute is not None and minute <= self._added_minute)

    def _update_single(self, tick: TickData) -> None:
        generator = self._generator
        has_generated = generator.last_tick and not generator.bar  # the template has called `generate`
        while self._waiting:
            (bar,) = self._waiting.popleft()
            if not has_generated or bar.datetime > generator.last_tick.datetime:
                generator.on_bar(bar)
        if generator.bar and self._is_replaced(generator.bar.datetime, tick):
            generator.bar = None
        self._update_tick(tick)

    def _update_portfolio(self, tick: TickData) -> None:
        generator = self._generator
        while self._waiting:
            generator.on_bars({bar.vt_symbol: bar for bar in self._waiting.popleft()})
        if generator.last_dt and self._is_replaced(generator.last_dt, tick):
            generator.bars = {}
            generator.last_dt = None
        self._update_tick(tick)
