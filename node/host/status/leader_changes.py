"""Tells `status` and `doctor` when the leader keeps changing."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from typing import Final

import msgspec

from node.host.config.loader import ClusterConfig
from node.host.runtime.clock import SystemClock
from node.host.status.cluster_status import Overview, get_from_all
from qaexchange.bodies.admin.cluster import Elections

CHANGES_MIN: Final = 3
WINDOW_MINUTES: Final = 15


class _Response(msgspec.Struct, frozen=True):
    data: Elections


def notice(config: ClusterConfig, overview: Overview, timeout_s: float) -> str:
    """Ask the running nodes for their recent elections. Return a notice if there were many, or an empty string."""
    if all(view.term <= CHANGES_MIN for view in overview.views):
        return ""
    running = [result.node for result in overview.results if result.view is not None]
    lists = []
    for _, body, _ in get_from_all(config, running, "/api/cluster/elections", timeout_s).values():
        try:
            lists.append(msgspec.json.decode(body, type=_Response).data)
        except msgspec.DecodeError, UnicodeDecodeError:
            continue
    election_min_ms = min(view.election_min_ms or config.raft.election_min_ms for view in overview.views)
    since_ns = SystemClock().wall_ns() - WINDOW_MINUTES * 60 * 10**9
    count = count_slow_changes(lists, since_ns, election_min_ms)
    if count < CHANGES_MIN:
        return ""
    return (
        f"the leader has changed {count} times in {WINDOW_MINUTES} minutes, not counting quick handovers. The likely "
        "causes are a shortage of CPU, a paused machine, a slow network or crashes. If you cannot remove the cause, "
        f"raise `[raft] election_min_ms` (now {election_min_ms}); see docs/alerts.md#exchangeleaderunsteady"
    )


def count_slow_changes(lists: Iterable[Elections], since_ns: int, election_min_ms: int) -> int:
    """Count the elections that left the cluster without a leader for an election timeout. A handover takes less.

    The old leader's own figure is ignored, because a frozen node does not notice how long it was silent. Of the other
    nodes' figures the shortest counts, because a node that was cut off learns of a handover late.
    """
    shortest_ms: dict[int, float] = {}  # by term
    for seen in lists:
        leaders = [one for one in reversed(seen.elections) if one.leader is not None]
        for old, new in pairwise(leaders):
            if new.term > old.term and old.leader != seen.node and new.time_ns >= since_ns:
                outage_ms = new.without_leader_ms or 0.0
                shortest_ms[new.term] = min(outage_ms, shortest_ms.get(new.term, outage_ms))
    return sum(outage_ms >= election_min_ms for outage_ms in shortest_ms.values())
