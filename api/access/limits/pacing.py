"""Spreads the work of thousands of connections that open or close together over many passes of the event loop.

trio runs every runnable task before it polls for I/O again, so a long pass delays Raft's heartbeats. The time slices of
`consensus.loop.scheduler` do not help here: opening or closing takes many task switches, and a slice ends at the first.
"""

from __future__ import annotations

import logging
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from typing import Any, Final

import trio

from qaexchange import poller

log = logging.getLogger(__name__)

PACED_MAX: Final = 16  # tasks that `pace` lets through in one pass
PACED_S: Final = 0.015  # it lets fewer through if they take longer than this
DIRECT_MAX: Final = 128  # sockets that `readable` leaves to trio, which is faster but wakes all of them in one pass


@dataclass(slots=True)
class _Loop:
    gate: trio.Semaphore = field(default_factory=lambda: trio.Semaphore(PACED_MAX))
    entrance: trio.Semaphore = field(default_factory=lambda: trio.Semaphore(PACED_MAX))
    open_until: float = -inf
    direct: int = 0
    deferred: deque[Callable[[], None]] = field(default_factory=deque)


_loop: Final[trio.lowlevel.RunVar[_Loop]] = trio.lowlevel.RunVar("api.access.limits.pacing")


def _current() -> _Loop:
    try:
        return _loop.get()
    except LookupError:
        _loop.set(_Loop())
        return _loop.get()


async def pace() -> None:
    """Wait until the calling task may do the next costly step of opening or closing its connection."""
    loop = _current()
    async with loop.gate:  # acquiring it yields, so it is held until the next pass
        while (until := loop.open_until) < trio.current_time():
            await trio.lowlevel.checkpoint()
            if loop.open_until == until:  # this task is the first in a new pass
                loop.open_until = trio.current_time() + PACED_S


async def pace_new() -> None:
    """Wait until the calling task may do the first costly step of opening its connection.

    Only a few such tasks queue with those that have begun. Otherwise all connections of a rush would take each step
    together, and none would be ready much before the last.
    """
    async with _current().entrance:
        await pace()


def has_backlog() -> bool:
    """Return True if accepted connections wait to begin."""
    return _current().entrance.statistics().tasks_waiting > PACED_MAX


def defer(close: Callable[[], None]) -> None:
    """Call a function that closes a connection, or wakes its task, in one of the next passes."""
    deferred = _current().deferred
    if not deferred:
        trio.lowlevel.spawn_system_task(_run_deferred, deferred)
    deferred.append(close)


async def _run_deferred(deferred: deque[Callable[[], None]]) -> None:
    while deferred:
        for _ in range(min(PACED_MAX, len(deferred))):
            try:
                deferred.popleft()()
            except Exception:
                log.exception("failed to close a connection")
        await trio.lowlevel.checkpoint()


async def readable(sock: Any) -> None:
    """Wait until a socket has input. No other task may close it meanwhile."""
    loop = _current()
    if loop.direct < DIRECT_MAX or not poller.AVAILABLE:
        loop.direct += 1
        try:
            await trio.lowlevel.wait_readable(sock)
        finally:
            loop.direct -= 1
        return
    registration = poller.register(sock.fileno())
    try:
        await registration.next_event()
    finally:
        registration.leave()
