"""Notices when the files of a running node's Raft log are deleted.

The node still writes to its open file, so nothing fails, but the entries that it acknowledges end with its process.
The problem stays until a restart, because a new segment does not bring the earlier ones back.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Final

import trio

from api.context.monitoring.problems import report
from consensus.log.recovery import LOG_DIRECTORY
from consensus.loop.ticks import next_tick
from qaexchange.bodies.admin.cluster import Problem

POLL_S: Final = 15.0
EMPTY_CHECKS: Final = 2  # in a row, because a single listing may miss a segment that is being renamed


class LogProbe:
    """The task that looks for the log's segments."""

    def __init__(self, name: str, node_dir: Path) -> None:
        self._name = name
        self._directory = node_dir / LOG_DIRECTORY
        self._empty_checks = 0

    async def run(self) -> None:
        while self._empty_checks < EMPTY_CHECKS:
            await trio.sleep_until(next_tick(POLL_S))
            if await trio.to_thread.run_sync(self._is_empty, abandon_on_cancel=True):
                self._empty_checks += 1
            else:
                self._empty_checks = 0

    def problems(self) -> Iterator[Problem]:
        if self._empty_checks >= EMPTY_CHECKS:
            text = (
                "its Raft log files were deleted, so it loses entries when it stops; make a backup now, and see "
                "docs/alerts.md#exchangecriticalproblem"
            )
            yield from report("log_deleted", text, self._name)

    def _is_empty(self) -> bool:
        try:
            return not any(path.suffix == ".wal" for path in self._directory.iterdir())
        except OSError as error:  # the writers report other disk errors
            return isinstance(error, FileNotFoundError)
