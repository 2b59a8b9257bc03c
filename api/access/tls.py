"""TLS termination for accepted connections, for both REST and WebSockets.

Unfinished handshakes do not count as connections. They have their own limits, `HANDSHAKES_MAX` and
`HANDSHAKE_TIMEOUT_S`, and a new one evicts the oldest. Stalled handshakes therefore cannot lock other clients out.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager
from http import HTTPStatus
from itertools import chain, repeat
from typing import Final

import trio

from api.access.limits.defaults import HANDSHAKE_TIMEOUT_S, HANDSHAKES_MAX, SEND_TIMEOUT_S
from api.access.limits.pacing import pace, pace_new, readable
from api.base.errors import ApiError, Malformed
from api.base.schemas.encoding import encode
from consensus.network import system
from consensus.network.handshake import WOULD_BLOCK, HandshakeSlots
from consensus.network.system import read_socket, write_socket
from qaexchange.tls_stream import TlsStream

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


ClientStream = trio.SocketStream | TlsStream


def keep_alive(sock: socket.socket | trio.socket.SocketType) -> None:
    """Turn on TCP keepalive, to detect dead peers that are allowed to stay silent."""
    try:
        system.keep_alive(sock, SILENT_S)
    except OSError:
        pass  # already disconnected, or not a TCP socket


async def receive_in_turn(
    stream: ClientStream, max_bytes: int, turn: Callable[[], Awaitable[None]] | None = None
) -> bytes:
    """Receive bytes from a client, but only once the connection gets its time slice of the event loop (`turn`).

    Input accumulates in the kernel until then, which applies backpressure to the client and lets one read fetch all of
    it. Connections that end together learn of that a few at a time (`api.access.limits.pacing`).

    Raises trio.BrokenResourceError or trio.ClosedResourceError.
    """
    wanted: BaseException = BlockingIOError()
    while True:
        if stream.socket.fileno() < 0:
            raise trio.ClosedResourceError("this connection was closed")
        if isinstance(stream, TlsStream) and stream.has_buffered:
            await trio.lowlevel.checkpoint()  # OpenSSL has buffered data, which the kernel would not signal
        elif isinstance(wanted, ssl.SSLWantWriteError):
            await trio.lowlevel.wait_writable(stream.socket)
        else:
            await readable(stream.socket)
        if turn is not None:
            await turn()
        try:
            data = receive_at_once(stream, max_bytes)
        except WOULD_BLOCK as error:
            wanted = error.with_traceback(None)
            continue
        except trio.BrokenResourceError:
            await pace()
            raise
        if not data:
            await pace()
        return data


def receive_at_once(stream: ClientStream, max_bytes: int) -> bytes:
    """Return a connection's available input without waiting.

    Raises one of the errors in `WOULD_BLOCK` if there is none, or trio.BrokenResourceError.
    """
    try:
        if isinstance(stream, TlsStream):
            return stream.receive_now(max_bytes)
        return read_socket(stream.socket.fileno(), max_bytes)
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
        return write_socket(stream.socket.fileno(), data)
    except BlockingIOError:
        return 0
    except OSError as error:
        raise trio.BrokenResourceError(str(error)) from error


async def send_error(stream: ClientStream, error: ApiError) -> None:
    """Send `error` as an HTTP response without parsing the request. Give up after `SEND_TIMEOUT_S` seconds."""
    body = encode({"success": False, "data": None, "error": error.body})
    headers = {
        "Content-Type": "application/json",
        "X-Content-Type-Options": "nosniff",
        "Content-Length": len(body),
        "Connection": "close",
    } | error.headers
    head = f"HTTP/1.1 {error.status} {HTTPStatus(error.status).phrase}\r\n"
    head += "".join(f"{name.lower()}: {value}\r\n" for name, value in headers.items()) + "\r\n"
    with trio.move_on_after(SEND_TIMEOUT_S):
        try:
            await stream.send_all(head.encode("ascii") + body)
            await stream.send_eof()
            while await stream.receive_some():  # closing with unread input would reset the connection
                pass
        except trio.BrokenResourceError, trio.ClosedResourceError:
            pass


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
                    steps = chain([pace_new], repeat(pace))
                    return await TlsStream.over(stream, self.context, pace=lambda: next(steps)())
                if first:
                    await send_error(stream, Malformed(_PLAIN))
        except OSError, trio.ClosedResourceError, trio.TooSlowError:
            pass  # the handshake failed or the client disconnected, so no error can be sent
        await trio.aclose_forcefully(stream)
        return None
