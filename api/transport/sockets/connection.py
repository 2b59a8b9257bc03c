"""The WebSocket connection interface that the sessions of `api.ws` and `api.diff` use, independent of the underlying
server.

`api.transport.sockets.asgi` implements it on a Quart websocket, and `api.transport.sockets.direct` on the TCP stream
(the fast path).
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from math import inf
from typing import Final, Protocol

import trio
from websockets.frames import Opcode

from api.access.tls import ClientStream
from api.base.frame_encoding import Encoding
from api.transport.sockets.closing import SILENT, Close
from api.transport.sockets.outbox import OUTBOX_BYTES_MAX, BaseOutbox

RECEIVE_BYTES: Final = 16_384  # each read allocates this much, and from 128 KiB that costs a system call
BACKLOG_BYTES: Final = 4 * RECEIVE_BYTES  # read size while shedding orders; costs no more than a normal read
CLOSE_GRACE_S: Final = 1.0  # for the other side's half of the closing handshake
SLOW_GRACE_S: Final = 5.0  # for a slow client to read up to the close frame
# Our Python client abandons a node that is silent for four times this long while a reply is pending.
PONG_INTERVAL_S: Final = 0.1
CONGESTED_BYTES: Final = OUTBOX_BYTES_MAX // 4
FRAGMENTS_MAX: Final = 1_024  # per message, because empty fragments never reach the byte limit

Payload = bytes | bytearray | memoryview
Read = Callable[[ClientStream, int, Callable[[], Awaitable[None]]], Awaitable[bytes]]

CONT, BINARY = Opcode.CONT, Opcode.BINARY
DATA: Final = (Opcode.TEXT, BINARY)


class InlineHandler(Protocol):
    """Handles incoming WebSocket messages synchronously, which saves waking up the connection's own task."""

    def take(self, payloads: Sequence[Payload]) -> int:
        """Handle messages in order, stopping at the first that cannot be handled synchronously. Return the number
        handled.
        """
        ...

    @property
    def keeps_up(self) -> bool:
        """True if the handler can accept more input from the client now, so no backpressure is needed."""
        ...

    async def caught_up(self) -> None:
        """Wait until the handler can accept more input from the client."""
        ...


class BaseConnection[E: Encoding](ABC):
    """An open WebSocket. One task calls `receive`, and any task may send. Call `outbox.start` first."""

    def __init__(self, address: str, codec: E, outbox: BaseOutbox, turn: Callable[[], Awaitable[None]]) -> None:
        """Create a connection. `turn` waits until the event loop has time to read more input (`ReplicaPort.turn`)."""
        self.address = address  # the client's address
        self.codec = codec
        self.outbox = outbox
        self.inline_handler: InlineHandler | None = None  # set by the session; used only by the fast path
        self.before_send: Callable[[], None] | None = None  # sends the market data that a message must not overtake
        self._now = trio.lowlevel.current_clock().current_time  # `trio.current_time`, in one call instead of three
        self.heard_at = self._now()
        self.closing = False  # either side has begun to close
        self.refusing = False  # this side began the close, so messages already read are dropped too
        # Backpressure, set by the session:
        self.pressing = False  # the client kept sending while reading was paused
        self.next_read_bytes = RECEIVE_BYTES  # for the next read only
        self.next_turn = turn  # for the next read only
        self._turn = turn
        self._pinged_at, self._unanswered = -inf, 0
        self._waiting: trio.CancelScope | None = None  # cancelled on close to wake the reading task
        self._draining = False  # the reading task waits for the client to read

    @abstractmethod
    async def receive(self, read: Read | None = None) -> Sequence[Payload]:
        """Return the next batch of complete WebSocket messages, or an empty batch once the client or the server is
        closing the connection.

        `read` is a cheaper way to wait for bytes, which only the fast path can use.
        """

    @abstractmethod
    def ping(self) -> None: ...

    @abstractmethod
    def _pong(self) -> None:
        """Send an unsolicited pong, which the client does not answer (RFC 6455, 5.5.3)."""

    @abstractmethod
    def keep_alive(self) -> None:
        """Turn on TCP keepalive."""

    @abstractmethod
    def close(self, why: Close) -> None:
        """Start closing the WebSocket. `receive` then returns no more messages, and the session must call `finish`."""

    def close_soon(self, close: Callable[[], None]) -> None:
        """Stop reading and sending now. Call `close`, which may send a last message, when the event loop has time."""
        close()

    @abstractmethod
    async def finish(self) -> None:
        """Send the queued messages and the WebSocket close frame, within a grace period."""

    @property
    @abstractmethod
    def waits_for_client(self) -> bool:
        """True if the connection is waiting for client input.

        False while this node has paused reading, when a missing pong is not the client's fault.
        """

    @property
    @abstractmethod
    def between_messages(self) -> bool:
        """True if no WebSocket message from the client is only partly received."""

    @property
    def _grace_s(self) -> float:
        return SLOW_GRACE_S if self.outbox.queued_bytes else CLOSE_GRACE_S

    @property
    def gone(self) -> bool:
        """True if nothing more can be sent to the client, because the connection is closing or a write has failed."""
        return self.closing or self.outbox.closed

    @property
    def congested(self) -> bool:
        return self.outbox.queued_bytes > CONGESTED_BYTES

    def heartbeat(self, unanswered_max: int) -> None:
        """Ping the client, or close the connection if it has ignored that many pings in a row.

        Pings are counted rather than seconds, so that a stall in this node is not blamed on the client.
        """
        self._unanswered = self._unanswered + 1 if self.heard_at < self._pinged_at and self.waits_for_client else 0
        if self._unanswered == unanswered_max:
            self.close(SILENT)
        else:
            self._pinged_at = self._now()
            self.ping()

    def send_frame(self, frame: bytes) -> None:
        """Send one or more already encoded WebSocket frames (`Encoding.frame`)."""
        if self.before_send is not None:
            self.before_send()
        if not self.closing:
            self.outbox.write(frame)

    async def drained(self) -> None:
        """Wait until the send queue is empty or the WebSocket is closing. Only the task that reads the connection may
        call this.
        """
        if not self.closing:
            self._draining = True
            with trio.CancelScope() as self._waiting:
                await self.outbox.drained()
            self._draining = False
            self.heard_at = trio.current_time()  # a client that reads is alive

    async def hold(self, until: trio.Event) -> None:
        """Stop reading from the client until the given event is set or the WebSocket is closing. Only the task that
        reads the connection may call this.

        The client's pings go unanswered in the meantime, so unsolicited pongs show it that the node is alive.
        """
        if not self.closing:
            with trio.CancelScope() as self._waiting:
                while not until.is_set():
                    with trio.move_on_after(PONG_INTERVAL_S):
                        await until.wait()
                    if not until.is_set():
                        self._pong()
            self.heard_at = trio.current_time()
