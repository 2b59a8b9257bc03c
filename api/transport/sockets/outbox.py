"""The send queue of a socket. Data is written at once if the kernel accepts it, and queued otherwise.

`write` never blocks a publisher. The queue is limited, and a client that does not read is disconnected.

Under the `CORK`, small writes are held and then sent together. Large writes beyond `LARGE_BYTES_MAX` are postponed, and
their sockets take turns: copying megabytes to each of a user's 200 sockets would keep a leader from its heartbeats.
This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections import deque
from collections.abc import Callable
from typing import Final

import trio
from mypy_extensions import mypyc_attr

from api.access.tls import ClientStream
from api.transport.sockets.cork import CORK
from consensus.network.system import is_acknowledged, write_socket
from qaexchange.tls_stream import TlsStream

OUTBOX_BYTES_MAX: Final = 1_048_576
WRITE_MAX: Final = 262_144  # bytes joined into one system call
HELD_BYTES_MAX: Final = 16_384  # per socket; with more, a system call is cheap in comparison
LARGE_BYTES_MAX: Final = 8_388_608  # of all writes of at least `WRITE_MAX` bytes under one `CORK`

_AWAKE: Final = trio.Event()  # stands in until `run` first waits
_AWAKE.set()
_TURN: Final[trio.lowlevel.RunVar[trio.Lock]] = trio.lowlevel.RunVar("api.transport.sockets.outbox.turn")

Data = bytes | memoryview  # remainders are views, because hundreds of sockets may share the same megabytes


def _nothing() -> None:
    pass


def _turn() -> trio.Lock:
    """Return the lock that lets only one socket send its postponed data in each pass of the event loop."""
    try:
        return _TURN.get()
    except LookupError:
        lock = trio.Lock()
        _TURN.set(lock)
        return lock


@mypyc_attr(allow_interpreted_subclasses=True)
class BaseOutbox(ABC):
    """A WebSocket's size-limited send queue. Call `start`, or keep `run` running. When the queue overflows,
    `on_overflow` is called once.
    """

    def __init__(self, *, limit: int, on_overflow: Callable[[], None]) -> None:
        self._limit = limit
        self._on_overflow = on_overflow
        self._queue: deque[Data] = deque()
        self._wake = _AWAKE
        self._drained: trio.Event | None = None
        self.queued_bytes = 0
        self.closed = False  # the socket must no longer be used
        self.overflowed = False

    @abstractmethod
    def write(self, data: Data) -> None: ...

    @abstractmethod
    async def run(self) -> None: ...

    def start(self, nursery: trio.Nursery) -> None:
        """Send queued data in a task of `nursery`."""
        nursery.start_soon(self.run)

    def close(self) -> None:
        """Stop all writes. Call this before closing the socket."""
        self.closed = True
        self._on_overflow = _nothing  # it refers to the connection, which refers to this queue
        self._queue.clear()
        self.queued_bytes = 0
        self._wake.set()
        self._notice_drained()

    async def drained(self) -> None:
        """Wait until the send queue is empty. Always yields to other tasks, even if the kernel accepted every write at
        once.
        """
        await trio.lowlevel.checkpoint()
        while self._queue:
            if self._drained is None:
                self._drained = trio.Event()
            await self._drained.wait()

    def _notice_drained(self) -> None:
        if self._drained is not None:
            self._drained.set()
            self._drained = None


class Outbox(BaseOutbox):
    """A socket's send queue that writes directly to the socket."""

    def __init__(self, stream: ClientStream, *, limit: int, on_overflow: Callable[[], None]) -> None:
        super().__init__(limit=limit, on_overflow=on_overflow)
        self._socket = stream.socket
        self._fd = stream.socket.fileno()
        self._tls = stream if isinstance(stream, TlsStream) else None
        self._begun = False  # the first queued item is partly sent, or already encrypted
        self._held = b""  # data held back to be sent in one write; it goes before any later data
        self._nursery: trio.Nursery | None = None
        self._is_draining = False
        self._is_postponed = False  # the kernel has not been offered the queue yet, so the limit does not apply
        self._excused_bytes = 0  # queued behind a postponed write; they raise the limit until the queue is empty

    def start(self, nursery: trio.Nursery) -> None:
        """Send queued data in a task of `nursery` that exists only while there is some. Most sockets never need it."""
        self._nursery = nursery
        if self._queue:
            self._wake_writer()

    def _wake_writer(self) -> None:
        self._wake.set()
        if self._nursery is not None and not self._is_draining:
            self._is_draining = True
            try:
                self._nursery.start_soon(self._drain)
            except RuntimeError:
                pass  # the nursery has just ended, and its owner is about to close this queue

    def write(self, data: Data) -> None:
        """Send `data` to the socket, or queue it behind earlier data. Does nothing once the send queue is closed or has
        overflowed.
        """
        holders = CORK.holders
        if holders is not None and not self._queue and len(self._held) + len(data) <= HELD_BYTES_MAX:
            if not self._held:
                holders.append(self)
            self._held += data
            return
        if self._held:
            self.release()
        if holders is not None and not self._queue and len(data) >= WRITE_MAX:
            self._is_postponed = CORK.large_bytes >= LARGE_BYTES_MAX
            CORK.large_bytes += len(data)
        self._write(data)

    def release(self) -> None:
        """Send the small writes that were held back so that they could be sent together."""
        held, self._held = self._held, b""
        if held:
            self._write(held)

    def is_acknowledged(self) -> bool:
        """Return True if the peer's TCP has acknowledged all output, and has not reset the connection. Needs Linux."""
        if self.closed or self._queue or self._held:
            return False
        return is_acknowledged(self._socket)

    def close(self) -> None:
        self.release()
        super().close()

    def _write(self, data: Data) -> None:
        if self.closed or self.overflowed:
            return
        if not self._queue:
            if not self._is_postponed:
                sent = self._send(data)
                if sent == len(data) or self.closed:
                    return
                data = memoryview(data)[sent:]
                self._begun = sent > 0 or self._tls is not None
            self._wake_writer()
        elif self._is_postponed:
            self._excused_bytes += len(data)
        self._queue.append(data)
        self.queued_bytes += len(data)
        self._check_limit()

    def _check_limit(self) -> None:
        if self._is_postponed:
            is_over = self._excused_bytes > LARGE_BYTES_MAX
        else:
            is_over = self.queued_bytes > self._limit + self._excused_bytes
        if is_over and not self.overflowed:
            self.overflowed = True
            self._on_overflow()

    def give_up(self, last: bytes) -> None:
        """Drop the queued data, except the rest of a partly sent frame, and send `last` as the final frame."""
        self.overflowed = True
        rest = self._queue.popleft() if self._begun and self._queue else b""
        self._queue.clear()
        self._queue += (rest, last)
        self.queued_bytes = len(rest) + len(last)
        self._wake_writer()

    async def run(self) -> None:
        """Write queued data whenever the socket is writable. Returns after `close`."""
        while not self.closed:
            if self._queue:
                await self._drain()
            else:
                self._wake = trio.Event()
                await self._wake.wait()

    async def _drain(self) -> None:
        if self._is_postponed:
            async with _turn():
                self._is_postponed = False
                self._write_queued()
                self._check_limit()
        while self._queue:
            try:
                await trio.lowlevel.wait_writable(self._socket)
            except trio.ClosedResourceError:
                if self._socket.fileno() == -1:
                    self.close()
                continue  # `Connection.close` meant to wake the reading task
            self._write_queued()
        self._is_draining = False

    def _write_queued(self) -> None:
        queue = self._queue
        while queue and not self.closed:
            chunk = queue.popleft()
            if queue and len(chunk) < WRITE_MAX:
                parts, size = [chunk], len(chunk)
                while queue and size < WRITE_MAX:
                    parts.append(queue.popleft())
                    size += len(parts[-1])
                chunk = b"".join(parts)
            sent = self._send(chunk)
            if self.closed:
                return
            self.queued_bytes -= sent
            if sent < len(chunk):
                self._begun = self._begun or sent > 0 or self._tls is not None
                queue.appendleft(memoryview(chunk)[sent:])
                return
            self._begun = False
        self._excused_bytes = 0
        self._notice_drained()

    def _send(self, data: Data) -> int:
        """Write to the socket without blocking, and return the number of bytes written.

        If the connection is broken, close the send queue. The task that reads the socket detects the failure itself.
        """
        try:
            return write_socket(self._fd, data) if self._tls is None else self._tls.send_now(data)
        except BlockingIOError:
            return 0
        except OSError:
            self.close()
            return 0
