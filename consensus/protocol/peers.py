"""The peers of one node, and the quorum calculations over them.

The current membership is reloaded from the log whenever it changes. A node that has left it stays connected for a while
as a non-member peer (`guest`): it receives no entries and counts in no quorum.

A non-member peer may also belong to a newer membership that this node does not know yet (`peer_admission`). Another
node must confirm that claim: a member, or another node that claims the same membership. No confirmation is needed if
this node is not a member itself, or if a connected member cannot send its list of members, because it runs a release
before 0.4.0 or has no TLS.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from operator import attrgetter
from typing import Final

from pysyncobj.node import Node

from consensus.flow_control.send_window import SendWindow
from consensus.leadership.lease import LEASE_SHARE, NEVER
from consensus.log.journal import Journal
from consensus.members.cluster_clock import PeerClock
from consensus.members.formation import Formation
from consensus.members.membership import Membership
from consensus.monitoring.round_trips import RoundTrip, to_majority_s
from consensus.network import protocols
from consensus.network.outbox import Outbox
from consensus.network.peer_admission import PeerInfo, PeerRejection, Standing, classify_peer, is_disk_of
from consensus.ports import STALLED_S, Member
from consensus.protocol.guards import Progress

PEERS_MAX: Final = 16  # members and non-member peers; more are rejected
RETIRED_S: Final = 5.0  # time for a removed leader to hand over before its followers disconnect it
_confirmed_at: Final = attrgetter("progress.confirmed")
_answered_at: Final = attrgetter("progress.answered_at")


class NamedNode(str, Node):  # type: ignore[misc]
    """A PySyncObj node that is also a `str` (its name), which makes hashing and comparing it fast. The library's own
    class does both in Python code, dozens of times for each log entry.
    """

    id = property(attrgetter("_id"))


@dataclass(slots=True)
class Peer:
    """This node's current view of one other node."""

    member: Member  # a non-member peer never counts as a voter here
    node: Node
    guest: bool = False
    card: PeerInfo | None = None  # from its latest handshake
    outbox: Outbox = field(default_factory=Outbox)
    outgoing: bool = False  # the link that this node dialled is up
    incoming: bool = False  # the link that the peer dialled is up
    heard: float | None = None  # time of its last frame on the current incoming link
    silent_since: float = 0.0  # while `heard` is None: time of its last frame, or when it became known
    sent: float = 0.0  # when a frame was last queued for it
    forgiven: float | None = None  # value of `heard` after the last discounted stall
    forgiven_until: float = 0.0
    known_to_raft: bool = False  # PySyncObj sees it as connected
    protocol: int = protocols.OLDEST  # of the outgoing link
    told: int = -1  # membership version last sent on that link
    clock: PeerClock = field(default_factory=PeerClock)
    progress: Progress = field(default_factory=Progress)
    round_trip: RoundTrip = field(default_factory=RoundTrip)
    window: SendWindow = field(default_factory=SendWindow)
    last_request: int = 0  # number of the newest AppendEntries on the current outgoing link

    def heard_within(self, now: float, within_s: float) -> bool:
        return self.incoming and self.heard is not None and now - self.heard <= within_s

    def is_reachable(self, now: float, within_s: float) -> bool:
        """Return True if both links are up, and this peer was heard within the last `within_s` seconds."""
        return self.outgoing and self.heard_within(now, within_s)

    def reported_round_trips_s(self) -> dict[str, float]:
        """Return this peer's round trips to the members that it reaches, or nothing if it sends no reports."""
        report = self.round_trip.report
        return {} if report is None else report.round_trips_s

    def trusted_s(self) -> float:
        """Return how long after a response this peer promises not to vote for another leader. The leader lease relies
        on it.
        """
        return 0.0 if self.card is None else self.card.vow_ms / 1000 * LEASE_SHARE


