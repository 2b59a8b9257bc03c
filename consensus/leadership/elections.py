"""Election timers, pre-vote and detection of a dead leader.

PySyncObj campaigns whenever its timer fires, so a node that returns from a partition would disrupt a healthy leader
(hazard P9). Here its timer is replaced by a gate. This module opens the gate only after a majority agrees in a pre-vote
(Ongaro's thesis, section 9.6) that the leader is gone and that this node's log is recent enough to win.

The module also enforces the lease guarantee (`lease`): a member that has just heard its leader votes for no one, not
even itself, unless that leader requested a transfer (`leadership_transfer`).

There is no I/O and no clock here: time is an argument, in seconds of any monotonic clock.
"""

from __future__ import annotations

import random

from consensus.leadership import lease

LogPosition = tuple[int, int]  # (term, index) of the last entry, which compares in Raft's order of recency

_CRASH_JITTER_S = 0.012  # spreads out followers that see the leader's connections close at the same moment
_TIE_S = 0.03  # candidacies closer than this, plus their round trip, would split the vote
_GUARANTEE_SLACK_S = 0.003  # extra wait, because the other followers' lease guarantees may end slightly later
_RETRY_S = (
    2 * _TIE_S
)  # between rounds after the leader's connection closed, because other followers may notice it later


class Elections:
    """The election timer of one node and its current pre-vote round."""

    def __init__(self, me: str, quorum: int, min_s: float, max_s: float, rng: random.Random, now: float) -> None:
        self._me = me
        self.quorum = quorum
        self.votes = True  # this node's own vote counts
        self._min_s = min_s
        self._max_s = max_s
        self._guarantee_s = lease.guarantee_s(min_s)
        self._rng = rng
        self.leader: str | None = None  # the leader that this node hears
        self._heard = now
        # A node does not remember a lease guarantee from before a crash, so a start counts as hearing the leader.
        # Unlike `_heard`, this is never adjusted for stalls: the leader relies on it.
        self._withheld_until = now + self._guarantee_s
        self._closed = False  # the leader's connection closed, so it counts as dead at once
        self.deadline = now + self._timeout()
        self._discount_until: float | None = None  # set at the first stall since the leader was last heard
        self._heartbeat_due = now  # from the candidate that last got this node's vote
        self._round: int | None = None  # the term of the current pre-vote round
        self._asked = now  # when that round started
        self._granted: set[str] = set()
        self._required: frozenset[str] = frozenset()
        self.gate_open = False

    def hear(self, leader: str, now: float) -> None:
        """Record a message (AppendEntries) from the current leader, which restarts the election timer."""
        self.leader = leader
        self._heard = now
        self._withheld_until = now + self._guarantee_s
        self._discount_until = None
        self._closed = False
        self._round = None
        self.gate_open = False
        self.deadline = now + self._timeout()

    def closed(self, peer: str, now: float) -> None:
        """Record that the connection from `peer` was closed, rather than merely silent.

        If `peer` is the leader, it is almost certainly dead, so the election timeout is skipped. The lease guarantee
        still holds, because a connection between two live members can be cut too.
        """
        if peer == self.leader and not self._closed:
            self._closed = True
            earliest = max(now, self._withheld_until + _GUARANTEE_SLACK_S)
            self.deadline = min(self.deadline, earliest + self._rng.random() * _CRASH_JITTER_S)

    def postpone(self, now: float, round_trip_s: float = 0.0) -> None:
        """Restart the election timer after this node has voted or changed its Raft role.

        After a vote, the winner's first heartbeat takes `round_trip_s` to arrive.
        """
        self._heartbeat_due = max(self._heartbeat_due, now + min(round_trip_s, self._min_s))
        self.deadline = self._heartbeat_due + self._timeout()
        self._round = None
        self.gate_open = False

    def discount_stall(self, stall_s: float, now: float) -> None:
        """Extend the election timer after this process was paused, so that the pause is not mistaken for a silent
        leader.

        Anything that a live leader sent meanwhile is received right afterwards. The first pause extends the timer
        however long it was. Further pauses do so only during the next `max_s` seconds, because a node that stalls
        constantly must still notice a dead leader.
        """
        if self._discount_until is None:
            self._discount_until = now + self._max_s
        if now > self._discount_until:
            return
        self._heard = min(now, self._heard + stall_s)
        if not self._closed:
            self.deadline = max(self.deadline, now + self._min_s / 2)

    def withholds_vote(self, now: float) -> bool:
        """Return True while this node must not vote, because it heard from the leader recently and the leader's lease
        relies on that (`lease`).
        """
        return now <= self._withheld_until

    def leader_gone(self, now: float) -> bool:
        """Return True if this node considers the leader dead and would vote for another."""
        if self.withholds_vote(now):
            return False
        return self.leader is None or self._closed or now - self._heard > self._min_s

    def hears_leader(self, now: float) -> bool:
        return self.leader is not None and not self._closed and now - self._heard <= self._max_s

    def due(self, now: float) -> bool:
        return now >= self.deadline

    def start_round(self, term: int, now: float, required: frozenset[str] = frozenset()) -> None:
        """Start a pre-vote round for `term`. It succeeds with a majority that includes the `required` members.

        Pre-votes from earlier rounds are discarded, so that a round that succeeded while no peer was connected cannot
        start an election much later.
        """
        again = self._closed and now - self._heard <= self._max_s
        self.deadline = now + (_RETRY_S if again else self._timeout())
        self._round = term
        self._asked = now
        self._granted = {self._me} if self.votes else set()
        self._required = required
        self._count()

    def _count(self) -> None:
        self.gate_open = len(self._granted) >= self.quorum and self._required <= self._granted

    def consider(
        self, candidate: str, term: int, theirs: LogPosition, mine: LogPosition, now: float, round_trip_s: float = 0.0
    ) -> bool:
        """Decide whether to grant a pre-vote. The grant is not binding; PySyncObj casts the real vote.

        `round_trip_s` is the usual round trip to the candidate.
        """
        tie_s = _TIE_S + min(round_trip_s, self._min_s)  # a candidate farther away must not put off the election
        if theirs < mine or not self.leader_gone(now):
            return False
        if self._round is not None and self._round >= term:
            # Two simultaneous candidates would split the vote and lose a whole timeout, so only the better one
            # continues. After `tie_s`, this node's round counts as failed, because a node that reaches only some
            # members must not block one that reaches all.
            if now - self._asked <= tie_s and (theirs, candidate) < (mine, self._me):
                return False
            self._round = None
            self.gate_open = False
        self.deadline = max(self.deadline, now + max(self._min_s / 2, tie_s))  # time for its request for the vote
        return True

    def granted(self, voter: str, term: int, current_term: int) -> None:
        """Count a granted pre-vote. At a majority, allow PySyncObj to start an election."""
        if term == self._round and term == current_term + 1:
            self._granted.add(voter)
            self._count()

    def command(self) -> None:
        """Allow an election at once because the leader asked this node to take over. This skips the pre-vote and
        overrides the leader lease.
        """
        self.gate_open = True

    def campaigned(self, now: float) -> None:
        """Record that PySyncObj has started the election that the pre-vote allowed."""
        self.leader = None
        self.postpone(now)

    def _timeout(self) -> float:
        return self._rng.uniform(self._min_s, self._max_s)
