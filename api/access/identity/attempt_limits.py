"""Hourly and daily rate limits for rare actions, such as password reset emails and registrations."""

from __future__ import annotations

import time
from collections.abc import Callable
from typing import Final, NamedTuple

from cachetools import LRUCache

from api.base.errors import TOO_MANY_REQUESTS, ApiError

PER_NAME: Final = 3  # emails per hour
PER_ADDRESS: Final = 20
REMEMBERED_MAX: Final = 100_000  # names and addresses; the least recently used is evicted


class Period(NamedTuple):
    seconds: float
    words: str


HOUR: Final = Period(3_600.0, "per hour")
DAY: Final = Period(86_400.0, "a day")


class AttemptLimiter:
    """A sliding-window rate limiter. Its counts are local to the node, so a new leader starts from zero."""

    def __init__(self, now_s: Callable[[], float] = time.monotonic) -> None:
        self._now_s = now_s
        self._asked: LRUCache[str, list[float]] = LRUCache(REMEMBERED_MAX)

    def count(self, key: str, most: int, period: Period = HOUR) -> None:
        """Record an attempt for `key`, such as an IP address. Raises a rate limit error (HTTP 429) instead if it has
        already made `most` attempts within `period`.
        """
        self.check(key, most, period)
        self._asked[key].append(self._now_s())

    def check(self, key: str, most: int, period: Period = HOUR) -> None:
        """Raise a rate limit error (HTTP 429) if another attempt would exceed the limit. This check is not itself
        counted.
        """
        now_s = self._now_s()
        times = [attempt_s for attempt_s in self._asked.get(key, []) if now_s - attempt_s < period.seconds]
        self._asked[key] = times
        if len(times) >= most:
            wait_s = period.seconds - (now_s - times[-most])
            raise ApiError(
                TOO_MANY_REQUESTS,
                f"rate limit exceeded ({most} {period.words}); retry in {wait_s / 60:.0f} minutes",
                retry="after_ms",
                retry_after_ms=int(wait_s * 1000) + 1,
                zh=f"已达 {most} 次的上限，请在 {wait_s / 60:.0f} 分钟后重试",
            )
