"""Stricter HTTP/1.1 framing for Hypercorn, following RFC 9112 and our limits.

* A request head is limited to `HEAD_BYTES_MAX`. h11 checks the size only while the head is incomplete.
* With both Content-Length and Transfer-Encoding, the latter applies and the connection closes afterwards, because a
  proxy may have used the former (6.1, 6.3).
* An empty line before a request is ignored (2.2). So is input after a connection's last request (9.6), which h11 would
  otherwise answer in place of that request.
* A response sent before the whole body has arrived closes the connection.
* A request whose declared body is too large gets 413 without a preceding 100 (RFC 9110, 10.1.1).
* A client that half-closes after a complete request gets the response if it is ready within `HALF_CLOSED_S` (9.6).
* `Upgrade: websocket` is ignored on paths that have no WebSocket (RFC 9110, 7.8).
* `Upgrade: h2c` is ignored, as on the fast path (RFC 9113, 3.1, deprecates it). HTTP/2 needs prior knowledge.
* Parse errors are returned in the standard JSON envelope.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from enum import Enum, auto
from typing import Any, Final

import h11
import trio
from h2.connection import H2Connection
from hypercorn import events
from hypercorn.protocol import ProtocolWrapper
from hypercorn.protocol.events import Event, Request, Response, StreamClosed
from hypercorn.protocol.h11 import STREAM_ID, H11Protocol, H11WSConnection

from api.access.limits.defaults import HEAD_BYTES_MAX
from api.access.tls import ClientStream
from api.base.errors import BAD_REQUEST, NotServed
from api.server.http_servers.dispatch import HttpRequest, error_response
from api.server.http_servers.websocket_stream import WebSocketStream
from api.services.shared import Services
from api.transport.http.head import EMPTY_LINE, HEAD_TOO_LARGE, head_too_large

REASON_MAX: Final = 200
HALF_CLOSED_S: Final = 10.0  # TCP cannot tell whether a half-closed client is still reading or has gone
# Limits the headers of HTTP/2, where Hypercorn's own setting has no effect.
H2Connection.DEFAULT_MAX_HEADER_LIST_SIZE = HEAD_BYTES_MAX
_SHOWN_BYTES: Final = re.compile(r"bytearray\(b(.*)\)")


class Kind(Enum):
    """The kind of an incoming request: plain HTTP or a WebSocket."""

    HTTP = auto()
    SIMPLE = auto()  # an HTTP request that the fast path can serve
    WEBSOCKET = auto()  # a WebSocket that Quart serves
    HAND_OVER = auto()  # a WebSocket handshake that `api.transport.sockets.handshake` serves


class HandOver(Exception):
    """Raised when Hypercorn meets a request that the fast path or our own WebSocket server must serve instead.

    `data` is all input of the connection that has not been processed yet.
    """

    def __init__(self, data: bytes) -> None:
        super().__init__()
        self.data = data


class StrictConnection(h11.Connection):
    """An h11 parser that applies this module's stricter HTTP/1.1 rules, such as the header size limit."""

    def __init__(self) -> None:
        super().__init__(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        self.problem = ""  # the latest parse error
        self.request_bytes = b""  # the latest request as it was received, with whatever followed it
        self.abandoned = False  # the connection is closed, so pipelined requests are dropped

    def receive_data(self, data: bytes) -> None:
        if data.startswith(EMPTY_LINE) and self.their_state is h11.IDLE and not self.trailing_data[0]:
            data = data[len(EMPTY_LINE) :]
            if not data:  # h11 would treat empty input as end of stream
                return
        super().receive_data(data)

    def next_event(self) -> Any:
        if self.abandoned or (self.their_state is h11.MUST_CLOSE and self.trailing_data[0]):
            return h11.NEED_DATA
        if self.their_state is h11.IDLE:
            self.request_bytes = self.trailing_data[0]
        try:
            event = super().next_event()
        except h11.RemoteProtocolError as error:
            self.problem = _SHOWN_BYTES.sub(r"\1", str(error))[:REASON_MAX]
            raise
        if isinstance(event, h11.Request) and len(self.request_bytes) - len(self.trailing_data[0]) > HEAD_BYTES_MAX:
            raise h11.RemoteProtocolError("too large", error_status_hint=HEAD_TOO_LARGE)
        return event


class StrictProtocol(H11Protocol):
    """A replacement for Hypercorn's HTTP/1.1 protocol handler that parses requests more strictly."""

    def __init__(
        self,
        services: Services,
        address: str,
        made: ProtocolWrapper,
        kind_of: Callable[[bytes], Kind],
        client: ClientStream,
    ) -> None:
        """`kind_of` tells from a request's raw bytes whether it is HTTP or a WebSocket."""
        super().__init__(
            made.app,
            made.config,
            made.context,
            made.task_group,
            made.state,
            made.ssl,
            made.client,
            made.server,
            made.send,
        )
        self._services = services
        self._kind_of = kind_of
        self._kind = Kind.HTTP  # the kind of the current request
        self._client_stream = client
        self._address = address
        self._strict = StrictConnection()
        self.connection = self._strict

    def _end_after_answer(self) -> None:
        self.keep_alive_requests = self.config.keep_alive_max_requests

    async def handle(self, event: events.Event) -> None:
        if isinstance(event, events.RawData) and not event.data and self._owes_response():
            await self.can_read.clear()
            with trio.move_on_after(HALF_CLOSED_S):  # Hypercorn cancels the request at the end of the input
                await self.can_read.wait()
        await super().handle(event)
        if isinstance(event, events.Closed):
            self._strict.abandoned = True
            await self.can_read.set()

    def _owes_response(self) -> bool:
        is_http = self.stream is not None and self._kind is not Kind.WEBSOCKET
        return is_http and self.connection.their_state in (h11.DONE, h11.MUST_CLOSE)

    async def _check_protocol(self, event: h11.Request) -> None:
        self._kind = self._kind_of(self._strict.request_bytes)
        if self._kind is Kind.HAND_OVER:
            raise HandOver(self._strict.request_bytes)
        # The first request stays, because the fast path has just given up on it, for example for its slow body.
        if self._kind is Kind.SIMPLE and self.keep_alive_requests:
            raise HandOver(self._strict.request_bytes)
        if event.http_version == b"2.0":  # the preface of HTTP/2
            await super()._check_protocol(event)

    async def _create_stream(self, request: h11.Request) -> None:
        if self._kind is Kind.WEBSOCKET:
            await self._create_websocket(request)
            return
        fields = dict(request.headers)
        ignored = set()
        if fields.get(b"upgrade", b"").lower() == b"websocket":
            ignored.add(b"upgrade")
        if b"content-length" in fields and b"transfer-encoding" in fields:
            ignored.add(b"content-length")
            self._end_after_answer()
        elif int(fields.get(b"content-length", 0)) > self._services.context.settings.body_bytes_max:
            self._strict.client_is_waiting_for_100_continue = False
        if ignored:
            headers = [(name, value) for name, value in request.headers if name not in ignored]
            request = h11.Request(
                method=request.method, target=request.target, headers=headers, http_version=request.http_version
            )
        await super()._create_stream(request)

    async def _create_websocket(self, request: h11.Request) -> None:
        self.stream = WebSocketStream(self, self._client_stream)
        self.connection = H11WSConnection(self._strict)
        await self.stream.handle(
            Request(
                stream_id=STREAM_ID,
                headers=list(request.headers),
                http_version="1.1",
                method="GET",
                raw_path=request.target,
                state=self.connection_state,
            )
        )

    async def stream_send(self, event: Event) -> None:
        if isinstance(event, Response) and self.connection.their_state is h11.SEND_BODY:
            self._end_after_answer()
        if isinstance(event, StreamClosed):
            await self._close_stream()
            await self._end_exchange()
        else:
            await super().stream_send(event)

    async def _maybe_recycle(self) -> None:
        """Do nothing when a request's body ends. During a shutdown, Hypercorn would close before the response."""

    async def _end_exchange(self) -> None:
        """Wait for the next request, or close the connection if the request or its response was left unfinished."""
        if self.connection.our_state is h11.DONE and self.connection.their_state is h11.DONE:
            await super()._maybe_recycle()
        else:
            await self.can_read.set()
            await self.send(events.Closed())

    async def _send_error_response(self, status_code: int) -> None:
        if status_code == HEAD_TOO_LARGE:
            error = head_too_large()
        else:
            code = BAD_REQUEST._replace(status=status_code)
            error = NotServed(code, f"{code.message}: {self._strict.problem}")
        response = error_response(self._services, error, HttpRequest("", "", "", {}, None, "", self._address, b""))
        assert isinstance(response.body, bytes)
        headers = response.headers | {"Content-Length": str(len(response.body)), "Connection": "close"}
        fields = [(name.encode(), value.encode("latin-1")) for name, value in headers.items()]
        fields += self.config.response_headers("h11")
        await self._send_h11_event(h11.Response(status_code=status_code, headers=fields))
        await self._send_h11_event(h11.Data(data=response.body))
        await self._send_h11_event(h11.EndOfMessage())
