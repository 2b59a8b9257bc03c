"""The fast path for WebSockets: the sans-IO protocol of `websockets`, directly on a trio stream.

All frames from one read are delivered together, and output is written at once through the `Outbox`. No extension is
offered, because compression would cost 150 KiB per connection.
"""

from __future__ import annotations

import logging
import ssl
from collections.abc import Awaitable, Callable, Container, Mapping, Sequence
from http import HTTPStatus
from itertools import chain
from typing import Any, Final

import trio
from websockets.exceptions import SecurityError
from websockets.frames import Frame, Opcode
from websockets.http11 import Request, Response
from websockets.protocol import OPEN
from websockets.server import ServerProtocol

from api.access.limits.pacing import defer, pace
from api.access.tls import ClientStream, keep_alive, receive_at_once
from api.base.errors import BAD_REQUEST, ApiError, NotServed
from api.base.frame_encoding import Encoding
from api.base.schemas.encoding import encode
from api.transport.sockets import closing
from api.transport.sockets.closing import Close
from api.transport.sockets.connection import (
    BINARY,
    CONT,
    DATA,
    FRAGMENTS_MAX,
    RECEIVE_BYTES,
    BaseConnection,
    Payload,
    Read,
)
from api.transport.sockets.outbox import OUTBOX_BYTES_MAX, Outbox
from consensus.network.handshake import WOULD_BLOCK
from consensus.network.system import read_socket
from qaexchange import poller
from qaexchange.frame_reader import FrameReader
from qaexchange.tls_stream import TlsStream

_PING: Final = b"\x89\x00"
_PONG_HEAD: Final = b"\x8a\x80"  # of a client's answer, which ends with a mask
_PONG_BYTES: Final = 6

_logger = logging.getLogger("qaexchange.api.ws.protocol")
_logger.setLevel(logging.WARNING)  # the library logs every open and close at INFO


