"""Decides when a leader hands over because its own disk holds up the commits.

The leader compares, and has no deadline for a sync: a stall of all disks, or of the machine, is no reason to move.
It hands over when both of these are true:

1. Enough other voters to form a majority have had an entry on disk for `BEHIND_S`, and the leader has not.
2. They have meanwhile synced at least `PROBES` more entries, one after another, while the leader has synced none. The
   leader logs no-ops for this, because clients' entries stop when `entries_in_flight_max` are uncommitted.

The second rule shows that the other disks are much faster now. Nodes that queue for one slow disk can meet the first
rule in turns, but not the second. The probes run during the end of the wait, so that they do not lengthen the outage.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from consensus.log.journal import Journal
from consensus.monitoring.health import Arrivals
from consensus.protocol.peers import PeerSet

BEHIND_S: Final = 0.7  # one sync of half a second must not cost every user a reconnect
PROBES: Final = 5
PROBING_S: Final = 0.25  # the probes begin this long before `BEHIND_S`; each usually takes one heartbeat interval


class SlowLeader:
    """Compares the leader's disk with those of its followers, during one term. `probe` logs a no-op and returns its
    index.
    """

    def __init__(self, peer_set: PeerSet, journal: Journal, probe: Callable[[], int]) -> None:
        self._peer_set = peer_set
        self._journal = journal
        self._probe = probe
        self._synced_by_others = Arrivals()
        self._durable_index = 0
        self._probes = 0  # logged since this node last synced an entry
        self._probe_index = 0

    def should_hand_over(self, now: float) -> bool:
        """Return True if the leader should hand over now. Call it only while the leader may log an entry."""
        durable_index = self._journal.durable_index
        if durable_index != self._durable_index:
            self._durable_index = durable_index
            self._probes = 0
        others_index = self._peer_set.synced_by_others()
        if others_index <= durable_index:
            return False
        self._synced_by_others.record(others_index, now)
        waited_s = self._synced_by_others.waited_s(durable_index, now)
        if waited_s < BEHIND_S - PROBING_S or others_index < self._probe_index:
            return False
        if self._probes < PROBES or waited_s < BEHIND_S:  # go on probing, so that the evidence is recent
            self._probes += 1
            self._probe_index = self._probe()
            return False
        self._probes = 0  # if the handover fails, the next one needs new evidence
        return True
