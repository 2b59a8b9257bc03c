"""Overload checker: after a flood of orders, the log must hold every acknowledged order, and no more orders than were
sent.

Throughput and rejection latency are reported as metrics only, because other load on the machine affects them.
"""

from __future__ import annotations

from collections import Counter

from chaos.checkers.base import Checker
from chaos.records.evidence import Step
from chaos.records.history import AnyRecord, Offered, Seen
from node.exchange.commands import PlaceOrder
from node.exchange.events import CommandRejected


class Overload(Checker):
    name = "crowds"
    needs = ("log", "Offered")

    def __init__(self) -> None:
        super().__init__()
        self.offered: dict[str, tuple[int, Offered]] = {}  # by account, with its history line
        self.turn_wait_ms = 0.0  # longest event-loop delay of a leader's consensus
        self._done: Counter[str] = Counter()

    def record(self, line: int, record: AnyRecord) -> None:
        if isinstance(record, Offered):
            self.offered[record.account_id] = line, record
        elif isinstance(record, Seen) and record.role == "leader":
            self.turn_wait_ms = max(self.turn_wait_ms, record.turn_wait_ms)

    def step(self, step: Step) -> None:
        if not self.offered:
            return
        for command, events in zip(step.commands, step.results, strict=True):
            if (
                isinstance(command, PlaceOrder)
                and command.account_id in self.offered
                and not isinstance(events[0], CommandRejected)
            ):
                self._done[command.account_id] += 1

    def finish(self) -> None:
        for account_id, (line, offered) in self.offered.items():
            done, observation = self._done[account_id], offered.done + offered.done_before
            if done < observation:
                self.report(
                    f"{observation} orders of {account_id} were acknowledged, but the log has only {done}", line
                )
            if done > offered.sent:
                self.report(f"{offered.sent} orders of {account_id} were sent, but the log has {done}", line)
