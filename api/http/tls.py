"""TLS termination for accepted connections, for both REST and WebSockets.

The socket stays non-blocking and is written without waiting (`api.sockets.outbox`). OpenSSL encrypts straight into the
kernel's buffer, so TLS needs no extra task or wake-up.

Unfinished handshakes do not count as connections. They have their own limits, `HANDSHAKES_MAX` and
`HANDSHAKE_TIMEOUT_S`, and a new one evicts the oldest. Stalled handshakes therefore cannot lock other clients out.
"""

from __future__ import annotations

import os
import socket
import ssl
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from typing import Final

import trio

from api.errors import Malformed
from api.http.unavailable import send_error
from api.limits.defaults import HANDSHAKE_TIMEOUT_S, HANDSHAKES_MAX
from consensus.network.handshake import WOULD_BLOCK, HandshakeSlots, readiness, tls_handshake

RECEIVE_BYTES: Final = 65_536
SILENT_S: Final = 60
_HANDSHAKE: Final = b"\x16"  # the first byte of a TLS connection (RFC 8446, 5.1)
_PLAIN: Final = "this port requires TLS: use https:// (or wss://) in the address"


Pem = tuple[bytes, bytes]  # a certificate and its key


def server_context() -> ssl.SSLContext:
    """Return a TLS context for the API server, without a certificate."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.minimum_version = ssl.TLSVersion.TLSv1_2
    context.options |= ssl.OP_NO_RENEGOTIATION
    context.set_alpn_protocols(["http/1.1"])
    return context


class TlsStream(trio.abc.AsyncResource):
    """A TLS connection with the subset of the `trio.SocketStream` interface that the API server uses.

    After a failure it can only be closed.
    """

    def __init__(self, sock: ssl.SSLSocket) -> None:
        """Take ownership of a non-blocking socket whose handshake is complete."""
        self.socket = sock
        self._ended = False  # this side has sent EOF
        self._over = False  # the other side has sent EOF

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Return some bytes, or b"" at end of stream. After `send_eof`, input is discarded until the stream ends.

        Raises trio.BrokenResourceError or trio.ClosedResourceError.
        """
        await trio.lowlevel.checkpoint()
        while True:
            try:
                data = self.receive_now(max_bytes or RECEIVE_BYTES)
            except WOULD_BLOCK as error:
                await readiness(self.socket, error)
                continue
            except OSError as error:
                raise self._failure(error) from error
            if not (self._ended and data):
                return data
            await trio.lowlevel.checkpoint()

    def receive_now(self, max_bytes: int) -> bytes:
        """Return all input that is available without waiting. Raises OSError, including the errors in `WOULD_BLOCK`.

        It reads several TLS records at once, because otherwise each request in a burst would have to wait for its own
        time slice of the event loop.
        """
        parts: list[bytes] = []
        room = max_bytes
        try:
            while room and not self._over:
                parts.append(self.socket.recv(room))
                room -= len(parts[-1])
                self._over = not parts[-1]
        except OSError:
            if not parts:
                raise  # with data to return, the next call raises the error instead
        return b"".join(parts)

    async def send_all(self, data: bytes) -> None:
        """Send all of `data`. Raises trio.BrokenResourceError or trio.ClosedResourceError."""
        await trio.lowlevel.checkpoint()
        try:
            while len(data) > (sent := self.send_now(data)):
                data = data[sent:]
                await trio.lowlevel.wait_writable(self.socket)
        except OSError as error:
            raise self._failure(error) from error

    def send_now(self, data: bytes | memoryview) -> int:
        """Send as much as the kernel accepts, and return the number of bytes. Raises OSError.

        The next call must start with the unchanged remainder, because its first record may already be encrypted.
        """
        sent = 0
        try:
            while sent < len(data):  # each call sends one TLS record
                sent += self.socket.send(memoryview(data)[sent:] if sent else data)
        except WOULD_BLOCK:
            pass
        return sent

    async def send_eof(self) -> None:
        """Send TLS close_notify and a TCP FIN. Raises trio.BrokenResourceError or trio.ClosedResourceError."""
        await trio.lowlevel.checkpoint()
        if self._ended:
            return
        self._ended = True
        self._send_close_notify()
        try:
            self.socket.shutdown(socket.SHUT_WR)  # from now on, reads return undecrypted bytes
        except OSError as error:
            raise self._failure(error) from error

    async def aclose(self) -> None:
        if self.socket.fileno() != -1:
            if not self._ended:
                self._send_close_notify()
            trio.lowlevel.notify_closing(self.socket)
            self.socket.close()
        await trio.lowlevel.checkpoint()

    def _send_close_notify(self) -> None:
        try:
            self.socket.unwrap()
        except (OSError, ValueError):
            pass  # close_notify was sent; the peer has not replied yet, or is gone

    def _failure(self, error: OSError) -> Exception:
        if self.socket.fileno() == -1:
            return trio.ClosedResourceError("this connection was closed")
        return trio.BrokenResourceError(str(error))


