"""Runs a node, and writes a line to the file QAEXCHANGE_HOLDS for each long turn of its event loop.

A line has the thread's CPU seconds between two polls of the sockets, and the task that took most of them.
"""

from __future__ import annotations

import os
import time
from functools import partial
from math import inf
from pathlib import Path
from typing import Final, TextIO

import trio

from node.cli import main

PATH: Final = "QAEXCHANGE_HOLDS"
LEAST_S: Final = 0.002


class Probe(trio.abc.Instrument):
    def __init__(self, file: TextIO) -> None:
        self._file = file
        self._polled_at = inf  # the time before the first poll is spent on imports
        self._step_at = inf
        self._longest = (0.0, "trio")

    def after_io_wait(self, timeout: float) -> None:
        self._polled_at = time.thread_time()
        self._longest = (0.0, "trio")

    def before_task_step(self, task: trio.lowlevel.Task) -> None:
        self._step_at = time.thread_time()

    def after_task_step(self, task: trio.lowlevel.Task) -> None:
        self._longest = max(self._longest, (time.thread_time() - self._step_at, task.name))

    def before_io_wait(self, timeout: float) -> None:
        held_s = time.thread_time() - self._polled_at
        if held_s > LEAST_S:
            print(held_s, self._longest[1], file=self._file, flush=True)


if __name__ == "__main__":
    with Path(os.environ[PATH]).open("a", encoding="utf-8") as output:
        trio.run = partial(trio.run, instruments=[Probe(output)])  # type: ignore[assignment]
        raise SystemExit(main())
