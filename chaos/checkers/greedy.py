"""Checks that one user who exhausts every limit (the greedy user) cannot deny service to the others.

Every rejection that this user receives must match the documentation of the limits. Other users must be served as
before, a new user must be able to trade, administrators must get responses, and the leader must not change.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final

from chaos.checkers.base import Checker
from chaos.records.history import (
    AnyRecord,
    Done,
    Greed,
    Invoke,
    Refusal,
    Seen,
    Served,
    Taken,
    has_idempotency_key,
    is_exchange_result,
)

ACCOUNT, ORDER, STOP = "a newcomer's account", "their order", "their stop-loss"
NEWS, STOP_NEWS = "news of the order", "news of the stop-loss"
AUDIT = "an administrator's question to the audit trail"
DUE: Final = (ACCOUNT, ORDER, STOP, NEWS, STOP_NEWS, AUDIT)

# Required fraction of the baseline response rate, in tenths. Clients time out after ten seconds, and on a shared
# machine a few do.
NINE_TENTHS: Final = 9

_LATER: Final = frozenset((429, 503))  # these always include a retry delay
_RETRY_DELAY: Final = re.compile("retry delay|time to come back")  # the second is in runs saved by 0.9.0
# Not rejections: a leader change, which the election check covers, or a missed ping.
_NOT_REJECTIONS: Final = frozenset(("NOT_LEADER", 4421, 4410))


def undocumented(refusal: Refusal, beyond: Sequence[str]) -> str:
    """Describe how a rejection departs from the documented limit behaviour, or return an empty string."""
    if _NOT_REJECTIONS & {refusal.name, refusal.closed}:
        return ""
    identifiers = {refusal.name, str(refusal.status), str(refusal.closed)} - {"", "0"}
    promised = [words for words in beyond if identifiers & set(_words(words))]
    if not promised:
        return "which no limit documents"
    waits = refusal.status in _LATER or all(_RETRY_DELAY.search(words) for words in promised)
    return "without the documented retry delay" if waits and not refusal.waits else ""


def _words(beyond: str) -> Iterator[str]:
    """Yield the error names, status codes and close codes in a limit's description.

    >>> list(_words("503 `OVERLOADED` with a retry delay"))
    ['503', 'OVERLOADED']
    """
    return (found[0] for found in re.finditer(r"\b(?:\d{3,4}|[A-Z]+_?[A-Z_]{3,})\b", beyond))


@dataclass(slots=True)
class PeriodStats:
    """Statistics of the ordinary users' requests, either before or while one user tries to exhaust every limit.

    Only idempotent requests count, which are retried until answered or timed out.
    """

    seconds: float = 0.0
    asked: int = 0
    answered: int = 0  # executed or rejected by the exchange
    waits_s: list[float] = field(default_factory=list)  # latency of each answered request
    elections: int = 0
    turn_wait_ms: float = 0.0  # longest event-loop delay of the leader's consensus


class Greedy(Checker):
    name = "greedy"
    needs = ("Greed",)

    def __init__(self) -> None:
        super().__init__()
        self.taken: dict[str, Taken] = {}
        self.without, self.during = PeriodStats(), PeriodStats()
        self.over = False
        self._now: PeriodStats | None = None
        self._began_s = 0.0
        self._line = 0  # history line of the last phase marker
        self._term = 0
        self._in_flight: dict[int, tuple[PeriodStats, float]] = {}  # operation → phase and start time
        self._served: dict[str, tuple[int, str]] = {}

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Greed):
            self._start_phase(line, record)
        elif isinstance(record, Seen):
            if self._now is not None:
                self._now.elections += max(0, record.term - self._term)
                if record.role == "leader":
                    self._now.turn_wait_ms = max(self._now.turn_wait_ms, record.turn_wait_ms)
            self._term = max(self._term, record.term)
        elif isinstance(record, Invoke):
            if self._now is not None and has_idempotency_key(record.arguments):
                self._in_flight[record.op] = self._now, record.at_s
                self._now.asked += 1
        elif isinstance(record, Done):
            stats, asked_s = self._in_flight.pop(record.op, (None, 0.0))
            if stats is not None and is_exchange_result(record):
                stats.answered += 1
                stats.waits_s.append(record.at_s - asked_s)
        elif isinstance(record, Taken):
            self.taken[record.what] = record
            for refusal, count in record.refusals:
                problem = undocumented(refusal, record.beyond)
                if problem:
                    self.report(f"{record.what}: refused {count} times with {_describe(refusal)}, {problem}", line)
        elif isinstance(record, Served):
            self._served[record.what] = line, record.problem

    def _start_phase(self, line: int, record: Greed) -> None:
        if self._now is not None:
            self._now.seconds += record.at_s - self._began_s
        self._now = {"without": self.without, "with": self.during}.get(record.phase)
        self._began_s = record.at_s
        self.over, self._line = record.phase == "over", line

    def finish(self) -> None:
        if not self.over:
            return
        for what in DUE:
            line, problem = self._served.get(what, (self._line, "the scenario never made this request"))
            if problem:
                self.report(f"{what}: {problem}", line)
        if self.during.elections:
            self.report(
                f"{self.during.elections} elections without a fault, while one user was exhausting every limit",
                self._line,
            )
        before, during = self.without, self.during
        if not during.answered or during.answered * before.asked * 10 < before.answered * during.asked * NINE_TENTHS:
            self.report(
                f"while one user was exhausting every limit, {during.answered} of the other users' {during.asked} "
                f"requests were answered, compared with {before.answered} of {before.asked} before",
                self._line,
            )


def _describe(refusal: Refusal) -> str:
    return f"{refusal.code or refusal.closed or 'nothing'} {refusal.name}".rstrip()
