"""Limits on open connections, and the choice of which one to evict when the node is full."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial
from typing import Final

import trio

from api.access.limits.defaults import HOLDERS_AT_LEAST

_NODE_FULL: Final = "a connection that was refused at `[api] connections_max` or the open-file limit"
_ADDRESS_FULL: Final = "a connection that was refused at `[api] address_connections_max`"
_on_known: Final[ContextVar[Callable[[str], None] | None]] = ContextVar("on_known", default=None)


def mark_known(user_id: str = "") -> None:
    """Record that the current connection's client has authenticated or received a successful response. A full node
    closes other connections first.
    """
    known = _on_known.get()
    if known is not None:
        known(user_id)


def on_known(known: Callable[[str], None]) -> None:
    """Set the callback that runs when this task's client authenticates or gets a successful response (`mark_known`).

    Tasks that this task starts inherit the callback.
    """
    _on_known.set(known)


class Connections:
    """Counts open connections in total, per address and per user.

    A full node first closes connections whose clients have neither authenticated nor had a successful response. Next it
    closes those of the user or address with the most connections, if that is above a fair share.
    """

    def __init__(self, limit: int, address_limit: int, on_refusal: Callable[[str], None] = lambda _: None) -> None:
        """Allow `limit` connections in total and `address_limit` per IP address (0 for no per-address limit).

        `on_refusal` gets a description of each refused connection, without its address.
        """
        self._on_refusal = on_refusal
        self.limit = limit
        self.address_limit = address_limit or 2 * limit  # 0 means no limit: twice the total is never reached
        self._share = max(1, limit // HOLDERS_AT_LEAST)  # connections guaranteed to each user or address
        self.count = 0
        self._of: Counter[str] = Counter()
        self._unknown: dict[trio.CancelScope, None] = {}  # oldest first
        self._holders: dict[trio.CancelScope, str] = {}  # known connections: their user, or else their address
        self._held: dict[str, dict[trio.CancelScope, None]] = {}  # known connections by holder, oldest first
        self._none = trio.Event()

    async def none(self) -> None:
        """Wait until no connection is open."""
        while self.count:
            await self._none.wait()

    @contextmanager
    def enter(self, address: str) -> Iterator[str | None]:
        """Count a new connection against the connection limits for the duration of the `with` block.

        Yield None if it is accepted, or else the reason for rejecting it. An empty reason means that the node is so
        overloaded that it should close the connection without a response.

        A node at its limit may evict an accepted connection by cancelling the block. Once the client has authenticated
        or had a successful response (`mark_known`), that happens only if its user or address holds many connections.
        """
        self.count += 1
        self._of[address] += 1
        try:
            if self.count > 2 * self.limit:
                self._on_refusal(_NODE_FULL)
                yield ""
            elif self._of[address] > self.address_limit:
                self._on_refusal(_ADDRESS_FULL)
                yield f"this address has reached the limit of {self.address_limit} connections"
            elif self.count > self.limit and not self._make_room():
                self._on_refusal(_NODE_FULL)
                yield f"this node has reached the limit of {self.limit} connections"
            else:
                with trio.CancelScope() as scope:
                    self._unknown[scope] = None
                    on_known(partial(self._identify, scope, address))
                    try:
                        yield None
                    finally:
                        self._forget(scope)
        finally:
            self.count -= 1
            self._of[address] -= 1
            if not self._of[address]:
                del self._of[address]
            if self.count == 0:
                self._none.set()
                self._none = trio.Event()

    def of_user(self, user_id: str) -> int:
        return len(self._held.get(user_id, ()))

    def _identify(self, scope: trio.CancelScope, address: str, user_id: str) -> None:
        before = self._holders.get(scope)
        holder = user_id or before or address
        if holder != before and not scope.cancel_called:
            self._forget(scope)
            self._holders[scope] = holder
            held = self._held.setdefault(holder, {})
            held[scope] = None
            if len(self._unknown) + len(self._holders) > self.limit:
                # A holder above its share evicts its own connections, or two such users would evict each other forever.
                candidates = held if len(held) > self._share else self._most()
                self._end(next((one for one in reversed(candidates) if one is not scope), scope))

    def _forget(self, scope: trio.CancelScope) -> None:
        self._unknown.pop(scope, None)
        holder = self._holders.pop(scope, None)
        if holder is not None:
            del self._held[holder][scope]
            if not self._held[holder]:
                del self._held[holder]

    def _make_room(self) -> bool:
        """Try to make room for a new connection on a node that is at its connection limit. Return True on success.

        Close a connection whose client has neither authenticated nor had a successful response. If there is none,
        succeed only if some user or address holds more than its fair share; one of its connections is closed later.
        """
        if self._unknown:
            self._end(next(iter(self._unknown)))
            return True
        return len(self._most()) > self._share

    def _most(self) -> dict[trio.CancelScope, None]:
        return max(self._held.values(), key=len, default={})

    def _end(self, scope: trio.CancelScope) -> None:
        self._forget(scope)
        scope.cancel()
