"""Concurrency limits for REST requests in progress, uploads and forwarded requests."""

from __future__ import annotations

from collections.abc import Hashable, Iterator
from contextlib import contextmanager
from typing import Final

from api.access.limits.defaults import RETRY_MS
from api.base.errors import OVERLOADED, Unavailable

LIGHT_USER_SLOTS: Final = 4  # a user or address with fewer slots than this may use the spare ones


def spare(limit: int) -> int:
    """Return the number of extra request slots, beyond the concurrency `limit`, for clients with few open requests."""
    return limit // 4


def reserved(limit: int) -> int:
    """Return how many requests of administrators may run beyond the concurrency `limit`."""
    return max(1, limit // 16)


class ConcurrencyLimiter:
    """Limits the number of concurrent requests to `limit` slots, granted first come, first served.

    Slots are counted per holder: a user, or the IP address of an unauthenticated client.
    """

    def __init__(self, what: str, limit: int, holder_limit: int = 0, *, retry_ms: int = RETRY_MS) -> None:
        """Create a limiter. `holder_limit` is the maximum per user or address, or 0 for none.

        `what` describes the slots in error messages, for example "requests are in progress".
        """
        self.limit = limit
        self.count = 0
        self._what = what
        self._retry_ms = retry_ms
        self._holder_limit = holder_limit or 2 * limit  # 0 means no limit: twice the total is never reached
        self._of: dict[Hashable, int] = {}

    @contextmanager
    def enter(self, holder: Hashable, *, administrator: bool = False) -> Iterator[None]:
        """Hold one concurrent request slot during the `with` block. Raises as `acquire` does."""
        self.acquire(holder, administrator=administrator)
        try:
            yield
        finally:
            self.release(holder)

    @contextmanager
    def suspend(self, holder: Hashable) -> Iterator[None]:
        """Give a slot up during the `with` block, and then take it back, even beyond the limit."""
        self.release(holder)
        try:
            yield
        finally:
            self.count += 1
            self._of[holder] = self._of.get(holder, 0) + 1

    def acquire(self, holder: Hashable, *, administrator: bool = False) -> None:
        """Take a slot. Raises Unavailable if none is available to this user or IP address."""
        own = self._of.get(holder, 0)
        if self.count >= self.limit or own >= self._holder_limit:
            self._check(own, administrator)
        self.count += 1
        self._of[holder] = own + 1

    def release(self, holder: Hashable) -> None:
        self.count -= 1
        own = self._of.pop(holder)
        if own > 1:
            self._of[holder] = own - 1

    def _check(self, own: int, administrator: bool) -> None:
        whole = self.limit + spare(self.limit)
        if own >= self._holder_limit:
            allowed = f"the limit is {self._holder_limit} for one user or address"
        elif administrator:
            if self.count < whole + reserved(self.limit):
                return
            allowed = f"the limit is {whole + reserved(self.limit)} for administrators"
        elif own < LIGHT_USER_SLOTS and self.count < whole:
            return
        else:
            allowed = f"the limit is {self.limit}, or {whole} for clients with fewer than {LIGHT_USER_SLOTS} requests"
        text = f"{self.count} {self._what}, {own} of them yours; {allowed}"
        raise Unavailable(OVERLOADED, text, retry="after_ms", retry_after_ms=self._retry_ms)