ClientStream = trio.SocketStream | TlsStream


def keep_alive(sock: socket.socket | trio.socket.SocketType) -> None:
    """Turn on TCP keepalive, to detect dead peers that are allowed to stay silent."""
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, SILENT_S)
    except OSError:
        pass  # already disconnected, or not a TCP socket


async def receive_in_turn(stream: ClientStream, max_bytes: int, turn: Callable[[], Awaitable[None]]) -> bytes:
    """Receive bytes from a client, but only once the connection gets its time slice of the event loop (`turn`).

    Input accumulates in the kernel until then, which applies backpressure to the client and lets one read fetch all of
    it. Raises trio.BrokenResourceError or trio.ClosedResourceError.
    """
    wanted: BaseException = BlockingIOError()
    while True:
        if isinstance(stream, TlsStream) and stream.socket.pending():
            await trio.lowlevel.checkpoint()  # OpenSSL has buffered data, which the kernel would not signal
        else:
            await readiness(stream.socket, wanted)  # type: ignore[arg-type]
        await turn()
        try:
            return receive_at_once(stream, max_bytes)
        except WOULD_BLOCK as error:
            wanted = error


def receive_at_once(stream: ClientStream, max_bytes: int) -> bytes:
    """Return a connection's available input without waiting.

    Raises one of the errors in `WOULD_BLOCK` if there is none, or trio.BrokenResourceError.
    """
    try:
        if isinstance(stream, TlsStream):
            return stream.receive_now(max_bytes)
        return os.read(stream.socket.fileno(), max_bytes)
    except WOULD_BLOCK:
        raise
    except OSError as error:
        raise trio.BrokenResourceError(str(error)) from error


def send_at_once(stream: ClientStream, data: bytes) -> int:
    """Send as much of `data` as the kernel accepts without waiting, and return the number of bytes.

    Raises trio.BrokenResourceError.
    """
    try:
        if isinstance(stream, TlsStream):
            return stream.send_now(data)
        return os.write(stream.socket.fileno(), data)
    except BlockingIOError:
        return 0
    except OSError as error:
        raise trio.BrokenResourceError(str(error)) from error


class Handshakes:
    """Performs and limits the TLS handshakes of one process."""

    def __init__(self, context: ssl.SSLContext, shown: Pem | None = None) -> None:
        """Set up TLS handshakes with `context`. `shown` is its certificate and key, kept to pass to worker processes.

        To rotate the certificate, replace both `context` and `shown`.
        """
        self.context = context
        self.shown = shown
        self._waiting = HandshakeSlots()

    def place(self) -> AbstractContextManager[None]:
        """Reserve one of the limited slots for a TLS handshake, in this process or a worker. Raises
        trio.TooSlowError.
        """
        return self._waiting.place(HANDSHAKES_MAX, HANDSHAKE_TIMEOUT_S)

    async def secure(self, stream: trio.SocketStream) -> TlsStream | None:
        """Do the TLS handshake on an accepted connection. On failure, close it and return None.

        A client that sends plain HTTP gets an HTTP error saying that TLS is required.
        """
        try:
            with self.place():
                first = await stream.socket.recv(1, socket.MSG_PEEK)
                if first == _HANDSHAKE:
                    return await self._do_handshake(stream)
                if first:
                    await send_error(stream, Malformed(_PLAIN))
        except (OSError, trio.ClosedResourceError, trio.TooSlowError):
            pass  # the handshake failed or the client disconnected, so no error can be sent
        await trio.aclose_forcefully(stream)
        return None

    async def _do_handshake(self, stream: trio.SocketStream) -> TlsStream:
        """Wrap the socket in TLS and complete the handshake. Raises OSError."""
        sock = socket.socket(fileno=stream.socket.detach())
        sock.setblocking(False)
        try:
            secured = self.context.wrap_socket(sock, server_side=True, do_handshake_on_connect=False)
        except BaseException:
            sock.close()
            raise
        try:
            await tls_handshake(secured)
        except BaseException:
            secured.close()
            raise
        return TlsStream(secured)
