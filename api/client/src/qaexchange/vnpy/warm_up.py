"""Lets a template's saved stops work while it warms up.

As in vn.py, the template sees no position during `on_init`, and gets no trade before it has started.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable, Iterator

from vnpy.trader.object import BarData


class Backlog:
    """The true `pos` of a template that has yet to start, and the calls that will bring it up to date."""

    def __init__(self, pos: float) -> None:
        self.pos = pos
        self.calls: deque[Callable[[], None]] = deque()


def polling(bars: Iterable[BarData], poll: Callable[[], None]) -> Iterator[BarData]:
    for bar in bars:
        poll()
        yield bar


class PollingBars(list[BarData]):
    """Calls `poll` before each bar of a loop, because a template may compute for a long time."""

    def __init__(self, bars: Iterable[BarData], poll: Callable[[], None]) -> None:
        super().__init__(bars)
        self._poll = poll

    def __iter__(self) -> Iterator[BarData]:
        return polling(super().__iter__(), self._poll)
