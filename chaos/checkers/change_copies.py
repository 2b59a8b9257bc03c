"""Checks the copies that consumers built from the change feed: each change of the log once, in commit order."""

from __future__ import annotations

from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any

import msgspec

from chaos.checkers.base import Checker
from chaos.checkers.change_oracle import Change, ChangeOracle, difference
from chaos.records.evidence import Step
from chaos.records.history import AnyRecord, Copied

_decode = msgspec.json.Decoder(list[dict[str, Any]], float_hook=Decimal).decode


@dataclass(slots=True)
class _Copy:
    tables: frozenset[str]  # empty for all
    changes: list[Change] = field(default_factory=list)
    complete_to: int = 0  # a log index
    line: int = 0  # of its last page


class ChangeCopies(Checker):
    name = "changes"
    needs = ("log", "Copied")

    def __init__(self) -> None:
        super().__init__()
        self.copies: dict[str, _Copy] = {}
        self._oracle = ChangeOracle()
        self._expected: list[Change] = []
        self._is_replayed = False

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Copied):
            copy = self.copies.setdefault(record.client, _Copy(frozenset(record.tables)))
            copy.changes += _decode(record.changes)
            copy.complete_to = max(copy.complete_to, record.complete_to)
            copy.line = line

    def step(self, step: Step) -> None:
        self._is_replayed = True
        if self.copies and step.commands:
            self._expected += self._oracle.changes(step.entry.index, step.time_ns, step.commands, step.results)

    def finish(self) -> None:
        for name, copy in self.copies.items() if self._is_replayed else ():
            expected = [
                change
                for change in self._expected
                if change["log_index"] <= copy.complete_to and (not copy.tables or change["table"] in copy.tables)
            ]
            if problem := difference(copy.changes, expected):
                self.report(f"{name}: {problem}", copy.line)
