"""What a front process knows of its node's replica: who leads, what time it is, whether there is a crowd.

In the process of the exchange these are numbers and moments of the event loop. Here they are what the node said last,
which is at most one turn of consensus old; whatever is let in on it is judged again where the exchange is (`near`).
"""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable

import trio

from api.front.words import Crowd, Refusal, Standing
from consensus.errors import Overloaded
from consensus.ports import ReplicaStatus, Role
from consensus.turns import REST_S

RoleListener = Callable[[Role, str | None, int], None]


def told(refusal: Overloaded | None) -> Refusal | None:
    """A refusal as a word."""
    if refusal is None:
        return None
    why = str(refusal).removesuffix(f"; retry in {refusal.retry_after_ms} ms")
    return Refusal(refusal.waiting, refusal.limit, refusal.retry_after_ms, why)


def heard(refusal: Refusal | None) -> Overloaded | None:
    if refusal is None:
        return None
    return Overloaded(refusal.waiting, refusal.limit, refusal.retry_after_ms, refusal.why)


class Replica:
    """In the place of `ReplicaPort`, as far as sockets and `api.leader` use it."""

    def __init__(self, status: ReplicaStatus, clear: Callable[[], Awaitable[None]]) -> None:
        """`clear`: waits while the node has not taken what it was sent."""
        self._status = status
        self._clear = clear
        self._listeners: list[RoleListener] = []
        self._refusal: Overloaded | None = None
        self._refusal_of_few: Overloaded | None = None
        self._room = 0
        self.refused = 0  # orders that the node has not been told of

    def take(self, standing: Standing) -> None:
        before, self._status = self._status, standing.status
        now = standing.status
        if (now.role, now.leader, now.term) != (before.role, before.leader, before.term):
            for listen in self._listeners:
                listen(now.role, now.leader, now.term)

    def take_crowd(self, crowd: Crowd) -> None:
        self._refusal, self._refusal_of_few = heard(crowd.refusal), heard(crowd.of_few)
        self._room = crowd.room

    def status(self) -> ReplicaStatus:
        return self._status

    def add_role_listener(self, listener: RoleListener) -> None:
        self._listeners.append(listener)

    def crowded(self, count: int = 1, *, relief: bool = False) -> Overloaded | None:
        refusal = self._refusal_of_few if relief else self._refusal
        if refusal is None or self._room > 0:
            self._room -= count
            return None
        self.refused += count
        return refusal

    async def turn(self) -> None:
        """Clients wait for a node that does."""
        await self._clear()

    def turn_at_once(self) -> bool:
        return False

    async def rest(self) -> None:
        await trio.sleep(REST_S)


class Clock:
    """The time of the node."""

    def __init__(self) -> None:
        self.ahead_ns = 0

    def wall_ns(self) -> int:
        return time.time_ns() + self.ahead_ns
