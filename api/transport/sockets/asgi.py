"""A `BaseConnection` on a Quart websocket: messages are received and sent through ASGI."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Sequence
from typing import TYPE_CHECKING, Final, Protocol

import trio

from api.base.frame_encoding import Encoding
from api.transport.sockets import closing
from api.transport.sockets.closing import Close
from api.transport.sockets.connection import BINARY, RECEIVE_BYTES, BaseConnection, Payload, Read
from api.transport.sockets.outbox import BaseOutbox, Data

if TYPE_CHECKING:
    from quart import Websocket

EXTENSION: Final = "qaexchange.websocket.control"  # in the ASGI scope: {"control": Control}
FRAME_HEADER_BYTES: Final = 6  # counted for each received message, so that empty ones are limited too


class Control(Protocol):
    """Our ASGI extension for WebSocket pings, pongs and TCP keepalive, which the ASGI standard does not expose.

    Without it, clients are not pinged, and silent ones are not disconnected.
    """

    on_input: Callable[[], None]  # called when bytes arrive, control frames included

    def ping(self) -> None: ...

    def pong(self) -> None: ...

    def keep_alive(self) -> None: ...


def split_frames(frames: Data) -> Iterator[tuple[bytes, int]]:
    """Split concatenated WebSocket frames (RFC 6455, 5.2), as built by `Encoding.frame`. Yield each frame's payload and
    total size.

    >>> list(split_frames(b"\\x81\\x02{}\\x81\\x011"))
    [(b'{}', 4), (b'1', 3)]
    """
    position = 0
    while position < len(frames):
        length, start = frames[position + 1], position + 2
        if extended := {126: 2, 127: 8}.get(length):
            length, start = int.from_bytes(frames[start : start + extended], "big"), start + extended
        yield bytes(frames[start : start + length]), start + length - position
        position = start + length


class MessageOutbox(BaseOutbox):
    """A send queue for ASGI. It unwraps pre-encoded WebSocket frames and passes their payloads to `send`."""

    def __init__(
        self, send: Callable[[bytes], Awaitable[None]], *, limit: int, on_overflow: Callable[[], None]
    ) -> None:
        super().__init__(limit=limit, on_overflow=on_overflow)
        self._send = send
        self._blocked = False  # `run` waits in `send`; otherwise a long queue is not the client's fault

    def write(self, data: Data) -> None:
        if self.closed or self.overflowed:
            return
        self._queue.append(data)
        self.queued_bytes += len(data)
        self._wake.set()
        if self._blocked and self.queued_bytes > self._limit:
            self.overflowed = True
            self._on_overflow()

    async def run(self) -> None:
        while not self.closed:
            self._blocked = True
            while self._queue and not self.overflowed:
                await self._send_first()
            self._blocked = False
            self._queue.clear()
            self.queued_bytes = 0
            self._notice_drained()
            if not self.closed:
                self._wake = trio.Event()
                await self._wake.wait()

    async def _send_first(self) -> None:
        for payload, size in split_frames(self._queue[0]):
            await self._send(payload)
            if self.closed or self.overflowed:
                return
            self.queued_bytes -= size
        self._queue.popleft()


class AsgiConnection[E: Encoding](BaseConnection[E]):
    """A connection on an accepted Quart websocket. Run `read_ahead` in a task for as long as the session lasts."""

    def __init__(
        self,
        websocket: Websocket,
        address: str,
        codec: E,
        *,
        turn: Callable[[], Awaitable[None]],
        outbox_bytes_max: int,
    ) -> None:
        outbox = MessageOutbox(
            self._send, limit=outbox_bytes_max, on_overflow=lambda: self.close(closing.SLOW_CONSUMER)
        )
        super().__init__(address, codec, outbox, turn)
        self._websocket = websocket
        self._control: Control | None = (websocket.scope.get("extensions") or {}).get(EXTENSION, {}).get("control")
        self._inbox: list[Payload] = []
        self._inbox_bytes = 0
        self._input = trio.Event()  # something has arrived since the last batch
        self._room = trio.Event()  # a batch was taken
        self._idle = False  # `receive` waits for input
        self._ended = False  # no message follows those in the inbox
        self._fault: Close | None = None  # the client error that ended the input
        self._why: Close | None = None  # why this side closes
        if self._control is not None:
            self._control.on_input = self._notice_input

    def _notice_input(self) -> None:
        self._input.set()

    async def read_ahead(self) -> None:
        """Read incoming WebSocket messages into a buffer. Stop reading while the buffer is full, which applies
        backpressure to the client.
        """
        try:
            while True:
                while self._inbox_bytes >= self.next_read_bytes:
                    self._room = trio.Event()
                    await self._room.wait()
                message = await self._websocket.receive()
                if isinstance(message, str) == (self.codec.opcode is BINARY):
                    self._fault = closing.UNSUPPORTED
                    break
                payload = message.encode() if isinstance(message, str) else message
                self._inbox.append(payload)
                self._inbox_bytes += FRAME_HEADER_BYTES + len(payload)
                self._input.set()
        except trio.EndOfChannel:
            self.outbox.close()  # the client has disconnected
        self._ended = True
        self._input.set()

    async def receive(self, read: Read | None = None) -> Sequence[Payload]:
        while not self.closing:
            if not (self.pressing or self._ended):
                self._idle = True
                await self._input.wait()
                self._idle = False
            turn, self.next_turn = self.next_turn, self._turn
            await turn()
            if self.closing:
                break
            if self._input.is_set():
                self.heard_at = trio.current_time()
                self._input = trio.Event()
            batch, self._inbox, self._inbox_bytes = self._inbox, [], 0
            self.next_read_bytes = RECEIVE_BYTES
            self._room.set()
            if batch:
                return batch
            self.pressing = False
            if self._fault is not None:
                self.close(self._fault)
            elif self._ended:
                self.closing = True
        return []

    async def _send(self, payload: bytes) -> None:
        await self._websocket.send(payload if self.codec.opcode is BINARY else payload.decode())

    @property
    def waits_for_client(self) -> bool:
        return self._control is not None and (self._draining or (self._idle and not self._input.is_set()))

    @property
    def between_messages(self) -> bool:
        return True

    def ping(self) -> None:
        if self._control is not None:
            self._control.ping()

    def _pong(self) -> None:
        if self._control is not None:
            self._control.pong()

    def keep_alive(self) -> None:
        if self._control is not None:
            self._control.keep_alive()

    def close(self, why: Close) -> None:
        self._why = self._why or why
        self.closing = self.refusing = True
        self._input.set()
        if self._waiting is not None:
            self._waiting.cancel()

    async def finish(self) -> None:
        if self._why is not None:
            with trio.move_on_after(self._grace_s):
                await self.outbox.drained()
            await self._websocket.close(self._why.code, self._why.reason)
