"""Coarse timers for the heartbeats of all connections. A sleeping task for each would cost more than its heartbeats."""

from __future__ import annotations

import logging
from collections.abc import Callable
from heapq import heappop, heappush
from math import inf
from typing import Final

import trio

log = logging.getLogger(__name__)

TICK_S: Final = 0.05  # delays are rounded to this
BATCH_SIZE: Final = 32  # timers that run before other tasks do


class Timer:
    """Calls `beat` after a delay, and again after each delay that it returns. If it raises, `broken` is called."""

    __slots__ = ("_calls",)

    def __init__(self, delay_s: float, beat: Callable[[], float | None], broken: Callable[[], None]) -> None:
        self._calls: tuple[Callable[[], float | None], Callable[[], None]] | None = beat, broken
        _current().add(self, trio.current_time(), delay_s)

    def cancel(self) -> None:
        self._calls = None

    def fire(self) -> float | None:
        if self._calls is None:
            return None
        beat, broken = self._calls
        try:
            return beat()
        except Exception:
            log.exception("the heartbeat of a connection failed; closing it")
            broken()
            return None


class _Timers:
    def __init__(self) -> None:
        self._due: dict[int, list[Timer]] = {}  # by tick
        self._ticks: list[int] = []  # a heap of the keys of `_due`
        self._alarm = trio.CancelScope()

    def add(self, timer: Timer, now: float, delay_s: float) -> None:
        tick = round((now + max(delay_s, TICK_S)) / TICK_S)
        if tick not in self._due:
            self._due[tick] = []
            heappush(self._ticks, tick)
            self._alarm.deadline = self._ticks[0] * TICK_S
        self._due[tick].append(timer)

    async def run(self) -> None:
        while True:
            with trio.move_on_at(self._ticks[0] * TICK_S if self._ticks else inf) as self._alarm:
                await trio.sleep_forever()
            timers = self._due.pop(heappop(self._ticks))
            for first in range(0, len(timers), BATCH_SIZE):
                if first:
                    await trio.lowlevel.checkpoint()
                now = trio.current_time()
                for timer in timers[first : first + BATCH_SIZE]:
                    if (delay_s := timer.fire()) is not None:
                        self.add(timer, now, delay_s)


_timers: Final[trio.lowlevel.RunVar[_Timers]] = trio.lowlevel.RunVar("api.base.timers")


def _current() -> _Timers:
    try:
        return _timers.get()
    except LookupError:
        _timers.set(timers := _Timers())
        trio.lowlevel.spawn_system_task(timers.run)
        return timers
