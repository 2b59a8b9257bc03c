"""Rate limits shared between the node and its API workers.

Each process takes tokens from its own buckets without coordination. It reports its usage within `SYNC_INTERVAL_S`, and
the others deduct it, going into debt if necessary. A user can therefore get one initial burst per process, but the
long-term rate is the same as without workers.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from typing import Final

from api.access.limits.rate import Bucket, Buckets, Rates
from api.server.workers.protocol import Usage

SYNC_INTERVAL_S: Final = 0.05


class _Bucket(Bucket):
    """A token bucket for rate limiting that also records how many tokens were taken, so that other processes can be
    told.
    """

    __slots__ = ("_key", "_noted")

    def __init__(self, rate: float, now_s: Callable[[], float], key: str, noted: Counter[str]) -> None:
        super().__init__(rate, now_s)
        self._key = key
        self._noted = noted

    def take(self, count: int = 1) -> float:
        wait_s = super().take(count)
        if self.rate and not wait_s:
            self._noted[self._key] += count
        return wait_s

    def owe(self, count: int) -> None:
        super().owe(count)
        if self.rate:
            self._noted[self._key] += count


class _Buckets(Buckets):
    def __init__(self, what: str, rate: float, now_s: Callable[[], float]) -> None:
        super().__init__(what, rate, now_s)
        self.noted: Counter[str] = Counter()

    def _full(self, key: str) -> Bucket:
        return _Bucket(self._rate, self._now_s, key, self.noted)


class SharedRates(Rates):
    """One process's copy of the rate limits that a node shares with its API workers."""

    def _buckets(self, what: str, rate: float, now_s: Callable[[], float]) -> Buckets:
        return _Buckets(what, rate, now_s)

    def taken(self) -> Usage:
        """Return how much of each rate limit was used in this process since the previous call."""
        found: Usage = {}
        for kind, buckets in vars(self).items():
            if buckets.noted:
                found[kind] = dict(buckets.noted)
                buckets.noted.clear()
        return found

    def spend(self, spent: Usage) -> None:
        """Deduct from this process's rate limits what clients have used in the node's other processes."""
        for kind, by_key in spent.items():
            buckets = getattr(self, kind)
            for key, count in by_key.items():
                buckets.of(key).spend(count)


def add(total: Usage, spent: Usage) -> None:
    for kind, by_key in spent.items():
        sums = total.setdefault(kind, {})
        for key, count in by_key.items():
            sums[key] = sums.get(key, 0) + count
