"""Prints a live run's lines, without making its stops wait for the terminal."""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import partial

from qaexchange.output_queue import OUTPUT
from qaexchange.strategy.records import time_of
from qaexchange.strategy.trader import print_line


class RunLog:
    """A closed pipe ends a run, as it ends other programs. A run that is already stopping ignores it, because Ctrl-C
    also ends the `tee` behind the run, and `on_stop` may have a position to close.
    """

    def __init__(self) -> None:
        self.is_stopping = False

    def print_line(self, line: str) -> None:
        with self._writing():
            OUTPUT.put(partial(print_line, line))

    def flush(self) -> None:
        with self._writing():
            OUTPUT.flush()

    @contextmanager
    def _writing(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:  # Windows reports a closed pipe as EINVAL
            if not self.is_stopping:
                raise
            if isinstance(error, BrokenPipeError):
                _discard_output()


def _discard_output() -> None:
    """Send standard output nowhere. Python flushes it at exit, and would report the closed pipe then."""
    with suppress(OSError, AttributeError, ValueError), open(os.devnull, "wb") as nowhere:  # noqa: PTH123
        os.dup2(nowhere.fileno(), sys.stdout.fileno())


def log_wait(text: str) -> None:
    """Print a line with the real time, because the market's time stands still while a run waits."""
    clock = f"{time_of(time.time_ns()):%Y-%m-%d %H:%M:%S.%f}"[:-3]
    with suppress(OSError):  # a run whose pipe was closed must still cancel its orders
        OUTPUT.put(partial(print_line, f"{clock} {text}"))
