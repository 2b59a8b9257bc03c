"""Cancels slow work when the client closes its connection.

Hypercorn does this by itself. `api.server.http_servers.fast_path` has only one task per connection, and that task is
busy with the request. It therefore records the socket with `serving_client`, and slow work runs under
`while_connected`.
"""

from __future__ import annotations

import select
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Final

import trio

from api.base.errors import SERVICE_UNAVAILABLE, Unavailable
from consensus.network.system import is_abandoned

POLL_S: Final = 0.1  # between looks at a connection, on systems without epoll

_client: Final[ContextVar[int | None]] = ContextVar("client", default=None)  # file descriptor of the connection


@contextmanager
def serving_client(descriptor: int) -> Iterator[None]:
    """Associate the current task with a client's socket for the duration of the block."""
    before = _client.set(descriptor)
    try:
        yield
    finally:
        _client.reset(before)


def departure_check() -> Callable[[], bool]:
    """Return a function that tells any task whether the current task's client has disconnected.

    Unlike `while_connected`, it takes no file and no task, so it suits thousands of long waits.
    """
    descriptor = _client.get()
    return lambda: descriptor is not None and is_abandoned(descriptor)


async def while_connected[T](work: Callable[[], Awaitable[T]]) -> T:
    """Run `work`, and cancel it if the client disconnects. The result of completed work is never dropped.

    Raises Unavailable if the work was cancelled. Only a client that half-closed its connection sees that error.
    """
    descriptor = _client.get()
    if descriptor is None:
        return await work()
    done: list[T] = []
    failure: Exception | None = None
    async with trio.open_nursery() as nursery:
        nursery.start_soon(_cancel_when_left, descriptor, nursery.cancel_scope)
        try:
            done.append(await work())
        except Exception as error:
            failure = error  # raised outside the nursery, which would wrap it in a group
        nursery.cancel_scope.shield = True  # an outer cancellation must not drop the result, such as a lock
        nursery.cancel_scope.cancel()
    if failure is not None:
        raise failure
    if not done:
        text = "the client closed the connection before the request was processed"
        raise Unavailable(SERVICE_UNAVAILABLE, text, is_routine=True)
    return done[0]


async def _cancel_when_left(descriptor: int, work: trio.CancelScope) -> None:
    """Cancel `work` when the client disconnects. A separate epoll object detects this without reading the socket."""
    if sys.platform == "linux":
        try:
            watch = select.epoll()
        except OSError:
            return  # out of file descriptors: let the work run to completion
        with watch:
            watch.register(descriptor, select.EPOLLRDHUP)
            await trio.lowlevel.wait_readable(watch.fileno())
    else:
        while not is_abandoned(descriptor):  # noqa: ASYNC110
            await trio.sleep(POLL_S)
    work.cancel()
