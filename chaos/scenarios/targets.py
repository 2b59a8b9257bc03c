"""One fault of a scenario file (`Step`), the nodes that it hits, and the rules for faults that overlap."""

from __future__ import annotations

import random
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import permutations, product
from typing import Final

from chaos.scenarios.fault_table import FAULTS, FaultKind

ROLES: Final = ("leader", "follower")


class CannotStart(Exception):
    """A fault has no target, or cannot overlap an active one. That is never the exchange's fault."""


@dataclass(frozen=True, slots=True)
class Step:
    fault: str  # a key of `FAULTS`
    at: float = 0.0  # the earliest time, in seconds since the scenario began
    seconds: float | None = None  # None for the default; for drop-cancel, how long to wait for a cancel
    nodes: tuple[str, ...] = ()  # names or `ROLES`
    to: tuple[str, ...] = ()  # likewise
    overlap: bool = False
    ms: float = 0.0
    offset: int = 0
    percent: float = 0.0

    @property
    def kind(self) -> FaultKind:
        return FAULTS[self.fault]

    @property
    def length_s(self) -> float:
        return self.seconds or self.kind.seconds or 0.0

    @property
    def has_role(self) -> bool:
        return any(node in ROLES for node in (*self.nodes, *self.to))


def with_names(
    step: Step, leader: str | None, active: Iterable[Step], names: Sequence[str], rng: random.Random
) -> Step:
    """Replace a step's roles with names. A follower is a node that no active fault has hit. Raises CannotStart."""
    wanted = (*step.nodes, *step.to)
    if "leader" in wanted and leader is None:
        raise CannotStart("the active faults leave no leader; name a node instead")
    if "leader" in wanted and leader in wanted:
        raise CannotStart(f"it names both the leader and {leader}, which is the leader")
    taken = {leader, *wanted}
    for other in active:
        taken.update(other.nodes, other.to)
    followers = [name for name in names if name not in taken]
    chosen: list[str] = []
    for node in wanted:
        if node == "follower":
            if not followers:
                raise CannotStart("no follower is left that a fault has not hit; name a node instead")
            chosen.append(rng.choice(followers))
            followers.remove(chosen[-1])
        else:
            chosen.append(leader if node == "leader" and leader is not None else node)
    return replace(step, nodes=tuple(chosen[: len(step.nodes)]), to=tuple(chosen[len(step.nodes) :]))


def check_overlap(step: Step, active: Sequence[Step], names: Sequence[str], *, has_program: bool) -> None:
    """Raise CannotStart if a step cannot start while others are active. A role could be any node, so it passes."""
    for other in active:
        group = next((group for group in step.kind.groups if group in other.kind.groups), None)
        if group is None:
            continue
        if group == "order":
            raise CannotStart(f"{other.fault} is still active, and two faults of the program's orders cannot overlap")
        shared = [node for node in step.nodes if node in other.nodes and node not in ROLES]
        if len(names) in (len(step.nodes), len(other.nodes)):
            shared = list(min(step.nodes, other.nodes, key=len))
        if shared:
            raise CannotStart(
                f"{other.fault} is still active on {shared[0]}, and a node can have only one {group} fault at a time"
            )
    wrong_clocks = sum(len(other.nodes) for other in (step, *active) if other.fault == "clock")
    if has_program and 2 * wrong_clocks > len(names):
        raise CannotStart("a program's orders are timed by the log, so a majority of the clocks must stay right")


def written_overlaps(steps: Sequence[Step]) -> Iterator[list[int]]:
    """Yield for each step the indexes of the earlier ones that are still active, if nothing takes extra time."""
    now_s = 0.0
    ends_s: dict[int, float] = {}
    for index, step in enumerate(steps):
        now_s = max(now_s, step.at, *(() if step.overlap else ends_s.values()))
        ends_s = {earlier: end_s for earlier, end_s in ends_s.items() if end_s > now_s}
        yield list(ends_s)
        has_open_end = step.fault == "delay-reply" and step.seconds is None
        ends_s[index] = now_s if has_open_end else now_s + step.length_s


def has_majority(active: Collection[Step], names: Sequence[str]) -> bool:
    """Return True if some working node can exchange messages with enough other working nodes to lead."""
    disabled = {node for step in active if step.kind.disables for node in step.nodes}
    working = [name for name in names if name not in disabled]
    cut = {frozenset(link) for step in active for link in _cut_links(step, names)}
    for candidate in working:
        voters = [node for node in working if frozenset((candidate, node)) not in cut]
        if 2 * len(voters) > len(names):
            return True
    return False


def _cut_links(step: Step, names: Sequence[str]) -> Iterable[tuple[str, ...]]:
    if step.fault == "isolate":
        return product(step.nodes, [name for name in names if name not in step.nodes])
    if step.fault == "lose-majority":
        return permutations(names, 2)
    return product(step.nodes, step.to)
