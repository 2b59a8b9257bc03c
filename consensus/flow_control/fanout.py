"""Chooses which followers are sent a small log entry immediately ("thrifty" replication, as in EPaxos).

A commit needs only a majority, and a small entry costs each follower a message, a sync and a response. So it goes to
just enough followers, those that have acknowledged the most. The others get it in one message with the entries after
it, when the leader next announces its commit index. If a chosen follower is slow, all get the entry after `HEDGE_S`,
and the first follower to answer is chosen from then on.
"""

from __future__ import annotations

from math import inf
from operator import attrgetter
from typing import Final

from consensus.protocol.peers import Peer, PeerSet

HEDGE_S: Final = 0.004
HELD_COMMANDS_MAX: Final = 200  # with this many commands held back, the overhead of one message is negligible
_progress: Final = attrgetter("known_to_raft", "progress.acked")


class Fanout:
    """A leader's choice of the followers that are sent new log entries first. It affects only timing: any follower can
    be sent any entry at any time.
    """

    def __init__(self, peer_set: PeerSet) -> None:
        self._peer_set = peer_set
        self._ranked: list[Peer] = []  # kept between entries, so that ties do not change the choice
        self._held = 0  # commands that some followers have not been sent
        self.hedge_at = inf  # when every follower must be sent the entries that it lacks

    def choose(self, commands: int, now: float) -> list[Peer] | None:
        """Return the followers that should be sent new log entries immediately, or None if all should. `commands` is
        the number of commands in the entries.
        """
        self._held += commands
        needed = self._peer_set.membership.quorum - 1
        self._ranked = self._ranked or list(self._peer_set.voters)
        self._ranked.sort(key=_progress, reverse=True)
        if self._held >= HELD_COMMANDS_MAX or not 0 < needed < len(self._ranked):
            self.sent_to_all()
            return None
        self.hedge_at = min(self.hedge_at, now + HEDGE_S)
        return self._ranked[:needed]

    def committed(self, everything: bool, now: float) -> None:
        """Record that the commit index has advanced. The chosen followers are keeping up, so postpone or cancel the
        fallback of sending to all followers.
        """
        if self.hedge_at != inf:
            self.hedge_at = inf if everything else now + HEDGE_S

    def sent_to_all(self) -> None:
        self._held, self.hedge_at = 0, inf

    def members_changed(self) -> None:
        self._ranked = []
