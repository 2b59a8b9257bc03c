"""The full HTTP server: Hypercorn and Quart, with workarounds for Hypercorn's behaviour on trio.

* `SafeHTTPConnection` (in `api.server.http_servers.app`) sends the last byte of a response before its request is
  cancelled.
* `Connection.protocol_send` drops a client that stops reading (`api.server.http_servers.sending`). Hypercorn would wait
  forever, even during shutdown. It also sends each response in one write instead of three.
* When the client disconnects, the connection ends and frees its slot at once. Hypercorn would keep waiting for the next
  request.
* Every limit is set explicitly. `api.server.http_servers.framing` tightens HTTP/1.1, and
  `api.server.http_servers.websocket_stream` WebSocket.

This relies on internals of hypercorn 0.19.2, which pyproject.toml pins. The tests in tests/api/server/http_servers
check them.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping
from typing import Final

import trio
from hypercorn.app_wrappers import ASGIWrapper
from hypercorn.config import Config
from hypercorn.events import Closed, Event, RawData, Updated
from hypercorn.trio.tcp_server import TCPServer
from hypercorn.trio.worker_context import WorkerContext
from hypercorn.typing import ConnectionState

from api.access.limits.defaults import HEAD_BYTES_MAX, KEEP_ALIVE_S, LINGER_S
from api.access.tls import ClientStream, receive_in_turn
from api.base.cancellation import serving_client
from api.context.parts import ApiContext
from api.server.http_servers.app import create_app
from api.server.http_servers.framing import HandOver, Kind, StrictProtocol
from api.server.http_servers.opening import HandshakeDetector
from api.server.http_servers.sending import send_in_pieces
from api.services.shared import Services
from api.transport.http.head import END_OF_HEAD
from api.transport.http.unavailable import BACKLOG
from api.transport.sockets.direct import is_valid_handshake
from api.transport.sockets.protocol import AnySocketProtocol
from qaexchange.tls_stream import RECEIVE_BYTES

KEEP_ALIVE_REQUESTS_MAX: Final = 1_000_000
LINGER_BYTES: Final = 65_536
HELD_BYTES_MAX: Final = 65_536
_HEAD_OF_RESPONSE: Final = b"HTTP/1.1 "
_HEAD_OF_INTERIM: Final = b"HTTP/1.1 1"


class HypercornServer:
    """Serves HTTP connections with Hypercorn.

    It gets the requests that the minimal server in `fast_path` cannot handle, or all of them if that server is turned
    off.
    """

    def __init__(
        self,
        services: Services,
        openings: HandshakeDetector | None = None,
        protocols: Mapping[str, AnySocketProtocol] | None = None,
        is_simple: Callable[[bytes], bool] = lambda request: False,
    ) -> None:
        """Create the server. `is_simple` tells from a request's bytes whether the fast path can serve it."""
        self._is_simple = is_simple
        protocols = protocols or {}
        self._services = services
        self._protocols = protocols
        self._detector = openings or HandshakeDetector(protocols)
        self._app = ASGIWrapper(create_app(services, protocols))
        self._config = _config(services.context)
        self._worker = WorkerContext(None)

    async def close(self) -> None:
        """Close idle connections now, and the others after their current response."""
        await self._worker.terminated.set()

    async def serve(self, stream: ClientStream, first: bytes, address: str) -> bytes:
        """Serve a connection with Hypercorn. `first` holds the bytes of its next request that were already read.

        Returns b"" when the connection has ended, or else its unprocessed bytes, which the caller must serve. They
        start with a WebSocket handshake or a simple request.
        """
        connection = Connection(
            self._services, self._app, self._config, self._worker, stream, first, address, self._kind_of
        )
        with serving_client(stream.socket.fileno()):
            await connection.run()
        return connection.handed_over

    def _kind_of(self, request: bytes) -> Kind:
        """Decide how to serve a request: as HTTP, as a WebSocket in Quart, or as a WebSocket outside Hypercorn.

        With the setting `fast_path`, all WebSockets are served outside Hypercorn. Without it, only handshakes that are
        invalid or must be tunnelled to the leader are.
        """
        path = self._detector.path_of(request)
        services = self._services
        if path is None:
            return Kind.SIMPLE if services.context.settings.fast_path and self._is_simple(request) else Kind.HTTP
        if services.context.settings.fast_path or (self._protocols[path].proxied and not services.leadership.leads):
            return Kind.HAND_OVER
        head, end, _ = request.partition(END_OF_HEAD)
        return Kind.WEBSOCKET if is_valid_handshake(head + end) else Kind.HAND_OVER


