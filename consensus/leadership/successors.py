"""Ranks the voters that could lead next. Every handover that names no node takes its target from here.

Each rule decides only when a leader should leave. The leader then hands over to a node whose faults are all milder than
its own, so the leadership cannot circle among faulty nodes. A leader that shuts down, or whose log hangs, sets no such
limit.

The leader sees for itself which followers keep up with its log. They report the rest (`round_trips.Report`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Mapping
from enum import IntEnum, auto
from math import inf
from typing import Final, NamedTuple

from consensus.config import ReplicaConfig
from consensus.monitoring.health import Health
from consensus.monitoring.round_trips import to_majority_s
from consensus.ports import BEHIND_MAX, ROUND_TRIP_SHARE
from consensus.protocol.peers import Peer
from consensus.protocol.transport import Transport

_SAME_SITE_S: Final = 0.01  # round trips are compared in steps of this size


class Fault(IntEnum):
    """A reason not to lead, from the mildest to the worst. Reports carry the names, so the order may change."""

    DISK_LOW = auto()
    HISTORY_BEHIND = auto()  # now, or it has stalled within the last minutes
    UNLINKED = auto()  # from another follower
    LOG_BEHIND = auto()  # by more than `election_min_ms`
    NEARLY_DISTANT = auto()
    DISTANT = auto()  # its round trip to a majority exceeds `election_min_ms`; orders are slow
    DISK_FULL = auto()  # cancels and queries still work
    HISTORY_STALLED = auto()  # queries still work
    API_CLOSED = auto()  # timers and settlements still work
    CUT_OFF = auto()  # no majority would answer it in time
    LOG_STALLED = auto()


# By the level of free space.
DISK_FAULTS: Final[dict[str, tuple[Fault, ...]]] = {"low": (Fault.DISK_LOW,), "full": (Fault.DISK_FULL,)}
KnownFaults = Mapping[str, Iterable[Fault]]  # by node


class Successor(NamedTuple):
    name: str
    faults: tuple[Fault, ...]  # the worst comes first


class Successors:
    """Collects the faults of this node and, while it leads, those of its followers."""

    def __init__(self, config: ReplicaConfig, transport: Transport, health: Health, now: Callable[[], float]) -> None:
        self.disk_room: Callable[[], str] = lambda: "plenty"
        self._node = config.node
        self._election_min_s = config.election_min_ms / 1000
        self._election_max_s = config.election_max_ms / 1000
        self._transport = transport
        self._peer_set = transport.peer_set
        self._health = health
        self._now = now

    def own_faults(self) -> tuple[str, ...]:
        """Return the faults for this node's reports."""
        faults = list(DISK_FAULTS.get(self.disk_room(), ()))
        if not self._health.keeps_up():
            faults.append(Fault.HISTORY_BEHIND)
        if self._health.lasting_backpressure() is not None:
            faults.append(Fault.HISTORY_STALLED)
        if self._health.is_disk_stalled():
            faults.append(Fault.LOG_STALLED)
        return tuple(fault.name for fault in faults)

    def rank(self, milder_than: Fault | None = None, known: KnownFaults | None = None) -> list[Successor]:
        """Return the connected voters, the best first: by their faults, then their distance, then their logs.

        `milder_than` leaves out those with that fault or a worse one. `known` adds what the caller has learned.
        """
        closed = self._closed_apis()
        unlinked = self._health.missing_links()
        ranked = []
        for peer in self._peer_set.voters:
            if not peer.is_reachable(self._now(), self._election_min_s):
                continue
            name = peer.member.name
            round_trip_s = min(self._round_trip_as_leader_s(peer), self._election_max_s)
            faults = {*reported_faults(peer), *self._log_faults(peer), *self._distance_faults(round_trip_s)}
            if known is not None:
                faults.update(known.get(name, ()))
            if name in closed:
                faults.add(Fault.API_CLOSED)
            if name in unlinked:
                faults.add(Fault.UNLINKED)
            if milder_than is None or all(fault < milder_than for fault in faults):
                worst_first = tuple(sorted(faults, reverse=True))
                key = (worst_first, round_trip_s // _SAME_SITE_S, -peer.progress.acked, -peer.progress.confirmed)
                ranked.append((key, Successor(name, worst_first)))
        return [successor for _, successor in sorted(ranked)]

    def reached_apis(self) -> dict[str, dict[str, bool]]:
        """Return, for each voter, whether it reached the APIs that it has tried lately."""
        reached = {self._node: self._transport.reaches_api} if self._peer_set.own_vote else {}
        for peer in self._peer_set.voters:
            if peer.round_trip.report is not None and peer.is_reachable(self._now(), self._election_max_s):
                reached[peer.member.name] = peer.round_trip.report.reaches_api
        return reached

    def _closed_apis(self) -> set[str]:
        counts = Counter(result for report in self.reached_apis().values() for result in report.items())
        agreed = [result for result, count in counts.items() if count >= self._peer_set.membership.quorum]
        if not any(is_reached for _, is_reached in agreed):
            return set()  # a firewall between the nodes says nothing about clients
        return {name for name, is_reached in agreed if not is_reached}

    def _log_faults(self, peer: Peer) -> list[Fault]:
        if not self._health.is_in_sync(peer) or self._transport.lacks(peer) > BEHIND_MAX:
            return [Fault.LOG_STALLED]
        if self._health.lag_s(peer) > self._election_min_s:
            return [Fault.LOG_BEHIND]
        return []

    def _distance_faults(self, round_trip_s: float) -> list[Fault]:
        if round_trip_s >= self._election_max_s:
            return [Fault.CUT_OFF]
        if round_trip_s >= self._election_min_s:
            return [Fault.DISTANT]
        if round_trip_s > ROUND_TRIP_SHARE * self._election_min_s:
            return [Fault.NEARLY_DISTANT]
        return []

    def _round_trip_as_leader_s(self, peer: Peer) -> float:
        if peer.round_trip.report is None:  # nothing shows that it is any nearer to a majority than this node
            own_s = self._peer_set.majority_round_trip_s(self._now(), self._election_max_s)
            return max(peer.round_trip.value, own_s or 0.0)
        membership = self._peer_set.membership
        reported = peer.reported_round_trips_s()
        to_voters = {name: reported[name] for name in reported if name in membership.voters}
        seconds = to_majority_s(to_voters, membership.quorum - 1)
        return inf if seconds is None else seconds


def reported_faults(peer: Peer) -> list[Fault]:
    """Return the faults in a peer's last report, without those that only a later release knows."""
    report = peer.round_trip.report
    if report is None:
        return []
    return [fault for fault in Fault if fault.name in report.faults]
