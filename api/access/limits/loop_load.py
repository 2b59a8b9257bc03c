"""Measures how busy the event loop is, for limits that only apply under load."""

from __future__ import annotations

import math
import time
from collections.abc import Callable
from typing import Final

import trio

WINDOW_S: Final = 0.25
HOLD_S: Final = 3.0  # applying a limit lowers the load, which must not switch the limit off again at once


class LoopLoad(trio.abc.Instrument):
    """Tracks the share of time that the event loop spends outside its wait for I/O.

    This is wall time, so a process that gets too little CPU counts as busy too.
    """

    def __init__(self, busy_percent: int, now_s: Callable[[], float] = time.perf_counter) -> None:
        """Create a load monitor. The event loop counts as busy if it works at least `busy_percent` of the time.

        With 0, it always counts as busy.
        """
        self._threshold = busy_percent / 100
        self._now_s = now_s
        self._installed = False
        self._window_start_s = self._wait_start_s = self._idle_s = 0.0
        self._busy_until_s = -math.inf

    def is_busy(self) -> bool:
        """Return True if the event loop was busy within the last `HOLD_S` seconds. The first call starts measuring."""
        if not self._threshold:
            return True
        if not self._installed:
            self._installed, self._window_start_s = True, self._now_s()
            trio.lowlevel.add_instrument(self)
        return self._now_s() < self._busy_until_s

    def before_io_wait(self, timeout: float) -> None:
        self._wait_start_s = self._now_s()

    def after_io_wait(self, timeout: float) -> None:
        now_s = self._now_s()
        if timeout > 0:  # otherwise tasks were ready to run
            self._idle_s += now_s - self._wait_start_s
        elapsed_s = now_s - self._window_start_s
        if elapsed_s >= WINDOW_S:
            if elapsed_s - self._idle_s >= self._threshold * elapsed_s:
                self._busy_until_s = now_s + HOLD_S
            self._window_start_s, self._idle_s = now_s, 0.0