def _config(context: ApiContext) -> Config:
    config = Config()
    config.accesslog = None
    config.errorlog = logging.getLogger("qaexchange.api.hypercorn")
    config.backlog = BACKLOG
    config.keep_alive_timeout = KEEP_ALIVE_S
    config.keep_alive_max_requests = KEEP_ALIVE_REQUESTS_MAX
    config.h2_max_header_list_size = HEAD_BYTES_MAX  # `api.server.http_servers.framing` enforces this for HTTP/1.1
    config.websocket_max_message_size = context.settings.frame_bytes_max
    config.websocket_enable_per_message_deflate = False
    config.include_server_header = False
    return config


class Replayed:
    """A stream that first returns bytes that were already read.

    It has only the parts of `trio.SocketStream` that Hypercorn uses, so Hypercorn treats every connection as plaintext
    and leaves TLS to `api.access.tls`.
    """

    def __init__(self, stream: ClientStream, first: bytes) -> None:
        self._stream = stream
        self._first = first
        self._reading: trio.CancelScope | None = None
        self._has_ended = False
        self.socket = stream.socket

    async def receive_some(self, max_bytes: int | None = None) -> bytes | bytearray:
        if self._first:
            await trio.lowlevel.checkpoint()
            first, self._first = self._first, b""
            return first
        try:
            with trio.CancelScope() as self._reading:
                while (data := await receive_in_turn(self._stream, max_bytes or RECEIVE_BYTES)) and self._has_ended:
                    pass  # it cannot be answered, and TLS no longer decrypts it
                return data
            raise trio.ClosedResourceError("this connection was closed")
        finally:
            self._reading = None

    async def send_all(self, data: bytes) -> None:
        await self._stream.send_all(data)

    async def send_eof(self) -> None:
        self._has_ended = True
        await self._stream.send_eof()

    async def aclose(self) -> None:
        while self._reading is not None:  # the reader must leave epoll first
            self._reading.cancel()
            await trio.lowlevel.cancel_shielded_checkpoint()
        await self._stream.aclose()


class Connection(TCPServer):
    """One connection served by Hypercorn."""

    def __init__(
        self,
        services: Services,
        app: ASGIWrapper,
        config: Config,
        worker: WorkerContext,
        stream: ClientStream,
        first: bytes,
        address: str,
        kind_of: Callable[[bytes], Kind],
    ) -> None:
        super().__init__(app, config, worker, ConnectionState({}), Replayed(stream, first))  # type: ignore[arg-type]
        self._services = services
        self._kind_of = kind_of
        self._address = address
        self.handed_over = b""
        self._socket_stream = stream
        self._held = b""  # the buffered part of an unfinished response
        self._reader: trio.lowlevel.Task | None = None
        self._read_all = trio.Event()

    async def _read_data(self) -> None:
        self._reader = trio.lowlevel.current_task()
        self.protocol.client = (self._address, 0)  # the peer of the socket may be an API worker that terminates TLS
        self.protocol.protocol = StrictProtocol(
            self._services, self._address, self.protocol, self._kind_of, self._socket_stream
        )
        try:
            await super()._read_data()
            await self.protocol.handle(Closed())  # Hypercorn would let a request run on after the end of the input
        except HandOver as request:
            self.handed_over = request.data
        finally:
            self._read_all.set()
            await self.idle_task.stop()

    async def _close(self) -> None:
        """Close the connection, after briefly reading and discarding any remaining input.

        Closing with unread data resets the connection, and the client could then lose a response such as an early 413.
        """
        if self.handed_over:
            return
        with trio.move_on_after(LINGER_S):
            try:
                await self.stream.send_eof()
                if trio.lowlevel.current_task() is self._reader:
                    while await self.stream.receive_some(LINGER_BYTES):
                        pass
                elif self._reader is not None:
                    await self._read_all.wait()
            except trio.BrokenResourceError, trio.ClosedResourceError, trio.BusyResourceError:
                pass
        await super()._close()

    async def protocol_send(self, event: Event) -> None:
        """Send response data to the client, combining the headers, body and end of a response into one write."""
        if not isinstance(event, RawData):
            await self._send_held()
            if not (isinstance(event, Updated) and self._read_all.is_set()):
                await super().protocol_send(event)
            if isinstance(event, Closed):
                await self.protocol.handle(event)
            return
        if event.data.startswith(_HEAD_OF_RESPONSE) and not event.data.startswith(_HEAD_OF_INTERIM):
            await self._send_held()
            self._held = event.data
        elif self._held and event.data:
            self._held += event.data
        else:  # the end of a response, or data that need not be buffered
            self._held += event.data
            await self._send_held()
        if len(self._held) > HELD_BYTES_MAX:
            await self._send_held()

    async def _send_held(self) -> None:
        held, self._held = self._held, b""
        if not held:
            return
        async with self.send_lock:
            try:
                await send_in_pieces(self._socket_stream, held)
            except trio.BrokenResourceError, trio.ClosedResourceError, trio.TooSlowError:
                await trio.aclose_forcefully(self._socket_stream)
                await self.protocol.handle(Closed())
