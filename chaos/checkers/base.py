"""The base class of the checkers, which verify the cluster's guarantees after a chaos run.

A checker's result depends only on the recorded run. It receives every history record through `record`, and then every
entry of the Raft log through `step`. It keeps only what it needs to compare, and cites the history lines that prove
each violation.
"""

from __future__ import annotations

from typing import ClassVar, Final

import msgspec

from chaos.records.evidence import Begin, Step
from chaos.records.history import AnyRecord

VIOLATIONS_MAX: Final = 100  # described per checker; the rest are only counted


class Violation(msgspec.Struct, frozen=True):
    """One violation of a guarantee, found by a checker. `lines` are the lines of the history file that prove it,
    counted from 1.
    """

    judge: str
    message: str
    lines: tuple[int, ...] = ()


class Checker:
    """Base class of the checkers that verify a recorded chaos run. Subclasses override the methods that they need."""

    name: ClassVar[str]
    # The evidence that it needs: "log", classes of history records, and types of pushed messages.
    needs: ClassVar[tuple[str, ...]] = ("log",)

    def __init__(self) -> None:
        self.violations: list[Violation] = []
        self.count = 0  # includes violations beyond VIOLATIONS_MAX

    def record(self, line: int, record: AnyRecord) -> None:
        """Check the next record of the run's history: a client request, a response, a push, a node status or a
        fault.
        """

    def begin(self, begin: Begin) -> None:
        """Receive the exchange's state before the first log entry. This is called after all history records and before
        the log is replayed.
        """

    def step(self, step: Step) -> None:
        """Check the next entry of the replayed Raft log."""

    def unfounded(self, index: int, line: int) -> None:
        """Handle a recorded response or status (at history `line`) that refers to a log `index` beyond the end of every
        node's log.
        """

    def finish(self) -> None:
        """Run the final checks, after the whole history and the whole log have been processed."""

    def ran(self, evidence: set[str]) -> bool:
        """Return True if a run with these kinds of evidence gave the checker something to check."""
        return evidence.issuperset(self.needs)

    def report(self, message: str, *lines: int) -> None:
        self.count += 1
        if len(self.violations) < VIOLATIONS_MAX:
            self.violations.append(Violation(self.name, message, lines))
