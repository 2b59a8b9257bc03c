"""TLS on a non-blocking socket, for the API server and the Python client.

OpenSSL encrypts straight into the kernel's buffer, so a connection can be read and written without waiting. With
`trio.SSLStream`, each message would cost several task switches.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Awaitable, Callable
from typing import Final

import trio

from qaexchange.tls_errors import clear_openssl_errors

RECEIVE_BYTES: Final = 65_536
_RECORD_BYTES: Final = 16_384
WOULD_BLOCK: Final = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class TlsStream(trio.abc.AsyncResource):
    """A TLS connection with a subset of the `trio.SocketStream` interface.

    After a failure it can only be closed.
    """

    def __init__(self, sock: ssl.SSLSocket) -> None:
        """Take ownership of a non-blocking socket whose handshake is complete."""
        self.socket = sock
        self._ended = False  # this side has sent EOF
        self._over = False  # the other side has sent EOF

    @classmethod
    async def over(
        cls,
        stream: trio.SocketStream,
        context: ssl.SSLContext,
        host: str | None = None,
        pace: Callable[[], Awaitable[None]] | None = None,
    ) -> TlsStream:
        """Take over the socket of `stream` and do the handshake: as a client of `host`, or else as the server.

        `pace` is awaited before each step. Raises OSError, including ssl.SSLError.
        """
        with socket.socket(fileno=stream.socket.detach()) as sock:  # `wrap_socket` detaches it, unless it fails
            sock.setblocking(False)
            tls = cls(context.wrap_socket(sock, host is None, do_handshake_on_connect=False, server_hostname=host))
        try:
            while True:
                if pace is not None:
                    await pace()
                try:
                    tls.socket.do_handshake()
                    return tls
                except WOULD_BLOCK as error:
                    await tls._readiness(error)
        except BaseException:
            clear_openssl_errors()
            tls.socket.close()
            raise

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        """Return some bytes, or b"" at end of stream. After `send_eof`, input is discarded until the stream ends.

        Raises trio.BrokenResourceError or trio.ClosedResourceError.
        """
        await trio.lowlevel.checkpoint()
        while True:
            try:
                data = self.receive_now(max_bytes or RECEIVE_BYTES)
            except WOULD_BLOCK as error:
                await self._readiness(error)
                continue
            except OSError as error:
                raise self._failure(error) from error
            if not (self._ended and data):
                return data
            await trio.lowlevel.checkpoint()

    @property
    def has_buffered(self) -> bool:
        """True if input, or its end, has already left the kernel."""
        return self._over or bool(self.socket.pending())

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

    async def send_all(self, data: bytes | memoryview) -> None:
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
            # OpenSSL does not say how much of a blocked write it has sent, so give it one record at a time.
            while sent < len(data):
                sent += self.socket.send(memoryview(data)[sent : sent + _RECORD_BYTES])
        except WOULD_BLOCK:
            pass
        except OSError:
            clear_openssl_errors()
            raise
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

    async def _readiness(self, error: OSError) -> None:
        writes = isinstance(error, ssl.SSLWantWriteError)
        await (trio.lowlevel.wait_writable if writes else trio.lowlevel.wait_readable)(self.socket)

    def _send_close_notify(self) -> None:
        try:
            self.socket.unwrap()
        except (OSError, ValueError):
            clear_openssl_errors()  # close_notify was sent; the peer has not replied yet, or is gone

    def _failure(self, error: OSError) -> Exception:
        if self.socket.fileno() == -1:
            return trio.ClosedResourceError("this connection was closed")
        return trio.BrokenResourceError(str(error))
