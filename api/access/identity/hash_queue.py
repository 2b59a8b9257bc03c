"""A fair queue for bcrypt jobs, with three priority classes.

When the queue is full, it drops a job of the user or IP address that has the most jobs waiting. Administrator priority
requires a token, not just the user name. Otherwise response times would reveal which users are administrators.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from enum import IntEnum
from itertools import count
from typing import Final, NamedTuple

import trio

from api.access.identity.client_address import address_key
from node.exchange.identity.users import User
from node.exchange.types import Role

CONSECUTIVE_MAX: Final = 3  # jobs of one class in a row before a waiting lower class gets one
# Queue slots per user. When the queue is full, users above this quota are evicted first, so that many users behind one
# address still fit.
USER_QUOTA: Final = 16


class Priority(IntEnum):
    ADMINISTRATORS = 0
    KNOWN = 1  # has a token or reset code, or comes from an address where this user has logged in before
    UNAUTHENTICATED = 2


class Requester(NamedTuple):
    """A client that is waiting for its password to be hashed, identified by priority class, user and IP address.

    Each priority class has its own queue quota, so an attacker's many guesses at a user's password cannot lock out the
    real user.
    """

    priority: Priority
    who: str  # a user id, or the digest of an unknown name
    place: str  # from `client_address.address_key`


def authenticated_requester(user: User, origin: str) -> Requester:
    """Return the priority class, user id and address under which an authenticated user waits for password hashing.

    The user must have presented a valid token or password reset code.
    """
    return Requester(
        Priority.ADMINISTRATORS if user.roles & Role.ADMIN else Priority.KNOWN, user.user_id, address_key(origin)
    )


def choose_eviction(waiting: Sequence[Requester]) -> int:
    """Choose which job to drop when the password hashing queue is full. Return its index in `waiting`, which is in
    arrival order.

    A user above the quota is chosen first. Otherwise, among non-administrators, choose the IP address with the most
    jobs, then its user with the most. Ties go to the lowest priority, then the newest job.
    """
    users = Counter((one.priority, one.who) for one in waiting)
    places = Counter((one.priority, one.place) for one in waiting)

    def weight(position: int) -> tuple[int, ...]:
        priority, who, place = waiting[position]
        own = users[priority, who]
        return (
            max(own, USER_QUOTA),
            priority != Priority.ADMINISTRATORS,
            places[priority, place],
            own,
            priority,
            position,
        )

    return max(range(len(waiting)), key=weight)


class _RoundRobin:
    """The waiting password-hashing jobs of one priority class, served round-robin by address and by user. New ones go
    last.
    """

    def __init__(self) -> None:
        self.waiting: dict[trio.Event, Requester] = {}
        self.in_a_row = 0
        self._ticks = count()
        self._since: dict[str, int] = {}  # by user and by address: the tick when it arrived or was last served

    def join(self, requester: Requester) -> trio.Event:
        tick, granted = next(self._ticks), trio.Event()
        for key in _keys(requester):
            self._since.setdefault(key, tick)
        self.waiting[granted] = requester
        return granted

    def leave(self, granted: trio.Event) -> None:
        del self.waiting[granted]
        self._since = {key: self._since[key] for one in self.waiting.values() for key in _keys(one)}

    def call(self) -> None:
        """Start the next password hashing job: the one whose user and IP address have both waited longest for their
        turn.
        """
        since, waiting = self._since, self.waiting
        granted = min(waiting, key=lambda one: sorted((since[key] for key in _keys(waiting[one])), reverse=True))
        since.update(dict.fromkeys(_keys(waiting[granted]), next(self._ticks)))
        self.leave(granted)
        granted.set()


def _keys(requester: Requester) -> tuple[str, str]:
    return requester.who, requester.place


class HashQueue:
    """The queue for password hashing. It runs `threads` jobs at a time, by priority class and then round-robin."""

    def __init__(self, threads: int = 1) -> None:
        self._free = threads
        self._rounds = [_RoundRobin() for _ in Priority]

    @asynccontextmanager
    async def turn(self, requester: Requester) -> AsyncIterator[None]:
        own = self._rounds[requester.priority]
        granted = own.join(requester)
        if self._free:
            self._free -= 1
            self._hand_over()
        try:
            await granted.wait()
            yield
        finally:
            if granted.is_set():
                self._hand_over()
            else:
                own.leave(granted)

    def _hand_over(self) -> None:
        """Give a thread to the next job, or free it."""
        for number, one in enumerate(self._rounds):
            others_wait = any(later.waiting for later in self._rounds[number + 1 :])
            if one.waiting and not (others_wait and one.in_a_row >= CONSECUTIVE_MAX):
                one.in_a_row += 1
                one.call()
                return
            one.in_a_row = 0
        self._free += 1
