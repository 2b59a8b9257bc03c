"""Judges a node and its cluster by what is synced and committed, not by messages.

Heartbeats flow while a disk hangs, so they prove only that a process runs. Here one rule decides: work that has waited
for `STALLED_S` is stalled. An idle cluster has no waiting work, and is healthy. Time during which this process was
paused does not count. Writes may time out sooner, so a leader on which they all fail for that long is stalled too.

A very slow disk completes a sync now and then. So a node whose log has stalled counts again only once its wait is below
`CAUGHT_UP_S`, or an operator who polls for "can lose 1 more" would see it sooner or later.

Any majority of the voters that count must be able to elect a leader. So they must all reach each other, with round
trips below the election timeout.

The results are part of `ReplicaStatus`, on which the health checks, the command line and the metrics rely.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict, deque
from collections.abc import Callable
from math import inf
from operator import itemgetter
from typing import Final

from consensus.errors import Overloaded
from consensus.log.journal import Journal
from consensus.monitoring.failing_writes import FailingWrites
from consensus.ports import STALLED_S, MemberFault
from consensus.protocol.peers import Peer, PeerSet

CAUGHT_UP_S: Final = 1.0
RECOVERY_S: Final = 300.0  # after a stall of its state machine, a node does not count as keeping up for this long
SAMPLE_S: Final = 0.1
_SAMPLES_MAX: Final = 1024  # under load, waits are known up to about 100 s
_SLOW_COMMITS: Final = "commits take too long (slow disks, or a leader that is short of CPU?)"
_value: Final = itemgetter(0)


class Arrivals:
    """Remembers when a growing counter, such as the last log index, reached its recent values."""

    def __init__(self) -> None:
        self._samples: deque[tuple[int, float]] = deque(maxlen=_SAMPLES_MAX)

    def record(self, value: int, now: float) -> None:
        if not self._samples or value > self._samples[-1][0]:
            self._samples.append((value, now))

    def waited_s(self, done: int, now: float) -> float:
        """Return for how long the counter has been above `done`, or 0 if it is not. Sampling only shortens the wait."""
        if not self._samples or self._samples[-1][0] <= done:
            return 0.0
        return now - self._samples[bisect_right(self._samples, done, key=_value)][1]


class Health:
    """Measures how long this node's work has waited. `heard_within_s` is the longest silence of a connected peer."""

    def __init__(
        self,
        node: str,
        peer_set: PeerSet,
        journal: Journal,
        now: Callable[[], float],
        heard_within_s: float,
        *,
        submit_timeout_s: float,
        election_min_s: float = inf,
    ) -> None:
        self.backpressure: Callable[[], Overloaded | None] = lambda: None  # see `Replica`
        self._node = node
        self._peer_set = peer_set
        self._journal = journal
        self._now = now
        self._heard_within_s = heard_within_s
        self._election_min_s = election_min_s
        self._paused_s = 0.0
        self._sample_at = -inf
        self._written = Arrivals()  # positions in the write-ahead log
        self._logged = Arrivals()  # log indexes in the current leadership
        self._leads_term: int | None = None
        self._stalled: set[str] = set()  # at the last sample: this node and, if it leads, its voters
        self._submit_timeout_s = submit_timeout_s
        self._writes = FailingWrites(submit_timeout_s)  # in the current leadership
        self._acknowledged = 0
        self._admitted = 0
        self._rejecting_since = inf
        self._recovered_at = -inf

    def running_s(self) -> float:
        """Return the time on a clock that stops while this process is paused."""
        return self._now() - self._paused_s

    def discount_stall(self, stall_s: float) -> None:
        self._paused_s += stall_s

    def sample(self, leads_term: int | None, admitted: int) -> None:
        """Record the work that is waiting now.

        `leads_term` is the term that this node leads, or None. `admitted` counts the commands that it has accepted.
        """
        now = self.running_s()
        if leads_term != self._leads_term:
            self._leads_term = leads_term
            self._logged = Arrivals()
            self._writes = FailingWrites(self._submit_timeout_s)
            self._stalled &= {self._node}
        elif now < self._sample_at:
            return
        self._sample_at = now + SAMPLE_S
        self._written.record(self._journal.end_position, now)
        stalled = {self._node} if self.is_disk_stalled() else set()
        if leads_term is not None:
            self._logged.record(self._journal.last_index, now)
            stalled.update(peer.member.name for peer in self._peer_set.voters if self._lags(peer))
        self._stalled = stalled
        if admitted != self._admitted or self.backpressure() is None:
            self._rejecting_since = inf
        else:
            self._rejecting_since = min(self._rejecting_since, now)
        self._admitted = admitted
        if now - self._rejecting_since >= STALLED_S:
            self._recovered_at = now + RECOVERY_S

    # This node.

    def unsynced_s(self) -> float:
        """Return how long the oldest unsynced record of this node's log has waited."""
        return self._written.waited_s(self._journal.durable_position, self.running_s())

    def is_disk_stalled(self) -> bool:
        return self.unsynced_s() >= self._limit_s(self._node)

    def _limit_s(self, name: str) -> float:
        return CAUGHT_UP_S if name in self._stalled else STALLED_S

    def lasting_backpressure(self) -> str | None:
        """Return why the state machine has accepted no command for `STALLED_S`, or None."""
        if self.running_s() - self._rejecting_since < STALLED_S:
            return None
        error = self.backpressure()
        return None if error is None else str(error)

    def keeps_up(self) -> bool:
        """Return True if the state machine would accept commands now, and has not stalled within `RECOVERY_S`."""
        return self.running_s() >= self._recovered_at and self.backpressure() is None

    # The cluster, which only the leader can judge.

    def uncommitted_s(self, commit_index: int) -> float:
        """Return how long the oldest uncommitted entry has waited."""
        return self._logged.waited_s(commit_index, self.running_s())

    def stall(self, commit_index: int) -> str | None:
        """Return why this leader makes no progress, or None if it does or has nothing to do."""
        waited_s = self.uncommitted_s(commit_index)
        if waited_s >= STALLED_S:
            return f"a log entry has waited {waited_s:.0f} s to commit; {self._holdouts(commit_index)}"
        if (why := self.lasting_backpressure()) is not None:
            return f"it has rejected every write for {self.running_s() - self._rejecting_since:.0f} s: {why}"
        return self._writes.stall(self.running_s())

    def watch_writes(self, commit_index: int, acknowledged: int, *, timed_out: bool, is_cut_off: bool) -> None:
        """Record how this leader's writes have ended since the last call. `acknowledged` is a running total."""
        now = self.running_s()
        is_probe_late = self._writes.is_probe_late(commit_index, now)
        if is_cut_off:
            self._writes.failed("a majority responds too late (a slow network?)", now)
        elif timed_out or is_probe_late:
            is_waiting = commit_index < self._journal.last_index
            self._writes.failed(self._holdouts(commit_index) if is_waiting else _SLOW_COMMITS, now)
        self._writes.succeeded(acknowledged - self._acknowledged)
        self._acknowledged = acknowledged

    def probe_if_due(self, commit_index: int, log_no_op: Callable[[], int]) -> None:
        """Log a no-op if writes were failing and the log is idle, to learn whether they would succeed again."""
        if commit_index == self._journal.last_index and self._writes.wants_probe(self.running_s()):
            self._writes.probe_logged(log_no_op(), self.running_s())

    def _holdouts(self, commit_index: int) -> str:
        """Name the voters that have not synced the entry after `commit_index`, and the likely cause."""
        lacking = [peer for peer in self._peer_set.voters if peer.progress.acked <= commit_index]
        cut_off = [peer.member.name for peer in lacking if not peer.is_reachable(self._now(), self._heard_within_s)]
        slow = [peer.member.name for peer in lacking if peer.member.name not in cut_off]
        if self._journal.durable_index <= commit_index:
            slow.append(self._node)
        causes = []
        if slow:
            causes.append(f"not synced by {', '.join(sorted(slow))} (a hung or slow disk?)")
        if cut_off:
            causes.append(f"{', '.join(sorted(cut_off))} cannot be reached")
        return " and ".join(causes) or "the leader may be short of CPU"

    def member_faults(self) -> dict[str, MemberFault]:
        """Return the voters that could not help this leader to form the next majority, each with the reason."""
        faults: dict[str, MemberFault] = {}
        if self._peer_set.own_vote and self.is_disk_stalled():
            faults[self._node] = "unsynced"
        for peer in self._peer_set.voters:
            if not peer.is_reachable(self._now(), self._heard_within_s):
                faults[peer.member.name] = "unreachable"
            elif peer.round_trip.value >= self._election_min_s:
                faults[peer.member.name] = "distant"
            elif not self.is_in_sync(peer):
                faults[peer.member.name] = "unsynced"
        return faults

    def missing_links(self) -> dict[str, tuple[str, ...]]:
        """Return the followers to leave out so that all others without a fault reach each other, each with those that
        it does not reach in time. A follower that sends no reports is assumed to reach all.
        """
        faults = self.member_faults()
        followers = {peer.member.name: peer for peer in self._peer_set.voters if peer.member.name not in faults}
        missing: dict[str, set[str]] = defaultdict(set)
        for name, peer in followers.items():
            if peer.round_trip.report is None:
                continue
            for other in followers.keys() - {name}:
                if peer.reported_round_trips_s().get(other, inf) >= self._election_min_s:
                    missing[name].add(other)
                    missing[other].add(name)
        left_out = {}
        while any(missing.values()):
            worst = max(missing, key=lambda name: (len(missing[name]), name))
            left_out[worst] = tuple(sorted(missing.pop(worst)))
            for others in missing.values():
                others.discard(worst)
        return left_out

    def is_in_sync(self, peer: Peer) -> bool:
        """Return True if a follower answers, and syncs new entries in time."""
        if peer.progress.is_rolled_back:
            return False
        if self._now() - peer.progress.confirmed >= STALLED_S + peer.round_trip.value:
            return False  # a follower answers nothing until it has synced the leader's term
        return not self._lags(peer)

    def lag_s(self, peer: Peer) -> float:
        """Return how long the oldest entry that a follower has not synced has waited, beyond its round trip."""
        return self._logged.waited_s(peer.progress.acked, self.running_s()) - peer.round_trip.value

    def _lags(self, peer: Peer) -> bool:
        return self.lag_s(peer) >= self._limit_s(peer.member.name)
