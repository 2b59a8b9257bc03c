"""Hypercorn's WebSocket stream, changed to enforce the same limits as our own WebSocket server.

* A message is limited in bytes (Hypercorn counts characters) and in fragments.
* A protocol error is answered with its close code, and ends the connection.
* Frames are written through an `Outbox`, so a send that waits for a slow client can be cancelled.
* The application can send pings and notice pongs (`api.transport.sockets.asgi.Control`).
"""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any

import trio
from hypercorn.protocol.events import Data, Event, Request, StreamClosed
from hypercorn.protocol.h11 import STREAM_ID, H11Protocol
from hypercorn.protocol.ws_stream import WSStream
from wsproto import events
from wsproto.frame_protocol import CloseReason
from wsproto.utilities import LocalProtocolError

from api.access.tls import ClientStream, keep_alive
from api.transport.sockets import closing
from api.transport.sockets.asgi import EXTENSION
from api.transport.sockets.connection import CLOSE_GRACE_S, FRAGMENTS_MAX
from api.transport.sockets.outbox import Outbox


class WebSocketStream(WSStream):
    """Hypercorn's handler for one WebSocket connection over HTTP/1.1, extended with size limits and pings."""

    def __init__(self, http: H11Protocol, client: ClientStream) -> None:
        super().__init__(
            http.app,
            http.config,
            http.context,
            http.task_group,
            http.ssl,
            http.client,
            http.server,
            http.stream_send,
            STREAM_ID,
        )
        self.on_input: Callable[[], None] = lambda: None
        self._socket = client.socket
        # It holds one message at most: senders wait until it is empty. The session's own queue has the limit.
        self._outbox = Outbox(client, limit=sys.maxsize, on_overflow=lambda: None)
        self._writing = trio.CancelScope()
        self._delivering = trio.CancelScope()
        self._answered = trio.Event()  # the handshake was accepted, or the application has ended
        self._app_ended = False
        self._message_bytes = self._fragments = 0  # totals of the message being received

    def ping(self) -> None:
        self._write(events.Ping())

    def pong(self) -> None:
        self._write(events.Pong())

    def keep_alive(self) -> None:
        keep_alive(self._socket)

    async def handle(self, event: Event) -> None:
        if isinstance(event, Data):
            await self._answered.wait()
            if self._app_ended or self.closed:
                return
            self.on_input()
        elif isinstance(event, StreamClosed):
            self._outbox.close()
            self._writing.cancel()
            await self._disconnect()
            return
        await super().handle(event)
        if isinstance(event, Request) and self.app_put is not None:
            self.app_put = partial(self._deliver, self.app_put)

    async def _disconnect(self) -> None:
        """Tell the application that the connection has ended. Hypercorn does so only in some of its states."""
        was_closed, self.closed = self.closed, True
        if self.app_put is not None and not was_closed:
            await self.app_put({"type": "websocket.disconnect", "code": CloseReason.ABNORMAL_CLOSURE, "reason": None})

    @property
    def scope(self) -> Any:  # type: ignore[override]
        return self._scope

    @scope.setter
    def scope(self, scope: Any) -> None:
        """Store the ASGI scope, adding our extension for pings and pongs.

        This is done in a setter because Hypercorn builds the scope and starts the application in one step.
        """
        scope["extensions"][EXTENSION] = {"control": self}
        self._scope = scope

    async def _deliver(self, put: Callable[[Any], Awaitable[None]], message: Any) -> None:
        """Pass a received message to the ASGI application, unless the application has ended.

        In that case Hypercorn would wait forever for space in the application's queue.
        """
        if not self._app_ended:
            with trio.CancelScope() as self._delivering:
                await put(message)

    async def app_send(self, message: Any) -> None:
        if message is None or message["type"] == "websocket.close":  # the application reads nothing after either
            self._app_ended = True
            self._delivering.cancel()
            self._answered.set()
        if message is None or not self.closed:  # Hypercorn would raise, but the application may have messages to read
            await super().app_send(message)

    async def _accept(self, message: Any) -> None:
        await super()._accept(message)
        self.task_group.spawn(self._run_outbox)
        self._answered.set()

    async def _run_outbox(self) -> None:
        with self._writing:
            await self._outbox.run()

    async def _handle_events(self) -> None:
        assert self.connection is not None  # data is handled only after the handshake
        for event in self.connection.events():
            if self.closed or self._app_ended:
                return
            if isinstance(event, events.Message):
                if self._is_too_big(event):
                    await self._end(closing.TOO_BIG.code)
                    return
                self.buffer.extend(event)
                if event.message_finished and self.app_put is not None:
                    message = self.buffer.to_message()
                    self.buffer.clear()
                    self._message_bytes = self._fragments = 0
                    await self.app_put(message)
            elif isinstance(event, events.Ping):
                await self._send_wsproto_event(event.response())
            elif isinstance(event, events.CloseConnection):  # the client's close frame, or a protocol error
                await self._end(event.code)
                return

    def _is_too_big(self, part: events.Message[Any]) -> bool:
        self._message_bytes += len(part.data.encode() if isinstance(part.data, str) else part.data)
        self._fragments += part.frame_finished and not part.message_finished
        return self._message_bytes > self.buffer.max_length or self._fragments > FRAGMENTS_MAX

    async def _end(self, code: int) -> None:
        await self._send_wsproto_event(events.CloseConnection(code))
        if not self.closed:
            await self.send(StreamClosed(stream_id=self.stream_id))

    async def _send_wsproto_event(self, event: events.Event) -> None:
        stalled = self._outbox.queued_bytes > 0
        self._write(event)
        if not self._outbox.queued_bytes:
            return
        if not isinstance(event, events.CloseConnection):
            await self._outbox.drained()
        elif not stalled:  # a stalled client has already had its grace period
            with trio.move_on_after(CLOSE_GRACE_S):
                await self._outbox.drained()

    def _write(self, event: events.Event) -> None:
        assert self.connection is not None
        with suppress(LocalProtocolError):  # a close frame was already sent
            self._outbox.write(self.connection.send(event))
