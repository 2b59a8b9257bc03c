"""Writes output from a thread, so that a paused terminal or a full pipe does not stop the caller."""

from __future__ import annotations

import os
import sys
import threading
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

WRITES_MAX: Final = 10_000
WAIT_S: Final = 0.1


class OutputQueue:
    """Runs functions that write output, one at a time and in order.

    While the output flows, `put` waits for each write, which keeps it in order with the program's own `print`. After a
    write has taken `WAIT_S`, later ones only queue. Once `WRITES_MAX` are waiting, the queue drops new ones until it
    is empty, and then reports their number on stderr.
    """

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Start empty. A forked process must do so, because it inherits the queue without its thread."""
        self._changed = threading.Condition()
        self._writes: deque[Callable[[], object]] = deque()  # a thread is running the first one
        self._dropped = 0
        self._error: BaseException | None = None

    @property
    def is_busy(self) -> bool:
        return bool(self._writes)

    def put(self, write: Callable[[], object], *, may_drop: bool = True) -> None:
        """Queue a write. Raises what this write or an earlier one has raised, such as BrokenPipeError."""
        with self._changed:
            if may_drop and (self._dropped or len(self._writes) >= WRITES_MAX):
                self._dropped += 1
                return
            was_idle = not self._writes
            if was_idle:
                threading.Thread(target=self._drain, name="output", daemon=False).start()
            self._writes.append(write)
            if was_idle:
                self._changed.wait_for(lambda: not self._writes, WAIT_S)
            self._raise_error()

    def flush(self) -> None:
        """Wait until every queued write has ended. Raises like `put`."""
        with self._changed:
            self._changed.wait_for(lambda: not self._writes)
            self._raise_error()

    def _raise_error(self) -> None:
        error = self._error
        self._error = None
        if error is not None:
            raise error

    def _drain(self) -> None:
        with self._changed:
            if not self._writes:  # Ctrl-C has interrupted `put`
                return
        while True:
            try:
                self._writes[0]()
            except BaseException as error:  # Rich raises SystemExit for a broken pipe
                self._error = error
            with self._changed:
                self._writes.popleft()
                if not self._writes and self._dropped:
                    self._writes.append(partial(_report, self._dropped))
                    self._dropped = 0
                if not self._writes:
                    self._changed.notify_all()
                    return


def _report(dropped: int) -> None:
    print(f"Dropped {dropped:,} lines while the output was blocked.", file=sys.stderr, flush=True)  # noqa: T201


OUTPUT: Final = OutputQueue()  # a process has one terminal
if hasattr(os, "register_at_fork"):
    os.register_at_fork(after_in_child=OUTPUT.reset)
