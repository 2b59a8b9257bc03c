"""The clock of a test exchange: the system's clock plus an offset, which all nodes share through a file."""

from __future__ import annotations

import mmap
import time
from pathlib import Path
from typing import Final

from node.exchange.trading_day.calendar import day_number, moment

FILE: Final = "clock"  # beside cluster.toml
OPENING_SECOND: Final = 9 * 3_600 + 30 * 60  # China time; every real product trades then


def opening_ns(trading_day: int) -> int:
    """Return the time at which a test exchange opens a trading day, given as YYYYMMDD."""
    return moment(day_number(trading_day), OPENING_SECOND)


class ShiftedClock:
    """A `Clock` that runs at the usual pace from a chosen time, and can jump ahead."""

    def __init__(self, directory: Path) -> None:
        with (directory / FILE).open("r+b") as file:
            self._offset_ns = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")

    @staticmethod
    def create(directory: Path, wall_ns: int) -> None:
        (directory / FILE).write_bytes(bytes(8))
        ShiftedClock(directory)._offset_ns[0] = wall_ns - time.time_ns()

    def wall_ns(self) -> int:
        return time.time_ns() + self._offset_ns[0]

    def monotonic_ns(self) -> int:
        return time.monotonic_ns()

    def advance_to(self, wall_ns: int) -> None:
        """Jump to a time, unless it has passed."""
        self._offset_ns[0] += max(0, wall_ns - self.wall_ns())
