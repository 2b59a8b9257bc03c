"""Tunnels connections to the leader, for clients that know only one address."""

from __future__ import annotations

import ssl
from typing import Final
from urllib.parse import urlsplit

import trio

from api.access.tls import ClientStream, receive_in_turn
from qaexchange.tls_stream import TlsStream

CHUNK_BYTES: Final = 65_536
CONNECT_S: Final = 2.0


class _Transport(trio.abc.Stream):
    """The TCP connection under TLS. When the leader dies, thousands of them must not end in one pass."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self._stream = stream

    async def receive_some(self, max_bytes: int | None = None) -> bytes:
        return await receive_in_turn(self._stream, max_bytes or CHUNK_BYTES)

    async def send_all(self, data: bytes | bytearray | memoryview) -> None:
        await self._stream.send_all(data)

    async def wait_send_all_might_not_block(self) -> None:
        await self._stream.wait_send_all_might_not_block()

    async def aclose(self) -> None:
        await self._stream.aclose()


async def _receive(source: ClientStream | trio.abc.Stream) -> bytes | bytearray:
    if isinstance(source, trio.SocketStream | TlsStream):
        return await receive_in_turn(source, CHUNK_BYTES)
    return await source.receive_some(CHUNK_BYTES)


async def connect(url: str, trust: ssl.SSLContext, source: str | None = None) -> trio.abc.Stream:
    """Connect to the API server at `url`, from the address `source` if given.

    Raises OSError, trio.BrokenResourceError or trio.TooSlowError.
    """
    parts = urlsplit(url)
    host = parts.hostname or ""
    with trio.fail_after(CONNECT_S):
        stream = await trio.open_tcp_stream(
            host, parts.port or (443 if parts.scheme == "https" else 80), local_address=source
        )
        if parts.scheme != "https":
            return stream
        secured = trio.SSLStream(_Transport(stream), trust, server_hostname=host, https_compatible=True)
        await secured.do_handshake()
        return secured


async def tunnel(near: ClientStream, far: trio.abc.Stream, first: bytes) -> None:
    """Copy bytes between a client (`near`) and the leader in both directions, until the leader closes or a
    connection breaks. A client that has closed only its sending side still gets its response.

    `first` holds the bytes that were already read from the client.
    """
    async with trio.open_nursery() as nursery:

        async def pass_on(source: ClientStream | trio.abc.Stream, target: ClientStream | trio.abc.Stream) -> None:
            try:
                while data := await _receive(source):
                    await target.send_all(bytes(data))
                if source is near and isinstance(far, trio.SocketStream):  # TLS cannot close only one direction
                    await far.send_eof()
                    return
            except trio.BrokenResourceError, trio.ClosedResourceError:
                pass
            nursery.cancel_scope.cancel()

        try:
            await far.send_all(first)
        except trio.BrokenResourceError, trio.ClosedResourceError:
            return
        nursery.start_soon(pass_on, near, far)
        nursery.start_soon(pass_on, far, near)
