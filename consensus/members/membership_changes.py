"""Membership changes on the leader: one at a time, each as a log entry.

* A requested change is rejected or logged at once. It takes effect when logged and is answered when committed.
* The leader records the disk ids and addresses that members report, as soon as they are linked.
* The leader promotes a learner to voter once it has stayed nearly caught up for a while.
* A leader that removed itself keeps leading, without a vote, until the change commits, and then hands over.

A leader logs a change only after it has committed an entry of its own term. Otherwise leaders of two terms could each
log a change that the other does not know, with majorities that do not overlap (the known bug of single-server changes).
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from consensus.errors import ChangeRefused, ChangeUncertain, ConsensusError
from consensus.log.journal import Journal
from consensus.members import membership
from consensus.members.membership import Membership, one_change
from consensus.network.addresses import is_loopback
from consensus.ports import Changed, LearnerStatus, Member, MemberFault
from consensus.protocol.peers import Peer, PeerSet

Change = Callable[[Membership], Membership]  # raises ChangeRefused
ChangeDone = Callable[[Changed | ConsensusError], None]

CAUGHT_UP_ENTRIES: Final = 256  # a learner that lags by at most this many entries...
CAUGHT_UP_S: Final = 0.3  # ...for this long becomes a voter
CHECK_INTERVAL_S: Final = 0.05  # interval between checks of the learners


@dataclass(slots=True)
class _PendingChange:
    index: int
    term: int
    membership: Membership
    deadline: float
    done: ChangeDone


class MembershipChanges:
    """Adds, removes and promotes cluster members while this node is the leader."""

    def __init__(
        self,
        me: Member,
        peer_set: PeerSet,
        journal: Journal,
        append: Callable[[Membership], int],
        heard_within_s: float,
        *,
        loopback_only: bool,
    ) -> None:
        """Store the callbacks that membership changes need.

        `append` writes a membership to the log, where it takes effect at once, and returns its index.
        """
        self.member_faults: Callable[[], Mapping[str, MemberFault]] = dict  # see `Health.member_faults`
        self.lacks: Callable[[Peer], int] = lambda peer: journal.last_index - peer.progress.acked  # `Transport.lacks`
        self._loopback_only = loopback_only
        self._me = me
        self._peer_set = peer_set
        self._journal = journal
        self._append = append
        self._heard_within_s = heard_within_s
        self._asked: _PendingChange | None = None
        self._close_since: dict[str, float] = {}  # learner name -> time since which it has been nearly caught up
        self._look_at = 0.0

    def ask(self, change: Change, done: ChangeDone, now: float, timeout_s: float, term: int) -> None:
        """Append a membership change to the log. The leader must have committed an entry of its own term.

        Calls `done` once, or raises ChangeRefused with nothing logged.
        """
        before = self._peer_set.membership
        if not self._peer_set.settled() or self._asked is not None:
            raise ChangeRefused(f"membership {before.version} is not committed yet; one change at a time, try again")
        after = change(before)
        self._check_majority(before, after)
        self._check_addresses(after)
        self._asked = _PendingChange(self._log(before, after), term, after, now + timeout_s, done)

    def _check_majority(self, before: Membership, after: Membership) -> None:
        """Reject a change that could not be committed, or that would leave the cluster without a quorum.

        A voter that does not sync in time still counts if the change removes a faulty one, so that an operator can
        repair a slow cluster.
        """
        if before.voters == after.voters:
            return
        faults = self.member_faults()
        here = {name for name in after.voters if faults.get(name) != "unreachable"}
        state = "reachable"
        removes_healthy = any(name not in faults for name in before.voters - after.voters)
        if removes_healthy and len(here) >= after.quorum:
            here -= faults.keys()
            state = "in sync"
        if len(here) < after.quorum:
            away = ", ".join(sorted(after.voters - here))
            raise ChangeRefused(
                f"{membership.describe_fault_tolerance(len(after.voters))}; only {len(here)} {state} "
                f"({', '.join(sorted(here)) or 'none'}), so nothing could be committed: bring {away} back first"
            )

    def _check_addresses(self, after: Membership) -> None:
        for member in after.members:
            if self._loopback_only and not is_loopback(member.host):
                raise ChangeRefused(
                    f"{member.name}: {member.host} is not a loopback address, and the links of this cluster are plain "
                    'TCP; use [tls] links = "mutual"'
                )

    def _log(self, before: Membership, after: Membership) -> int:
        assert one_change(before, after)
        return self._append(after)

    def lead(self, now: float) -> None:
        """Log the addresses and disk ids that members have reported, and promote learners that have caught up to
        voters.

        The leader calls this in each iteration of the consensus loop, once it has committed an entry of its own term.
        """
        if now < self._look_at:
            return
        self._look_at = now + CHECK_INTERVAL_S
        current = self._peer_set.membership
        self._watch_learners(now)
        if not self._peer_set.settled() or self._asked is not None:
            return
        cards = [peer.card.member for peer in self._peer_set.members if peer.card is not None]
        reported = [*cards, self._me] if self._me.disk else cards
        described = current.described(reported)
        if described is not current:
            self._log(current, described)
            return
        for name, since in self._close_since.items():
            if now - since >= CAUGHT_UP_S:
                self._log(current, current.promoting(name))
                return

    def _watch_learners(self, now: float) -> None:
        close = {}
        for peer in self._peer_set.learners:
            name = peer.member.name
            if self.lacks(peer) <= CAUGHT_UP_ENTRIES and peer.heard_within(now, self._heard_within_s):
                close[name] = self._close_since.get(name, now)
        self._close_since = close

    def learning(self, now: float) -> tuple[LearnerStatus, ...]:
        """Return, for each learner, the reason why it is not a voter yet."""
        return tuple(self._learning(peer, now) for peer in self._peer_set.learners)

    def _learning(self, peer: Peer, now: float) -> LearnerStatus:
        name, lacks = peer.member.name, self.lacks(peer)
        if not peer.outgoing:
            why = "is not connected: check that it is running and that its address is right"
        elif not peer.heard_within(now, self._heard_within_s):
            why = "does not respond"
        elif lacks > CAUGHT_UP_ENTRIES:
            why = f"is {lacks} entries behind"
        else:
            why = "has nearly caught up and will become a voter shortly"
        return LearnerStatus(name, lacks, why)

    def settle(self, commit_index: int, term: int | None, now: float) -> None:
        """Complete the pending membership change request if its outcome is known. `term` is the term that this node
        leads, or None.
        """
        asked = self._asked
        if asked is None:
            return
        if term != asked.term:
            self._end(ChangeUncertain("the leadership ended before the change was seen to be committed"))
        elif commit_index >= asked.index:
            note = membership.describe_outcome(asked.membership)
            self._end(Changed(asked.index, asked.membership.version, asked.membership.members, note))
        elif now >= asked.deadline:
            self._end(ChangeUncertain("the change is logged, but a majority did not store it before the deadline"))

    def stop(self) -> None:
        if self._asked is not None:
            self._end(ChangeUncertain("this node stopped before the change was seen to be committed"))

    def _end(self, outcome: Changed | ConsensusError) -> None:
        assert self._asked is not None
        asked, self._asked = self._asked, None
        asked.done(outcome)