class PeerSet:
    """The other nodes that this node knows, by name: cluster members, and connected nodes outside its membership."""

    # Subsets of `peers`. The lists are replaced, never modified.
    members: list[Peer] = []  # noqa: RUF012
    voters: list[Peer] = []  # noqa: RUF012
    learners: list[Peer] = []  # noqa: RUF012

    def __init__(
        self,
        me: PeerInfo,
        first: Membership,
        journal: Journal,
        now: Callable[[], float],
        awaited: tuple[str, ...] | None = None,
        later: tuple[str, ...] = (),
    ) -> None:
        """Create the set of peers. `first` is the list of members from the configuration file, which applies until the
        Raft log has one. `awaited` and `later` are passed to `Formation`.
        """
        self.peers: dict[str, Peer] = {}
        self.membership = journal.membership or first  # the current one, committed or not
        self.own_vote = 0  # 1 if this node is a voter
        self.on_change: Callable[[], None] = _no_listener  # called when a peer is added, removed or changes its role
        self.part: Callable[[Peer], None] = _no_peer_listener  # called before a peer is removed, to close its links
        self.formation = Formation(
            awaited, journal, lambda name: name in self.peers and self.peers[name].outgoing, later
        )
        self._me = me
        self._first = first
        self._journal = journal
        self._now = now
        self._was_member = False
        self._refused: str | None = None  # set when a member reports that this node was removed
        self._claims: dict[str, PeerInfo] = {}  # peers that claim a newer membership, oldest first
        self._retires_at = NEVER  # when to disconnect the current leader, if it was removed
        self._take()

    def __iter__(self) -> Iterator[Peer]:
        return iter(self.peers.values())

    @property
    def electorate(self) -> set[Node]:
        """The other voters as PySyncObj node objects, from which the library computes the size of a majority.

        If a connected non-member has the same name as a voter, its object is included, but its responses are never
        counted.
        """
        others = self.membership.voters - {self._me.member.name}
        return {self.peers[name].node for name in others}

    def _regroup(self) -> None:
        """Rebuild the lists of members, voters and learners. Call this after every change of the peers."""
        self.members = [peer for peer in self.peers.values() if not peer.guest]
        self.voters = [peer for peer in self.members if peer.member.voter]
        self.learners = [peer for peer in self.members if not peer.member.voter]

    # Membership.

    def committed(self) -> Membership:
        """Return the newest list of cluster members that this node knows to be committed."""
        return self._journal.membership_at(self._journal.getRaftCommitIndex()) or self._first

    def settled(self) -> bool:
        """Return True if the latest change of the cluster's members is committed."""
        return self._journal.membership_index <= self._journal.getRaftCommitIndex()

    def refresh(self) -> None:
        """Reload the current membership from the log."""
        membership = self._journal.membership or self._first
        if membership is not self.membership:
            self.membership = membership
            self._take()
            self.on_change()

    def _take(self) -> None:
        membership, me = self.membership, self._me.member.name
        member = self._is_member(membership)
        self.own_vote = int(member and me in membership.voters)
        self._was_member |= member
        self._refused = None
        self._claims = {name: info for name, info in self._claims.items() if info.version > membership.version}
        for name, peer in self.peers.items():
            if name not in membership.names:
                peer.member, peer.guest = replace(peer.member, voter=False), True
        for one in membership.members:
            if one.name == me:
                continue
            known = self.peers.get(one.name)
            if known is not None and _may_be(known, one):
                known.member, known.guest = one, False
            else:
                self._remove_peer(known)  # the state of the old disk does not apply to the new one
                self.peers[one.name] = Peer(one, NamedNode(one.name), silent_since=self._now())
        self._regroup()

    def _remove_peer(self, peer: Peer | None) -> None:
        if peer is not None:
            self.part(peer)
            del self.peers[peer.member.name]
            self._regroup()

    def _is_member(self, membership: Membership) -> bool:
        own = membership.get(self._me.member.name)
        return own is not None and is_disk_of(own, self._me.member.disk, self._me.joining)

    def may_campaign(self) -> bool:
        """Return True if this node may stand for election.

        A voter may. So may a voter whose removal is not committed yet: it may be the only node with that entry, and no
        node with a shorter log can lead (Ongaro's thesis, section 4.2.2).
        """
        if self._refused is not None or self.formation.obstacle() is not None:
            return False
        return bool(self.own_vote) or (
            not self.settled() and self._is_member(self.committed()) and self._me.member.name in self.committed().voters
        )

    def removed(self) -> str | None:
        """Return the reason why this node is no longer a member, or None if it is one or may just be out of date."""
        current, me = self.membership, self._me
        # After a restart only the log tells whether it was a member. A joining node may not have been added yet.
        was_member = self._was_member or not me.joining or current.is_out(me.member, me.joining)
        if was_member and self.settled() and not self._is_member(current):
            return f"this node was removed from the cluster by membership {current.version}"
        return self._refused

    # Handshakes.

    def waits(self) -> bool:
        """Return True if this node is joining the cluster and has not learned yet that it was added."""
        return self._me.joining and self.committed().version == 0

    def card(self, other: str) -> PeerInfo:
        """Return the description of this node that it sends to the node `other` in the handshake."""
        committed = self.committed()
        named = [known.get(other) for known in (self.membership, committed)]
        disks = {one.disk for one in named if one is not None}
        # Do not expect a disk id because of an uncommitted change: the node being replaced may be the leader, and may
        # not know of the change.
        expects = disks.pop() if len(disks) == 1 else ""
        return replace(self._me, version=committed.version, expects=expects, members=committed.marks)

    def introduce(self, card: PeerInfo) -> Peer | PeerRejection:
        """Accept a connecting node and return its Peer, or return the reason for rejecting it."""
        name = card.member.name
        self.formation.heard(name, card.version)
        standing = self._classify(card)
        if isinstance(standing, PeerRejection):
            return standing
        peer = self.peers.get(name)
        if standing == "guest" and (peer is None or peer.member.disk not in ("", card.member.disk)):
            if len(self.peers) >= PEERS_MAX:
                return PeerRejection("stranger", f"this node already has the maximum of {len(self.peers)} peers")
            self._remove_peer(peer)
            peer = self.peers[name] = Peer(
                replace(card.member, voter=False), NamedNode(name), guest=True, silent_since=self._now()
            )
            self.on_change()
        member = self.membership.get(name)
        # the peer is a member now, so replace any non-member peer with the same name
        if standing == "member" and member is not None and (peer is None or peer.guest):
            self._remove_peer(peer)
            peer = self.peers[name] = Peer(member, NamedNode(name), silent_since=self._now())
            self._regroup()
            self.on_change()
        assert peer is not None
        peer.card = card
        return peer

    def awaits_confirmation(self, card: PeerInfo) -> bool:
        """Return True if the connecting node claims a newer membership that no other node has confirmed yet."""
        return card.version > self.membership.version and isinstance(self._classify(card), PeerRejection)

    def _classify(self, card: PeerInfo) -> Standing | PeerRejection:
        name, committed = card.member.name, self.committed()
        if card.version > self.membership.version and not committed.is_out(card.member, card.joining):
            self._claims.pop(name, None)
            self._claims[name] = card
            if len(self._claims) > PEERS_MAX:
                del self._claims[next(iter(self._claims))]
        vouched, trusted = self._vouched(card), self._trusted()
        return classify_peer(card, self._me, self.membership, committed, vouched=vouched, trusted=trusted)

    def _vouched(self, card: PeerInfo) -> bool:
        """Return True if another node confirms that the connecting node belongs to a newer membership."""
        if not self._is_member(self.membership):
            return True
        reported = [*self._claims.values(), *(peer.card for peer in self.members if peer.card is not None)]
        return any(
            one.member.name != card.member.name
            and one.version > self.membership.version
            and (one.names(card) or not one.members)
            for one in reported
        )

    def _trusted(self) -> bool:
        """Return True if a connected member cannot confirm new members, because it runs an old release or has no
        TLS.
        """
        linked = [peer.card for peer in self.members if peer.outgoing or peer.incoming]
        return any(info is not None and not info.members for info in linked)

    def renewed(self, peer: Peer, card: PeerInfo) -> None:
        """Replace the stored description of `peer` with the one that it sent after a membership change."""
        if peer.card is not None and peer.card.member.disk == card.member.disk:
            peer.card = card

    def refused(self, peer: Peer, refusal: PeerRejection) -> None:
        """Handle a peer's rejection of our connection. If the peer says that this node was removed from the cluster,
        believe it only if the peer's list of members is at least as new as ours.
        """
        self.formation.heard(peer.member.name, refusal.version)
        if refusal.why == "removed" and refusal.version >= self.membership.version:
            self._refused = f"{peer.member.name} says: {refusal.reason}"

    def clear_removal(self) -> None:
        """Discard any report that this node was removed from the cluster, because a leader is replicating to it."""
        self._refused = None

    def dismiss(self, leader: str | None) -> None:
        """Disconnect the peers that are not members, unless another node confirms that they are new members or they are
        the `leader`.
        """
        committed = self.committed()
        leading = None if leader is None else self.peers.get(leader)
        if leading is None or not (leading.guest and committed.is_out(*_as_seen(leading))):
            self._retires_at = NEVER
        elif self._retires_at == NEVER:
            self._retires_at = self._now() + RETIRED_S
        elif self._now() > self._retires_at:
            leader = None
        gone = [
            peer
            for name, peer in self.peers.items()
            if peer.guest
            and name != leader
            and name not in committed.names | self.membership.names
            and not (
                peer.card is not None
                and peer.card.version > committed.version
                and (self._vouched(peer.card) or (self._trusted() and not committed.is_out(*_as_seen(peer))))
            )
        ]
        for peer in gone:
            self._remove_peer(peer)
        if gone:
            self.on_change()

    # Quorum calculations.

    def contacted(self, since: int) -> int:
        """Count the voters, including this node, that have answered a request with a sequence number above `since`."""
        return self.own_vote + sum(peer.progress.echoed > since for peer in self.voters)

    def confirmed(self) -> float:
        """Return the latest time T such that a majority of voters, including this node, has answered a request sent at
        T or later. The leader lease counts from T.

        Returns NEVER before the first responses of a term.
        """
        if self.membership.quorum <= self.own_vote:
            return self._now()
        return self._of_majority(list(map(_confirmed_at, self.voters)), NEVER)

    def answered_at(self) -> float:
        """Return the latest time T such that a majority of voters, including this node, has given an answer that
        arrived at T or later and was not too late. Unlike `confirmed`, this proves nothing about other leaders.
        """
        if self.membership.quorum <= self.own_vote:
            return self._now()
        return self._of_majority(list(map(_answered_at, self.voters)), NEVER)

    def round_trips_s(self, now: float) -> dict[str, float]:
        """Return the usual round trip to each reachable member; 0 if it is not measured yet."""
        return _round_trips_s(self.members, now, STALLED_S)

    def majority_round_trip_s(self, now: float, heard_within_s: float, synced_to: int = 0) -> float | None:
        """Return the usual round trip to the nearest majority that has the log up to `synced_to`, or None if this node
        reaches none.
        """
        voters = [peer for peer in self.voters if peer.progress.acked >= synced_to]
        return to_majority_s(_round_trips_s(voters, now, heard_within_s), self.membership.quorum - self.own_vote)

    def leased_until(self, lease_s: float) -> float:
        """Return when the leader lease ends. Until then, a majority of voters, including this node, has promised not to
        vote for another leader.

        Each voter counts for `lease_s` after the request that it last answered, or less if its own guarantee is
        shorter.
        """
        ends = [peer.progress.confirmed + min(lease_s, peer.trusted_s()) for peer in self.voters]
        return self._of_majority(ends, float("inf"))

    def _of_majority(self, moments: list[float], own: float) -> float:
        """Given one timestamp per voter, return the latest that a majority has reached. Return `own` if this node is
        the only voter.
        """
        others = self.membership.quorum - self.own_vote
        if others <= 0:
            return own
        # `moments` can be too short while a non-member peer has a voter's name.
        return sorted(moments, reverse=True)[others - 1] if others <= len(moments) else NEVER

    def answering(self, since: float) -> int:
        """Count the voters, including this node, whose last answer in time arrived at `since` or later."""
        return self.own_vote + sum(peer.progress.answered_at >= since for peer in self.voters)

    def reachable(self, now: float, within_s: float) -> int:
        """Count the voters, including this node, that are reachable (`Peer.is_reachable`)."""
        count = self.own_vote
        for peer in self.voters:
            count += peer.is_reachable(now, within_s)
        return count

    def countable(self, durable_index: int) -> int:
        """Return the highest log index that may be reported to PySyncObj as stored on a follower: the last index on the
        leader's own disk.

        PySyncObj always counts the leader's copy towards a majority, even before it is on disk (hazard P4). If the
        leader is not a voter, the result is also limited to what a majority of voters holds.
        """
        if self.own_vote:
            return durable_index
        return min(durable_index, self.synced_by_others())

    def synced_by_others(self) -> int:
        """Return the highest log index that a majority of voters has on disk, without counting this node."""
        held = sorted((peer.progress.acked for peer in self.voters), reverse=True)
        quorum = self.membership.quorum
        return held[quorum - 1] if quorum <= len(held) else 0

    def discount_stall(self, stall_s: float, now: float, at_most_s: float) -> list[Node]:
        """Move the time at which each peer was last heard forward by the length of a pause of this process, so that the
        peers do not look unreachable. Return the peers affected.

        For a peer that stays silent, this stops `at_most_s` seconds after the first pause (see `Elections`).
        """
        forgiven: list[Node] = []
        for peer in self.peers.values():
            if peer.heard is None:
                continue
            if peer.heard != peer.forgiven:  # it was heard since the last stall
                peer.forgiven_until = now + at_most_s
            if now <= peer.forgiven_until:
                peer.heard = peer.forgiven = min(now, peer.heard + stall_s)
                forgiven.append(peer.node)
        return forgiven


def _round_trips_s(peers: list[Peer], now: float, heard_within_s: float) -> dict[str, float]:
    return {peer.member.name: peer.round_trip.value for peer in peers if peer.is_reachable(now, heard_within_s)}


def _may_be(known: Peer, member: Member) -> bool:
    """Return True if the connected peer `known` can be the cluster member `member`, judging by the ids of their data
    directories (disk ids).

    If no disk id is recorded for the peer, the one from its handshake is used. That happens while a new node replays
    the oldest membership entries in the log, which have no disk ids.
    """
    if known.member.disk or known.card is None:
        return known.member.disk in ("", member.disk)
    return is_disk_of(member, known.card.member.disk, known.card.joining)


def _as_seen(peer: Peer) -> tuple[Member, bool]:
    return (peer.member, False) if peer.card is None else (peer.card.member, peer.card.joining)


def _no_listener() -> None:
    """Default listener, which does nothing."""


def _no_peer_listener(peer: Peer) -> None:
    """Default listener for peer changes, which does nothing."""
