"""One edge-triggered epoll for all API connections of an event loop, in a node or in the Python client.

Waiting on a socket in trio costs a system call and a cancel scope each time, which is as much as reading an order. Here
each socket is registered once, and a single task waits for all of them. Where possible, that task also does the read
(`Registration.read`).

Because the epoll is edge-triggered, a reader that may have left data unread must call `more`. A socket that has ended
is never waited for.

Only Linux has epoll. Elsewhere, each task waits for its own socket in trio, and does its own reading.
"""

from __future__ import annotations

import select
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import trio

AVAILABLE: Final = sys.platform == "linux"
_EVENTS_MAX: Final = 128  # sockets handled in one pass of the event loop
_WATCHED: Final = select.EPOLLIN | select.EPOLLRDHUP | select.EPOLLET if sys.platform == "linux" else 0
_ENDED: Final = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR if sys.platform == "linux" else 0


class Registration:
    """One socket's registration with the shared epoll. One task may wait on it, and any task may wake that task."""

    __slots__ = ("_ended", "_fd", "_poller", "_ready", "_task", "read")

    def __init__(self, poller: _Poller, fd: int) -> None:
        self._poller = poller
        self._fd = fd
        self._task: trio.lowlevel.Task | None = None
        self._ready = True  # data that TLS has already buffered triggers no event
        self._ended = False
        # Called instead of waking the waiting task. Returns True if that task can keep waiting. Must not raise.
        self.read: Callable[[], bool] | None = None

    async def wait(self) -> None:
        """Wait until the socket may have data to read, or `wake` is called. Always yields to other tasks."""
        if self._ready or self._ended:
            self._ready = False
            await trio.lowlevel.checkpoint()
            return
        self._task = trio.lowlevel.current_task()
        await trio.lowlevel.wait_task_rescheduled(self._abort)

    async def next_event(self) -> None:
        """Wait until epoll reports the socket. It also reports input that arrived before the registration."""
        self._ready = False
        await self.wait()

    @property
    def waits(self) -> bool:
        return self._task is not None

    def more(self) -> None:
        """Record that the socket may still have unread data, so that the next `wait` does not block."""
        self._ready = True

    def wake(self) -> None:
        task, self._task = self._task, None
        if task is None:
            self._ready = True
        else:
            trio.lowlevel.reschedule(task)

    def notify(self, events: int) -> None:
        self._ended = self._ended or bool(events & _ENDED)
        if self._ended or self._task is None or self.read is None or not self.read():
            self.wake()

    def leave(self) -> None:
        """Remove the socket from epoll. Call this before closing it, because epoll misses the close if a forked child
        shares the descriptor.
        """
        self.read = None
        self._poller.leave(self._fd)

    def _abort(self, _raise_cancel: Any) -> trio.lowlevel.Abort:
        self._task = None
        return trio.lowlevel.Abort.SUCCEEDED


class _TrioRegistration(Registration):
    """A registration on a system without epoll. It never calls `read`."""

    __slots__ = ("_scope",)

    async def wait(self) -> None:
        if self._ready:
            self._ready = False
            await trio.lowlevel.checkpoint()
            return
        self._task = trio.lowlevel.current_task()
        try:
            with trio.CancelScope() as self._scope, suppress(trio.ClosedResourceError, OSError):  # the read will tell
                await trio.lowlevel.wait_readable(self._fd)
        finally:
            self._task = None

    def wake(self) -> None:
        task, self._task = self._task, None
        if task is None:
            self._ready = True
        else:
            self._scope.cancel()


class _Poller:
    def __init__(self) -> None:
        self._epoll: Any = select.epoll() if sys.platform == "linux" else None
        self._registrations: dict[int, Registration] = {}
        self.listeners: list[Callable[[bool], None]] = []

    def enter(self, fd: int) -> Registration:
        if not AVAILABLE:
            return _TrioRegistration(self, fd)
        place = self._registrations[fd] = Registration(self, fd)
        self._epoll.register(fd, _WATCHED)
        return place

    def leave(self, fd: int) -> None:
        if self._registrations.pop(fd, None) is not None:
            self._epoll.unregister(fd)

    async def run(self) -> None:
        try:
            while True:
                await trio.lowlevel.wait_readable(self._epoll.fileno())
                for listener in self.listeners:
                    listener(True)
                for fd, events in self._epoll.poll(0, _EVENTS_MAX):
                    place = self._registrations.get(fd)
                    if place is not None:
                        place.notify(events)
                for listener in self.listeners:
                    listener(False)
        finally:
            self._epoll.close()


_intake: Final[trio.lowlevel.RunVar[_Poller]] = trio.lowlevel.RunVar("qaexchange.poller")


def register(fd: int) -> Registration:
    """Register a non-blocking socket with the event loop's shared epoll. Call `leave` on the result before closing the
    socket.
    """
    return _current().enter(fd)


@contextmanager
def on_reading(listener: Callable[[bool], None]) -> Iterator[None]:
    """Call `listener(True)` before the sockets that are ready together are read, and `listener(False)` afterwards. No
    other task runs in between. The listener must not raise.
    """
    listeners = _current().listeners
    listeners.append(listener)
    try:
        yield
    finally:
        listeners.remove(listener)


def _current() -> _Poller:
    try:
        poller = _intake.get()
    except LookupError:
        poller = _Poller()
        _intake.set(poller)
        if AVAILABLE:
            trio.lowlevel.spawn_system_task(poller.run)  # a system task, because sockets close last during shutdown
    return poller
