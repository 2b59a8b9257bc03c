"""Checks that the exchange's scheduled work ends or waits, so that the leader does not flood the log with it."""

from __future__ import annotations

from typing import Final

from chaos.checkers.base import Checker
from chaos.records.evidence import Step
from node.exchange.commands import AdvanceClock
from node.exchange.trading_day import timers

ROUNDS_MAX: Final = 200  # each round does hundreds of steps; no scenario has that much work at one moment


class DueWork(Checker):
    name = "due work"

    def __init__(self) -> None:
        super().__init__()
        self._rounds = 0  # consecutive AdvanceClock commands that left work due

    def step(self, step: Step) -> None:
        if not step.commands:
            return
        if not 0 < timers.due_ns(step.machine) <= step.entry.time_ns:
            self._rounds = 0
        elif any(isinstance(command, AdvanceClock) for command in step.commands):
            self._rounds += 1
            if self._rounds == ROUNDS_MAX:
                self.report(f"entry {step.entry.index}: work is still due after {ROUNDS_MAX} AdvanceClock commands")
