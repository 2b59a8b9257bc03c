"""Logs a node's list of problems (`api.context.monitoring.problems`).

Each problem is logged when it appears and when it clears. A changed text is logged again, but not at every check,
because many texts have a number that keeps changing.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Iterable, Iterator
from typing import Final

import trio

from api.context.monitoring import problems
from consensus.ports import ReplicaStatus
from qaexchange.bodies.admin.cluster import Problem

log = logging.getLogger(__name__)

POLL_S: Final = 10.0
REPEAT_S: Final = 300.0

WarningSource = Callable[[], Iterator[tuple[str, str]]]  # yields (subject, current warning text)


class WarningLogger:
    """Task that polls a node's warnings and logs the changes."""

    def __init__(self, source: WarningSource) -> None:
        self._source = source
        self._logged: dict[str, tuple[str, float]] = {}  # each subject's text, and when it was logged

    async def run(self) -> None:
        while True:
            await trio.sleep(POLL_S)  # first, so that nodes that start together can connect
            self.check()

    def check(self) -> None:
        """Log the warnings that appeared, changed or cleared since the last check."""
        now = dict(self._source())
        for subject, text in now.items():
            logged_text, logged_at = self._logged.get(subject, ("", float("-inf")))
            if text != logged_text and time.monotonic() - logged_at >= REPEAT_S:
                log.warning(text)
                self._logged[subject] = (text, time.monotonic())
        for subject in self._logged.keys() - now.keys():
            log.info("%s: warning cleared", subject)
            del self._logged[subject]


def log_lines(current: Iterable[Problem]) -> Iterator[tuple[str, str]]:
    """Yield the subject and the log line for each kind of problem and node."""
    texts: dict[str, list[str]] = {}
    for problem in current:
        subject = f"problem {problem.kind}"
        if problem.node is not None:
            subject += f" of {problem.node}"
        texts.setdefault(subject, []).append(problem.text)
    for subject, parts in texts.items():
        yield subject, f"{subject}: {' | '.join(parts)}"


def lagging(status: ReplicaStatus) -> Iterator[Problem]:
    """Yield the members that are far behind this leader, unless a fault or their joining explains that."""
    explained = {*status.member_faults, *(learner.name for learner in status.learning)}
    for peer in status.peers:
        # A new leader has 0 for a member that it has not heard from.
        if peer.connected and peer.match_index and peer.name not in explained:
            yield from problems.member_lags(peer.name, status.node, status.last_index - peer.match_index)
