"""Keeps a node running when a background task fails.

All nodes run the same code on the same data, so an exception that stops one node usually stops the others too. Work
that safety does not depend on therefore runs under a `Supervisor`: its failures are logged, counted in
`qaexchange_task_failures_total` and retried. `Fatal` is not an `Exception`, so it always stops the node.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Awaitable, Callable, Iterator
from typing import Final, ParamSpec, TypeVar

import trio

from api.context.monitoring.problems import report
from qaexchange.bodies.admin.cluster import Problem

log = logging.getLogger(__name__)

BACKOFF_MIN_S: Final = 1.0
BACKOFF_MAX_S: Final = 60.0
LOG_INTERVAL_S: Final = 60.0  # between two tracebacks of one guarded callback
TASK_FAILING_S: Final = 180.0  # a task that keeps failing does so about once a minute
TASK_FAILED_S: Final = 900.0  # the window of ExchangeTaskFailing

P = ParamSpec("P")
T = TypeVar("T")


class Supervisor:
    """Runs a node's background tasks and retries them on failure. `failures` counts the failures of each task."""

    def __init__(self) -> None:
        self.failures: dict[str, int] = {}
        self.failed_at: dict[str, float] = {}  # each task's latest failure, by `time.monotonic`
        self._next_log_at: dict[str, float] = {}

    async def run(self, name: str, task: Callable[[], Awaitable[object]]) -> None:
        """Run `task` until it returns or is cancelled. After an exception, call it again with exponential backoff."""
        self.failures.setdefault(name, 0)
        backoff_s = BACKOFF_MIN_S
        while True:
            started_at = trio.current_time()
            try:
                await task()
                return
            except* Exception:
                if trio.current_time() - started_at > BACKOFF_MAX_S:
                    backoff_s = BACKOFF_MIN_S
                self.count(name)
                log.exception("background task %s failed; retrying in %g s", name, backoff_s)
            await trio.sleep(backoff_s)
            backoff_s = min(backoff_s * 2, BACKOFF_MAX_S)

    def guard(self, name: str, callback: Callable[P, T]) -> Callable[P, T | None]:
        """Wrap a callback so that it logs exceptions and returns None instead of raising them.

        Use this for callbacks that run inside critical code, such as applying a log entry.
        """
        self.failures.setdefault(name, 0)

        def guarded(*args: P.args, **kwargs: P.kwargs) -> T | None:
            try:
                return callback(*args, **kwargs)
            except Exception:
                self.count(name)
                if time.monotonic() >= self._next_log_at.get(name, 0.0):
                    self._next_log_at[name] = time.monotonic() + LOG_INTERVAL_S
                    log.exception("background task %s failed; the node continues", name)
                return None

        return guarded

    def count(self, name: str) -> None:
        """Count a background task's failure in the metrics, when the task has handled and logged it itself."""
        self.failures[name] = self.failures.get(name, 0) + 1
        self.failed_at[name] = time.monotonic()

    def problems(self, node: str) -> Iterator[Problem]:
        advice = "its log has the cause; see docs/alerts.md#exchangetaskfailing"
        for task, failed_at in sorted(self.failed_at.items()):
            age_s = time.monotonic() - failed_at
            if age_s < TASK_FAILING_S:
                yield from report("task_failing", f"its task `{task}` has just failed, and {advice}", node)
            elif age_s < TASK_FAILED_S:
                yield from report("task_failed", f"its task `{task}` failed some minutes ago, and {advice}", node)
