"""Makes a leader hand over or step down when its disk (`slow_leader`) or its links (`poor_links`) hold up commits."""

from __future__ import annotations

import logging
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from consensus.config import ReplicaConfig
from consensus.errors import ConsensusError, TransferRefused
from consensus.leadership.lease import NEVER
from consensus.leadership.poor_links import PoorLinks
from consensus.leadership.slow_leader import SlowLeader
from consensus.leadership.successors import Fault, reported_faults
from consensus.log import entry
from consensus.log.journal import Journal
from consensus.ports import STALLED_S
from consensus.protocol.peers import Peer

if TYPE_CHECKING:
    from consensus.core import Core

log = logging.getLogger(__name__)

HAND_OVER_S: Final = 2.0  # time for another node to take over


class GivingWay:
    """Watches the disk and the links of a node while it leads."""

    def __init__(self, core: Core, config: ReplicaConfig, journal: Journal) -> None:
        self._core = core
        self._config = config
        self._journal = journal
        self._election_min_s = config.election_min_ms / 1000
        self.begin_term()

    def begin_term(self) -> None:
        core = self._core
        self._slow_leader = SlowLeader(core.peer_set, self._journal, partial(core.raft.append, entry.NO_OP))
        self._poor_links = PoorLinks(core.peer_set, self._election_min_s)

    def watch_disk(self, now: float) -> None:
        """Hand over if the other voters could commit much sooner without this node's disk."""
        if self._slow_leader.should_hand_over(self._core.health.running_s()):
            self._hand_over(None, "this node's disk is hung or slow; check the disk", now, drains=False)

    def watch_distance(self, round_trip_s: float, now: float) -> None:
        """Hand over if the round trip to a majority is too long here, and not elsewhere."""
        if not self._poor_links.is_distant(round_trip_s, self._core.health.running_s()):
            return
        nearer = self._core.successors.rank(milder_than=Fault.NEARLY_DISTANT)
        if nearer:
            why = f"this node's round trip to a majority is {round_trip_s * 1000:.0f} ms, above raft.election_min_ms"
            self._hand_over(nearer[0].name, why, now, drains=True)

    def _hand_over(self, target: str | None, why: str, now: float, *, drains: bool) -> None:
        done = partial(log_handover, why)
        last_index = self._journal.last_index
        with suppress(TransferRefused):
            self._core.transfers.begin(target, done, now, HAND_OVER_S, self._core.raft.term, last_index, drains=drains)

    def step_down_if_stuck(self, now: float, *, hears_majority: bool) -> None:
        """Step down if this node cannot commit, and its heartbeats keep the others from trying."""
        core = self._core
        commit_index = core.raft.raftCommitIndex
        if self._poor_links.is_unanswered(hears_majority, core.health.running_s()):
            log.warning(
                "stepping down: for seconds, no majority has answered within %d ms. Find out what is slow, or set "
                "raft.election_min_ms on all nodes to at least 1.5 times the round trip between them",
                self._config.election_max_ms,
            )
            core.raft.step_down()
        elif core.health.uncommitted_s(commit_index) >= STALLED_S + core.round_trip_s:
            better = self._poor_links.better_connected(commit_index, partial(self._is_usable, now))
            if better is not None and not self._majority_catches_up(now):
                log.warning("stepping down: nothing commits here, and %s reaches other voters", better.member.name)
                core.raft.step_down()

    def _majority_catches_up(self, now: float) -> bool:
        """Return True if commits wait only for followers whose backlog is flowing. An election would interrupt that."""
        core = self._core
        commit_index = core.raft.raftCommitIndex
        if self._journal.durable_index <= commit_index:
            return False
        synced = core.peer_set.own_vote
        catching_up = 0
        for peer in core.peer_set.voters:
            if peer.progress.acked > commit_index:
                synced += 1
            elif peer.progress.acked < commit_index and now - peer.window.flowed_at < STALLED_S:
                catching_up += 1
        return catching_up > 0 and synced + catching_up >= core.peer_set.membership.quorum

    def _is_usable(self, now: float, peer: Peer) -> bool:
        """Return True if this leader can get its entries to `peer` in time, or if only that peer's disk prevents it."""
        if self._core.sending.occupies(peer) and self._core.health.is_disk_stalled():
            return False  # the snapshot that it needs is on this disk
        election_max_s = self._config.election_max_ms / 1000
        if peer.progress.answered_at == NEVER:
            # A voter whose disk hangs cannot store a new term, so it would not answer another leader either.
            is_in_touch = peer.is_reachable(now, election_max_s) and Fault.LOG_STALLED in reported_faults(peer)
        else:
            is_in_touch = now - peer.progress.answered_at < election_max_s
        return is_in_touch and peer.round_trip.value < self._election_min_s


def log_handover(why: str, outcome: str | ConsensusError) -> None:
    if isinstance(outcome, str):
        log.warning("transferred leadership to %s, because %s", outcome, why)
    else:
        log.warning("%s. The leadership transfer failed: %s", why, outcome)
