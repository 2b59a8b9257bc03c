"""Describes the round trips between the nodes, and what else slows a cluster that still commits."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil
from typing import Final

from consensus.ports import ROUND_TRIP_SHARE
from node.host.status.cluster_status import NodeView, Overview

MUCH_FASTER_MS: Final = 10.0  # another leader is suggested if it would save this much, and half of the round trip
SLOW_SYNC_MS: Final = 250.0
SLOW_LOOP_MS: Final = 500.0
SLOW_SNAPSHOT_S: Final = 60.0


def round_trips(overview: Overview) -> str:
    """Return a line such as `round trips: n1–n2 0.4 ms, n1–n3 151 ms`, or an empty string if none is measured."""
    links = [f"{first}–{second} {_ms(ms)}" for (first, second), ms in sorted(_round_trips_ms(overview).items())]
    return f"round trips: {', '.join(links)}" if links else ""


def slowdowns(overview: Overview) -> list[str]:
    """Return warnings about what makes the cluster slow, each with its remedy."""
    warnings = [*_too_far(overview), *_faster_leader(overview)]
    for view in overview.views:
        warnings += _slow_node(view)
    return warnings


def _round_trips_ms(overview: Overview) -> dict[tuple[str, str], float]:
    """Return the round trip of each pair of nodes. If both ends measure it, the less busy one is more accurate."""
    shortest: dict[tuple[str, str], float] = {}
    for view in overview.views:
        for member in view.members:
            if member.round_trip_ms is not None:
                first, second = sorted((view.node, member.name))
                known_ms = shortest.get((first, second), member.round_trip_ms)
                shortest[first, second] = min(known_ms, member.round_trip_ms)
    return shortest


def _too_far(overview: Overview) -> Iterator[str]:
    round_trips_ms = _round_trips_ms(overview)
    timeouts_ms = [view.election_min_ms for view in overview.views if view.election_min_ms]
    if not round_trips_ms or not timeouts_ms:
        return
    (first, second), longest_ms = max(round_trips_ms.items(), key=lambda link: link[1])
    if longest_ms > ROUND_TRIP_SHARE * min(timeouts_ms):
        needed_ms = 100 * ceil(longest_ms / ROUND_TRIP_SHARE / 100)
        yield (
            f"the round trip between {first} and {second}, {_ms(longest_ms)}, is too long for raft.election_min_ms = "
            f"{min(timeouts_ms)}; repair the link, or set at least {needed_ms} on all nodes, and twice that for "
            "election_max_ms"
        )


def _faster_leader(overview: Overview) -> Iterator[str]:
    leader = overview.leader
    if leader is None or leader.majority_round_trip_ms is None:
        return
    able = {member.name for member in leader.members if member.voter and not member.fault}
    others = [
        (view.majority_round_trip_ms, view.node)
        for view in overview.views
        if view.node in able and view.majority_round_trip_ms is not None
    ]
    if not others:
        return
    best_ms, best = min(others)
    if leader.majority_round_trip_ms - best_ms >= max(MUCH_FASTER_MS, best_ms):
        yield (
            f"{best} would commit faster as the leader: it reaches a majority in {_ms(best_ms)}, and {leader.node} in "
            f"{_ms(leader.majority_round_trip_ms)}; run `qaexchange transfer {best}`"
        )


def _slow_node(view: NodeView) -> Iterator[str]:
    if view.usual_sync_ms >= SLOW_SYNC_MS and not view.stalls:
        remedy = "every write waits for it, so run `qaexchange transfer`" if view.role == "leader" else "check its disk"
        yield f"{view.node}: its latest disk syncs took at least {_ms(view.usual_sync_ms)}; {remedy}"
    if view.role == "leader" and (view.loop_lag_ms or 0.0) >= SLOW_LOOP_MS:
        yield (
            f"{view.node}: its consensus loop recently waited {_ms(view.loop_lag_ms or 0.0)}; if that lasts, give it "
            "more CPU, or run `qaexchange transfer`"
        )
    if view.snapshot_running_s >= SLOW_SNAPSHOT_S:
        yield (
            f"{view.node}: has been writing a snapshot for {view.snapshot_running_s:.0f} s, and its log grows "
            "meanwhile; check its disk"
        )


def _ms(milliseconds: float) -> str:
    return f"{milliseconds:.1f} ms" if milliseconds < 10 else f"{milliseconds:,.0f} ms"
