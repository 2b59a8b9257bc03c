"""The command line's options for a program under test."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

WAIT_S: Final = 120.0  # enough for a strategy on minute bars, and for a FIX engine with a 30 s heartbeat to give up


@dataclass(frozen=True, slots=True)
class ProgramOptions:
    command: Sequence[str]
    wait_s: float = WAIT_S  # for each of its orders
    faults_min: int = 1  # that must meet an order, or the run is invalid
    limits: Mapping[str, float] = field(default_factory=dict)  # check → the highest value that passes
    ctp: bool = True  # redirect the CTP libraries, in case the program loads them
    distinct_orders: bool = False  # it never means to send two equal orders

    def words(self) -> list[str]:
        """Return the command-line arguments that select these options."""
        words = ["--wait", f"{self.wait_s:g}"] if self.wait_s != WAIT_S else []
        words += ["--min-faults", str(self.faults_min)] if self.faults_min != 1 else []
        words += [] if self.ctp else ["--no-ctp"]
        words += ["--distinct-orders"] if self.distinct_orders else []
        for check, limit in self.limits.items():
            words += [f"--max-{check}", f"{limit:g}"]
        return [*words, "--", *self.command]
