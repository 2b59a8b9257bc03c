"""Token-bucket rate limits per user and per client address."""

from __future__ import annotations

import math
from collections import OrderedDict
from collections.abc import Callable

import trio

from api.access.limits.defaults import BUCKETS_MAX, BURST_S, CANCELS_PER_ORDER, UPDATE_ROWS_SHARE
from api.access.limits.loop_load import LoopLoad
from api.base.errors import TOO_MANY_REQUESTS, ApiError
from api.base.settings import ROWS_PER_REQUEST


class CachedResponse:
    """A response shared by all clients, rebuilt only when it is older than `life_s`."""

    def __init__(self, life_s: float, now_s: Callable[[], float]) -> None:
        self._life_s = life_s
        self._now_s = now_s
        self._until_s = -math.inf
        self._answer = b""

    def get(self, make: Callable[[], bytes]) -> bytes:
        if self._now_s() >= self._until_s:
            self._answer = make()
            self._until_s = self._now_s() + self._life_s
        return self._answer


class Bucket:
    """A token bucket that starts full and refills at `rate` tokens per second. A rate of 0 means no limit."""

    __slots__ = ("_at_s", "_now_s", "_tokens", "rate", "size")

    def __init__(self, rate: float, now_s: Callable[[], float]) -> None:
        self.rate = rate
        self.size = max(1.0, rate * BURST_S)
        self._tokens = self.size
        self._now_s = now_s
        self._at_s = now_s()

    def take(self, count: int = 1) -> float:
        """Take `count` tokens from the bucket and return 0.0. If it has too few, return the seconds to wait instead.

        A full bucket grants a count above its size and goes into debt, so a large batch is not rejected forever.
        """
        rate = self.rate
        if not rate:
            return 0.0
        now_s = self._now_s()
        tokens = self._tokens + (now_s - self._at_s) * rate
        if tokens > self.size:
            tokens = self.size
        self._at_s = now_s
        if tokens >= count or tokens == self.size:
            self._tokens = tokens - count
            return 0.0
        self._tokens = tokens
        return (min(count, self.size) - tokens) / rate

    def spend(self, count: int) -> None:
        """Deduct tokens that were already used, even if that makes the bucket's balance negative."""
        self._tokens -= count

    def owe(self, count: int) -> None:
        """Take `count` tokens now, even if that overdraws the bucket.

        `take(0)` then returns the seconds until the bucket is no longer overdrawn.
        """
        if self.rate:
            self.take(0)
            self.spend(count)

    @property
    def remaining(self) -> int:
        """The number of whole tokens left in the rate limit bucket when it was last used."""
        return max(0, int(self._tokens))

    @property
    def reset_s(self) -> int:
        """The seconds that the rate limit bucket needed to refill completely when it was last used."""
        return -int(-(self.size - self._tokens) // self.rate) if self.rate else 0

    def headers(self) -> dict[str, str]:
        """Return the RateLimit response headers, or none if there is no limit."""
        if not self.rate:
            return {}
        return {
            "RateLimit-Limit": str(int(self.size)),
            "RateLimit-Remaining": str(self.remaining),
            "RateLimit-Reset": str(self.reset_s),
        }


class Buckets:
    """A rate limit with one token bucket per user or address. `what` names it in errors, such as "orders per user"."""

    def __init__(self, what: str, rate: float, now_s: Callable[[], float]) -> None:
        self._what = what
        self._rate = rate
        self._now_s = now_s
        self._buckets: OrderedDict[str, Bucket] = OrderedDict()
        self.applies: Callable[[], bool] = lambda: True  # whether usage is to be charged now

    def __contains__(self, key: str) -> bool:
        return key in self._buckets

    def of(self, key: str) -> Bucket:
        bucket = self._buckets.get(key)
        if bucket is None:
            bucket = self._buckets[key] = self._full(key)
            if len(self._buckets) > BUCKETS_MAX:
                self._buckets.popitem(last=False)
        else:
            self._buckets.move_to_end(key)
        return bucket

    def _full(self, _key: str) -> Bucket:
        return Bucket(self._rate, self._now_s)

    def take(self, key: str, count: int = 1) -> Bucket:
        """Take `count` tokens from the bucket of a user or address, and return the bucket.

        If it has too few, take none and raise ApiError with status 429.
        """
        bucket = self.of(key)
        wait_s = bucket.take(count)
        if wait_s:
            raise _too_many(self._what, bucket, wait_s)
        return bucket

    async def cleared(self, key: str) -> None:
        """Wait until the token bucket of `key` is no longer overdrawn. If it is not, return without yielding."""
        while wait_s := self.of(key).take(0):  # noqa: ASYNC110 (only time repays the debt)
            await trio.sleep(wait_s)


class Rates:
    """The rate limits of an API server. They are local to the node, so a new leader starts with full buckets."""

    def __init__(
        self,
        *,
        requests: float,
        address_requests: float,
        socket_requests: float,
        orders: float,
        now_s: Callable[[], float],
        rows: float | None = None,
        rows_busy_percent: int = 0,
    ) -> None:
        """Create the rate limits. All rates are per second, and 0 means no limit.

        The limit on rows in large responses applies only while the event loop's load is above `rows_busy_percent`.
        """
        made = self._buckets
        self.requests = made("requests per user", requests, now_s)
        self.cancel_requests = made("requests per user", requests, now_s)  # for cancels, once `requests` is empty
        rows = ROWS_PER_REQUEST * requests if rows is None else rows
        self.rows = made("rows in large responses per user", rows, now_s)
        # Apart from `rows`, so that market data cannot cause the rejection of a request.
        self.update_rows = made("rows in FIX market data updates per user", rows * UPDATE_ROWS_SHARE, now_s)
        self.rows.applies = LoopLoad(rows_busy_percent).is_busy
        self.address_requests = made("requests per address", address_requests, now_s)
        self.dead_credentials = made("requests per address", address_requests, now_s)  # see `dead_credentials`
        self.socket_requests = made("socket requests per user", socket_requests, now_s)
        self.orders = made("orders per user", orders, now_s)
        self.cancels = made("cancels and modifications per user", CANCELS_PER_ORDER * orders, now_s)

    def _buckets(self, what: str, rate: float, now_s: Callable[[], float]) -> Buckets:
        return Buckets(what, rate, now_s)


def _too_many(what: str, bucket: Bucket, wait_s: float) -> ApiError:
    """Return the 429 error, which names the limit and the time to wait."""
    error = ApiError(
        TOO_MANY_REQUESTS,
        f"rate limit exceeded ({bucket.rate:g} {what} per second); retry in {wait_s:.3f} s",
        retry="after_ms",
        retry_after_ms=int(wait_s * 1000) + 1,
        details={"limit_per_second": bucket.rate},
    )
    error.headers.update(bucket.headers())
    return error
