"""The guarantees that a chaos run can put to the test, and how a verdict words their counts.

`chaos.checkers.coverage` does the counting. docs/chaos-reference.md has the same table.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class Guarantee:
    key: str  # in verdict.json
    title: str
    situation: str  # in which it could break
    fault: str  # what to add to a scenario file to reach that situation
    own_fault: str = ""  # the same for `chaos attach`; empty if that cannot observe the situation


GUARANTEES: Final = (
    Guarantee(
        "commit",
        "only committed commands are acknowledged",
        "a leader loses entries that it had logged while clients waited",
        "isolate-and-kill",
        "cut the leader off from the other nodes, but not from the clients",
    ),
    Guarantee(
        "power-cut",
        "an acknowledged command survives a power cut",
        "all nodes lose unsynced data at once",
        "power-loss on all nodes",
        'add a fault with power_cut = true and node = "all"',
    ),
    Guarantee(
        "retry",
        "a retry runs once",
        "a committed request is sent again",
        "kill or hang-disk",
        "kill or pause the leader several times",
    ),
    Guarantee(
        "reads",
        "reads are not stale",
        "a node that still claims to lead is sent a read, after its successor acknowledged a write",
        "isolate-and-pause",
        "pause the leader and cut it off, then resume it while it is still cut off",
    ),
    Guarantee(
        "hung-leader",
        "a hung leader is replaced",
        "the leader's disk hangs for longer than max_outage, while no other fault hits the leader or a majority",
        "hang-disk for longer than max_outage",
    ),
    Guarantee(
        "catch-up",
        "a node catches up",
        "it restarts behind the others, or installs a snapshot",
        "kill",
        "kill a node",
    ),
    Guarantee(
        "revocation",
        "revoked access does not act",
        "a new leader is sent a write with a revoked key or login, before it has applied the revocation",
        "revoke-and-kill",
        "use the sign-off of `chaos run`",
    ),
)


@dataclass(frozen=True, slots=True)
class Tested:
    """How often one or more runs reached the situation of a guarantee."""

    guarantee: Guarantee
    times: int | None  # None if the evidence was not recorded
    is_attached: bool = False  # the runs are those of `chaos attach`

    @property
    def text(self) -> str:
        if self.is_attached and not self.guarantee.own_fault:
            return "not recorded, because attach cannot observe it"
        if self.is_attached and self.times == 0:
            return f"not tested; {self.guarantee.own_fault}"
        if self.times is None:
            return "not recorded"
        if self.times == 0:
            return f"not tested; use {self.guarantee.fault}"
        return "tested once" if self.times == 1 else f"tested {self.times:,} times"


def tested(runs: Iterable[Mapping[str, int | None]], *, is_attached: bool = False) -> list[Tested]:
    """Add up the counts of some runs' verdicts. A guarantee is "not tested" only if every run recorded that."""
    runs = list(runs)
    rows = []
    for guarantee in GUARANTEES:
        counts = [run.get(guarantee.key) for run in runs]
        total = sum(count or 0 for count in counts)
        is_known = total > 0 or None not in counts
        rows.append(Tested(guarantee, total if is_known else None, is_attached))
    return rows