class DirectConnection[E: Encoding](BaseConnection[E]):
    """A WebSocket connection directly on a trio stream, without ASGI. Call `read_request` and `accept` first, and
    `forget` last.
    """

    outbox: Outbox

    def __init__(
        self,
        stream: ClientStream,
        address: str,
        *,
        frame_bytes_max: int,
        encodings: Mapping[str | None, E],
        turn: Callable[[], Awaitable[None]],
        turn_at_once: Callable[[], bool],
        outbox_bytes_max: int = OUTBOX_BYTES_MAX,
    ) -> None:
        """Create a WebSocket connection. `encodings` maps each subprotocol to its wire format; the key None is for
        clients that offer no known subprotocol.

        `turn` waits for a time slice to process input (`ReplicaPort.turn`). `turn_at_once` takes a time slice only if
        one is available without waiting.
        """
        outbox = Outbox(stream, limit=outbox_bytes_max, on_overflow=self._overflow)
        super().__init__(address, encodings[None], outbox, turn)
        self._stream = stream
        self._plain_fd = None if isinstance(stream, TlsStream) else stream.socket.fileno()
        self._encodings = encodings
        self._deferred_close: Callable[[], None] | None = None
        self._turn_at_once = turn_at_once
        self._frame_bytes_max = frame_bytes_max
        self._reader: FrameReader  # set by `accept`
        self._protocol = ServerProtocol(
            max_size=frame_bytes_max,
            select_subprotocol=_first_of(encodings),  # type: ignore[arg-type]
            logger=_logger,
        )
        self._fragments: list[Payload] = []
        self._registration: poller.Registration | None = None  # the reading task waits on this
        self._left: Sequence[Payload] = ()  # messages that the inline handler left for the reading task
        self._failure: Exception | None = None  # raised by the inline handler

    def read_request(self, head: bytes) -> Request | None:
        """Parse the WebSocket handshake request at the start of the bytes `head`. Return None if it is invalid."""
        self._protocol.receive_data(head)
        events = self._protocol.events_received()
        return events[0] if events and isinstance(events[0], Request) else None

    def unreadable(self) -> ApiError:
        """Return the error to send to a client whose WebSocket handshake request could not be parsed."""
        error = self._protocol.handshake_exc
        problem = error and (error.__cause__ or error)
        code = BAD_REQUEST._replace(status=431) if isinstance(problem, SecurityError) else BAD_REQUEST
        return NotServed(code, f"invalid WebSocket handshake: {problem or 'the request is incomplete'}")

    def accept(self, request: Request, refusal: ApiError | None) -> bool:
        """Respond to the handshake, rejecting it if `refusal` is set. Return True if the socket is open."""
        protocol = self._protocol
        response = protocol.accept(request) if refusal is None else self._refuse(refusal)
        if response.status_code == HTTPStatus.BAD_REQUEST:
            response.headers["Sec-WebSocket-Version"] = "13"  # RFC 6455, 4.4
        protocol.send_response(response)
        self._flush()
        self.codec = self._encodings[protocol.subprotocol]
        request.headers.clear()  # the library keeps the request for as long as the connection lasts
        self._reader = FrameReader(protocol, self.codec.opcode, self._frame_bytes_max, masked=True)
        return protocol.state is OPEN

    def _refuse(self, error: ApiError) -> Response:
        """Build the HTTP response that rejects a WebSocket handshake, with the API's usual JSON error body."""
        response = self._protocol.reject(
            HTTPStatus(error.status), encode({"success": False, "data": None, "error": error.body}).decode()
        )
        del response.headers["Content-Type"]
        response.headers["Content-Type"] = "application/json"
        for name, value in error.headers.items():
            response.headers[name] = value
        return response

    @property
    def socket(self) -> Any:
        return self._stream.socket

    def keep_alive(self) -> None:
        keep_alive(self.socket)

    @property
    def waits_for_client(self) -> bool:
        return self._draining or (self._registration is not None and self._registration.waits)

    @property
    def between_messages(self) -> bool:
        return self._reader.between_messages

    async def receive(self, read: Read | None = None) -> Sequence[Payload]:
        while not self.closing:
            data = b""
            try:
                data = await (self._receive_some() if read is None else self._receive_by(read))
            except trio.BrokenResourceError, trio.ClosedResourceError:
                pass
            if self.closing:
                break
            messages, self._left = self._left or self._read(data), ()
            if messages:
                return messages
        return []

    def _read(self, data: bytes) -> list[Payload]:
        self.heard_at = self._now()
        whole = self._reader.whole(data)
        if whole and self._reader.between_messages and (self.codec.opcode is BINARY or b"".join(whole).isascii()):
            return whole  # type: ignore[return-value]  # the library never sees these frames
        if not data:
            self._protocol.receive_eof()
        messages = self._messages(whole)
        self._flush()
        if self._protocol.state is not OPEN:
            self.closing = True
        return messages

    async def _receive_some(self) -> bytes:
        """Read some bytes. Raises trio.BrokenResourceError or trio.ClosedResourceError."""
        if self._registration is None:
            self._registration = poller.register(self.socket.fileno())
            self._registration.read = self._read_at_once
        while True:
            if not self.pressing:  # otherwise the client is probably still sending, so do not wait
                await self._registration.wait()
                if self._failure is not None:
                    raise self._failure
                if self._left:
                    return b""
                if self.inline_handler is not None:
                    await self.inline_handler.caught_up()
            await self._turn_to_read()
            most, self.next_read_bytes = self.next_read_bytes, RECEIVE_BYTES
            try:
                data = receive_at_once(self._stream, most)
            except WOULD_BLOCK as error:
                self.pressing = False
                if isinstance(error, ssl.SSLWantWriteError):
                    await trio.lowlevel.wait_writable(self.socket)
                    self._registration.more()
                continue
            if len(data) == most:
                self._registration.more()
            return data

    def _read_at_once(self) -> bool:
        """Read and handle a socket's input directly in the shared epoll task. Return False if the connection's own task
        must wake up to handle it.

        Waking the reading task costs as much as the read itself.
        """
        handler = self.inline_handler
        if self.closing:
            return False
        most = RECEIVE_BYTES
        if handler is None or not handler.keeps_up or not self._turn_at_once():
            if self.heard_at >= self._pinged_at:
                return False
            handler, most = None, _PONG_BYTES + 1  # probably a pong, which needs no time slice
        fd = self._plain_fd
        try:
            data = receive_at_once(self._stream, most) if fd is None else read_socket(fd, most)
        except OSError, trio.BrokenResourceError:
            return False  # the reading task will hit the same condition, or the end of the stream, and handle it
        if len(data) == _PONG_BYTES and data.startswith(_PONG_HEAD) and self._reader.between_messages:
            self.heard_at = self._now()
            return True
        try:
            if len(data) == most and self._registration is not None:
                self._registration.more()
            messages = self._read(data)
            if handler is None:
                self._left = messages
                return False
            self._left = messages[handler.take(messages) :]
            return not self._left and not self.closing and len(data) < RECEIVE_BYTES and handler.keeps_up
        except Exception as error:  # re-raised in the reading task, so that the shared poller survives
            self._failure = error
            return False

    async def _receive_by(self, read: Read) -> bytes:
        """Read some bytes with the function `read`. Raises trio.BrokenResourceError or trio.ClosedResourceError."""
        with trio.CancelScope() as self._waiting:
            return await read(self._stream, RECEIVE_BYTES, self._turn)
        return b""

    async def _turn_to_read(self) -> None:
        turn, self.next_turn = self.next_turn, self._turn
        await turn()
        if self.closing:
            raise trio.ClosedResourceError("the connection is closing")

    def _messages(self, whole: list[bytes]) -> list[Payload]:
        """Return the complete WebSocket messages received so far: first the already parsed ones in `whole`, then those
        in the frame reader's buffer.
        """
        expected = self.codec.opcode
        messages: list[Payload] = []
        for frame in chain(whole, self._reader.receive()):
            if not isinstance(frame, Frame):
                message: Payload = frame
            elif frame.opcode is expected:
                if not frame.fin:
                    self._fragments = [frame.data]
                    continue
                message = frame.data
            elif frame.opcode is CONT:
                self._fragments.append(frame.data)
                if not frame.fin:
                    if len(self._fragments) > FRAGMENTS_MAX:
                        self.close(closing.TOO_BIG)
                        return messages
                    continue
                message = b"".join(self._fragments)
                self._fragments = []
            elif frame.opcode in DATA:
                self.close(closing.UNSUPPORTED)
                return messages
            else:
                continue
            if expected is Opcode.TEXT and not _is_text(message):
                self.close(closing.NO_TEXT)
                return messages
            messages.append(message)
        return messages

    def _pong(self) -> None:
        if self._protocol.state is OPEN:
            self._protocol.send_pong(b"")
            self._flush()

    def ping(self) -> None:
        if self._protocol.state is OPEN:
            self.outbox.write(_PING)

    def close(self, why: Close) -> None:
        if self._protocol.state is OPEN:
            self._protocol.send_close(why.code, why.reason)
            self._flush()
        self.refusing = True
        self._stop_reading()

    def close_soon(self, close: Callable[[], None]) -> None:
        self.closing = self.refusing = True
        self._deferred_close = close
        defer(self._close_now)

    def _close_now(self) -> None:
        close, self._deferred_close = self._deferred_close, None
        if close is not None:
            self.before_send = None  # market data was skipped meanwhile, so a later update would leave a gap
            self.closing = self._protocol.state is not OPEN  # lets the last message through
            close()

    async def finish(self) -> None:
        """Finish closing the WebSocket: send the queued data, then read until the client closes too, all within the
        grace period.

        Closing with unread data would reset the connection, and the reset could overtake the close frame.
        """
        await pace()
        self._close_now()
        with trio.move_on_after(self._grace_s):
            await self.outbox.drained()
            try:
                await self._stream.send_eof()
                while await self._stream.receive_some(RECEIVE_BYTES):
                    pass
            except trio.BrokenResourceError, trio.ClosedResourceError:
                pass

    def _stop_reading(self) -> None:
        """Interrupt the pending read by waking the task that waits for it. A cancel scope around every read would
        double its cost.
        """
        self.closing = True
        if self.socket.fileno() != -1:
            trio.lowlevel.notify_closing(self.socket)
        if self._registration is not None:
            self._registration.wake()
        if self._waiting is not None:
            self._waiting.cancel()

    def forget(self) -> None:
        """Close the connection's send queue and remove its socket from epoll. Call this before closing the stream."""
        self.outbox.close()
        self._deferred_close = None
        if self._registration is not None:
            self._registration.leave()
        self._protocol.parser.close()  # these refer to the protocol, and a leader does not collect old cycles
        self._protocol.parser_exc = None
        vars(self._protocol).pop("select_subprotocol", None)

    def _overflow(self) -> None:
        """Disconnect a slow client: drop the frames not yet started, and send the close frame next."""
        if self._protocol.state is OPEN:
            self._protocol.send_close(closing.SLOW_CONSUMER.code, closing.SLOW_CONSUMER.reason)
        self.outbox.give_up(b"".join(self._protocol.data_to_send()))
        self._stop_reading()

    def _flush(self) -> None:
        for data in self._protocol.data_to_send():
            if data:
                self.outbox.write(data)


def is_valid_handshake(head: bytes) -> bool:
    """Return True if `head`, a complete request head, is a well-formed WebSocket handshake."""
    protocol = ServerProtocol(logger=_logger)
    protocol.receive_data(head)
    requests = [event for event in protocol.events_received() if isinstance(event, Request)]
    return bool(requests) and protocol.accept(requests[0]).status_code == HTTPStatus.SWITCHING_PROTOCOLS


def _is_text(message: Payload) -> bool:
    data = message if type(message) is bytes else bytes(message)
    if not data.isascii():
        try:
            data.decode()
        except UnicodeDecodeError:
            return False
    return True


def _first_of(known: Container[str | None]) -> Callable[[ServerProtocol, Sequence[str]], str | None]:
    """Return a selector that picks the first known subprotocol that the client offers."""

    def select(_protocol: ServerProtocol, offered: Sequence[str]) -> str | None:
        return next((name for name in offered if name in known), None)

    return select
