"""A simulated operator who adds, removes and replaces cluster members while faults are injected.

The operator makes one change at a time and retries until it is committed, even after the faults end. A disk is wiped
only when all voters are running and no other change is pending, because three nodes cannot survive more.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Literal

from chaos.sim.process import Process
from chaos.sim.timeline import Timeline
from chaos.sim.tracing import Trace
from consensus.errors import ConsensusError
from consensus.members.membership import Membership

_LOOK_S = 0.05
_ASK_S = 0.5
_VOTERS_MIN = 2  # even sizes and clusters without fault tolerance are allowed, and must be safe

Kind = Literal["add", "remove", "replace"]


@dataclass(slots=True)
class _Plan:
    kind: Kind
    process: Process


class Operator:
    """A simulated operator who changes the cluster's membership. `add`, `remove` and `replace` each start a change and
    return True, if one is possible now.
    """

    def __init__(
        self,
        processes: Sequence[Process],
        first: frozenset[str],
        timeline: Timeline,
        rng: random.Random,
        trace: Trace | None,
    ) -> None:
        """Create a simulated operator. `first` names the cluster's initial members; the other nodes are spares that can
        be added later.
        """
        self._processes = processes
        self._timeline = timeline
        self._rng = rng
        self._trace = trace
        self._plan: _Plan | None = None
        self._ask_at = 0.0
        self.members = first  # the last committed membership that the operator saw
        self.voters = first
        self.done = 0

    @property
    def idle(self) -> bool:
        return self._plan is None

    def add(self) -> bool:
        """Start to add a spare node with an empty disk to the cluster. Return False if that is not possible now."""
        spares = [process for process in self._processes if process.spare]
        if not self.idle or not spares:
            return False
        process = self._rng.choice(spares)
        process.fresh_disk()
        self._begin("add", process)
        process.spare = False
        process.start()
        return True

    def remove(self) -> bool:
        """Start to remove a random member, possibly the leader, from the cluster. Return False if that is not possible
        now.
        """
        if not self.idle or len(self.voters) <= _VOTERS_MIN:
            return False
        self._begin("remove", self._named(self._rng.choice(sorted(self.members))))
        return True

    def replace(self) -> bool:
        """Wipe a voting node's disk, and start to add the node back to the cluster under the same name.

        This tests hazard P22 in consensus/DESIGN.md.
        """
        voters = [self._named(name) for name in sorted(self.voters)]
        if not self.idle or len(voters) < 3 or any(process.node is None for process in voters):
            return False
        process = self._rng.choice(voters)
        process.power_off(self._rng)
        process.fresh_disk()
        self._begin("replace", process)
        process.start()
        return True

    def look(self) -> None:
        """Finish the pending membership change if it is committed. Otherwise resend it to the leader when a retry is
        due.
        """
        self._timeline.after(_LOOK_S, self.look)
        plan, leader = self._plan, self._leader()
        if plan is None or leader is None or leader.node is None or leader.paused:
            return
        committed = leader.node.core.peer_set.committed()
        if _is_done(plan, committed):
            self._end(plan, committed)
        elif self._timeline.now >= self._ask_at:
            self._ask_at = self._timeline.now + _ASK_S
            leader.post(lambda: self._ask(leader, plan))

    def _ask(self, leader: Process, plan: _Plan) -> None:
        node = leader.node
        assert node is not None
        try:
            node.core.change_members(_change(plan), self._log_outcome, _ASK_S)
        except ConsensusError as error:
            self._log_outcome(error)

    def _log_outcome(self, outcome: object) -> None:
        if isinstance(outcome, ConsensusError):
            self._log(f"receives {type(outcome).__name__}: {outcome}")

    def _begin(self, kind: Kind, process: Process) -> None:
        self._plan = _Plan(kind, process)
        self._ask_at = self._timeline.now
        self._log(f"{kind} {process.name}, disk {process.config.me.disk}")

    def _end(self, plan: _Plan, committed: Membership) -> None:
        self._plan = None
        self.members, self.voters = committed.names, committed.voters
        self.done += 1
        self._log(f"{plan.kind} {plan.process.name} is done: voters {', '.join(sorted(committed.voters))}")
        if plan.kind == "remove":
            plan.process.power_off(None)
            plan.process.spare = True

    def _leader(self) -> Process | None:
        leading = [(p.node.core.raft.term, p.name, p) for p in self._processes if p.node and p.node.core.raft.is_leader]
        return max(leading)[2] if leading else None

    def _named(self, name: str) -> Process:
        return next(process for process in self._processes if process.name == name)

    def _log(self, event: str) -> None:
        if self._trace is not None:
            self._trace("op", "", event)


def _change(plan: _Plan) -> Callable[[Membership], Membership]:
    """Return the function that makes a planned membership change. That function may raise ChangeRefused."""
    me = plan.process.config.me
    if plan.kind == "add":
        return lambda membership: membership.adding(me)
    if plan.kind == "remove":
        return lambda membership: membership.removing(me.name)
    return lambda membership: membership.replacing(me.name, me)


def _is_done(plan: _Plan, committed: Membership) -> bool:
    me = plan.process.config.me
    if plan.kind == "remove":
        return me.name not in committed.names
    member = committed.get(me.name)
    return member is not None and member.disk == me.disk and member.voter
