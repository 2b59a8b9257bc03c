"""Decides when a leader gives way because of its links.

Followers that hear a leader vote for nobody else, however late its heartbeats are. So a leader that cannot commit has
to leave by itself. It does so when one of these has lasted for `STALLED_S`:

1. A majority answers later than `election_max_ms`, so it logs nothing. It steps down.
2. An entry does not commit, and a follower reports a majority with voters that this leader cannot use. It steps down.
3. Its round trip to a majority exceeds `election_min_ms`, and a follower's is well within that. It hands over.

A leader that is merely slower than another would be stays, because the operator may want it near the clients.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from consensus.ports import STALLED_S
from consensus.protocol.peers import Peer, PeerSet


class PoorLinks:
    """Compares the leader's links with those of its followers, during one term. Time stops while the process is
    paused.
    """

    def __init__(self, peer_set: PeerSet, election_min_s: float) -> None:
        self._peer_set = peer_set
        self._election_min_s = election_min_s
        self._silent_since = inf
        self._distant_since = inf

    def is_unanswered(self, hears_majority: bool, now: float) -> bool:
        """Return True if no majority has answered in time for seconds."""
        self._silent_since = inf if hears_majority else min(self._silent_since, now)
        return now - self._silent_since >= STALLED_S + self._election_min_s

    def better_connected(self, commit_index: int, is_usable: Callable[[Peer], bool]) -> Peer | None:
        """Return a follower that may be able to commit what this leader cannot.

        The voters that `is_usable` accepts get this leader's entries. If they lack one, their own disks are at fault,
        and another leader would do no better with them.
        """
        voters = self._peer_set.voters
        unusable = {peer.member.name for peer in voters if not is_usable(peer)}
        synced = {peer.member.name for peer in voters if peer.progress.acked > commit_index}
        hopeful = unusable | synced
        for peer in voters:
            reached = {
                name for name, seconds in peer.reported_round_trips_s().items() if seconds < self._election_min_s
            }
            majority = (reached | {peer.member.name}) & hopeful
            if len(majority) >= self._peer_set.membership.quorum and majority & unusable:
                return peer
        return None

    def is_distant(self, round_trip_s: float, now: float) -> bool:
        """Return True if this leader's round trip to a majority has been too long for seconds."""
        is_distant = round_trip_s >= self._election_min_s
        self._distant_since = min(self._distant_since, now) if is_distant else inf
        if now - self._distant_since < STALLED_S:
            return False
        self._distant_since = inf  # if the handover fails, the next one needs new evidence
        return True
