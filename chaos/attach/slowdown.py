"""Measures whether a fault slows a cluster that stays whole, as delay and packet loss do.

Delay shows in the round trips that the nodes report. Those are the shortest of the recent ones, so packet loss shows
only in the latency of the clients' writes.
"""

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from node.host.status.cluster_status import Overview

FACTOR: Final = 3  # a slower value must exceed this multiple of the earlier one, and a margin besides
ROUND_TRIP_MARGIN_MS: Final = 10.0
LATENCY_MARGIN_MS: Final = 50.0
WINDOW_S: Final = 3.0  # a shorter one would mistake a busy moment for an effect
BASELINE_WRITES: Final = 100
WRITES_MIN: Final = 10

type Writes = Sequence[tuple[float, float]]  # when each acknowledged write began, and its seconds; oldest first


class Slowdown:
    """Compares a cluster with how it was before a fault that hit `nodes` at `began_s`. `writes` keeps growing."""

    def __init__(self, nodes: Collection[str], before: Overview, writes: Writes, began_s: float) -> None:
        self._nodes = nodes
        self._writes = writes
        self._began_s = began_s
        self._round_trips_ms = dict(self._round_trips(before))
        self._latency_ms = _p90_ms([seconds for _, seconds in writes][-BASELINE_WRITES:])
        self._has_slowed_writes = False

    def evidence(self, now: Overview, now_s: float) -> str:
        """Return the measured effect, or an empty string."""
        if slower := self._slower_link(now):
            return slower
        latency_ms = self._recent_latency_ms(self._began_s, now_s)
        if latency_ms is None or self._latency_ms is None or not self._is_slow(latency_ms):
            return ""
        self._has_slowed_writes = True
        return f"the 90th percentile of the writes' latency rose from {self._latency_ms:.0f} to {latency_ms:.0f} ms"

    def remainder(self, now: Overview, healed_s: float, now_s: float) -> str:
        """Return what is left of the effect after a heal at `healed_s`, or an empty string."""
        if slower := self._slower_link(now):
            return slower
        if not self._has_slowed_writes:
            return ""
        latency_ms = self._recent_latency_ms(healed_s, now_s)
        return "writes are not as fast as before" if latency_ms is None or self._is_slow(latency_ms) else ""

    def _is_slow(self, latency_ms: float) -> bool:
        return self._latency_ms is not None and latency_ms > FACTOR * self._latency_ms + LATENCY_MARGIN_MS

    def _recent_latency_ms(self, since_s: float, now_s: float) -> float | None:
        if now_s - since_s < WINDOW_S:
            return None
        later = [write for write in self._writes if write[0] >= since_s]
        count = max(WRITES_MIN, sum(began_s >= now_s - WINDOW_S for began_s, _ in later))
        return _p90_ms([seconds for _, seconds in later[-count:]])

    def _slower_link(self, now: Overview) -> str:
        for (source, target), now_ms in self._round_trips(now):
            before_ms = self._round_trips_ms.get((source, target))
            if before_ms is not None and now_ms > FACTOR * before_ms + ROUND_TRIP_MARGIN_MS:
                return f"the round trip from {source} to {target} rose from {before_ms:.1f} to {now_ms:.1f} ms"
        return ""

    def _round_trips(self, overview: Overview) -> Iterator[tuple[tuple[str, str], float]]:
        for view in overview.views:
            for member in view.members:
                if member.round_trip_ms and (view.node in self._nodes or member.name in self._nodes):
                    yield (view.node, member.name), member.round_trip_ms


def _p90_ms(seconds: list[float]) -> float | None:
    if len(seconds) < WRITES_MIN:
        return None
    return 1000 * sorted(seconds)[(9 * len(seconds) - 1) // 10]
