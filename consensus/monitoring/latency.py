"""Latency statistics: percentiles of recent durations, and cumulative histograms.

This module is compiled in a node, which checks its annotations at run time.
"""

from __future__ import annotations

from bisect import bisect_left
from collections import deque
from collections.abc import Sequence
from itertools import accumulate
from math import inf
from typing import Final

from consensus.ports import Durations

SAMPLES_MAX = 4096  # older samples are dropped
KNOWN_S: Final = 0.5  # percentiles are cached this long, because every stale read asks for the node's status


class Latency:
    def __init__(self) -> None:
        self._samples: deque[float] = deque(maxlen=SAMPLES_MAX)
        self._percentiles_ms: tuple[float, float] | None = None
        self._known_at = -inf
        self.add = self._samples.append  # takes seconds; bound once because it is called for every submission

    @property
    def newest_s(self) -> float:
        return self._samples[-1]

    def percentiles_ms(self, now: float) -> tuple[float, float] | None:
        """Return p50 and p99 in milliseconds, cached briefly, or None before the first sample."""
        if self._samples and now - self._known_at >= KNOWN_S:
            ordered = sorted(self._samples)
            last = len(ordered) - 1
            self._percentiles_ms = ordered[last // 2] * 1000, ordered[last * 99 // 100] * 1000
            self._known_at = now
        return self._percentiles_ms


TURNS_S: Final[tuple[float, ...]] = (0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0)
# Histogram bucket bounds for waits on a disk or another node, and for computation.
WAITS_S: Final[tuple[float, ...]] = (
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0,
)  # fmt: skip
WORK_S: Final[tuple[float, ...]] = (
    0.00001, 0.000025, 0.00005, 0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.1, 1.0,
)  # fmt: skip


class Histogram:
    """Histogram of all durations since the start. `add` is cheap enough for the order path."""

    __slots__ = ("_bounds_s", "_counts", "sum_s")

    def __init__(self, bounds_s: Sequence[float] = TURNS_S) -> None:
        """Create a histogram. `bounds_s` are the inclusive upper bounds of the buckets, in ascending order."""
        self._bounds_s = bounds_s
        self._counts = [0] * (len(bounds_s) + 1)
        self.sum_s = 0.0

    def add(self, duration_s: float) -> None:
        self._counts[bisect_left(self._bounds_s, duration_s)] += 1
        self.sum_s += duration_s

    def seen(self) -> Durations:
        """Return the cumulative count for each histogram bucket, and the sum of all recorded durations."""
        return Durations(tuple(zip((*self._bounds_s, inf), accumulate(self._counts), strict=True)), self.sum_s)
