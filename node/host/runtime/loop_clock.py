"""The clock of a node's event loop."""

from __future__ import annotations

import time

import trio


class LoopClock(trio.abc.Clock):
    """The same clock as trio's default, without its random offset, so that reading it runs no Python code.

    A node reads the clock several times for each request.
    """

    current_time = staticmethod(time.perf_counter)

    def start_clock(self) -> None:
        pass

    def deadline_to_sleep_time(self, deadline: float) -> float:
        return deadline - time.perf_counter()
