"""The clock interface that node components receive, so that tests can control time, and its implementations."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Protocol


class Clock(Protocol):
    """A source of wall-clock and monotonic time."""

    def wall_ns(self) -> int:
        """Return nanoseconds since the Unix epoch. The value may jump in either direction."""
        ...

    def monotonic_ns(self) -> int:
        """Return nanoseconds since an arbitrary fixed point. The value never decreases."""
        ...


class SystemClock:
    """The operating system's clock."""

    def wall_ns(self) -> int:
        return time.time_ns()

    def monotonic_ns(self) -> int:
        return time.monotonic_ns()


class CorrectedClock:
    """A clock with local monotonic time and wall time from another source, such as the cluster's clock."""

    def __init__(self, clock: Clock, wall_ns: Callable[[], int]) -> None:
        self.wall_ns = wall_ns
        self.monotonic_ns = clock.monotonic_ns
