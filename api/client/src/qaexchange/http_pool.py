"""A pool of HTTP connections that is safe to cancel: a connection is reused only after a complete response.

httpcore's own pool loses a connection for ever if a request is cancelled at the wrong moment, and scans all its
requests and connections whenever one of them changes. So each connection here has a transport of its own.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from ssl import SSLContext
from typing import Final, NamedTuple

import httpx
import trio

IDLE_S: Final = 5.0  # after this long, httpx no longer reuses a connection
CLOSE_S: Final = 1.0

Origin = tuple[str, bytes]  # the scheme, and the host with its port


class _Idle(NamedTuple):
    origin: Origin
    since: float
    connection: httpx.AsyncHTTPTransport


class _Body(httpx.AsyncByteStream):
    """A response's body. When it is closed, `done` learns whether it was read to its end."""

    def __init__(self, stream: httpx.AsyncByteStream, done: Callable[[bool], Awaitable[None]]) -> None:
        self._stream = stream
        self._done = done
        self._is_complete = False

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for chunk in self._stream:
            yield chunk
        self._is_complete = True

    async def aclose(self) -> None:
        try:
            await self._stream.aclose()
        finally:
            await self._done(self._is_complete)


class ConnectionPool(httpx.AsyncBaseTransport):
    """A transport for httpx under trio.

    No request waits here, so the caller limits how many run at once. `limits` bounds only the idle connections.
    """

    def __init__(
        self, context: SSLContext, *, limits: httpx.Limits, trust_env: bool = False, local_address: str | None = None
    ) -> None:
        self._context = context
        self._trust_env = trust_env
        self._local_address = local_address
        self._idle_max = limits.max_keepalive_connections or 0
        self._idle: list[_Idle] = []  # oldest first
        self._open: set[httpx.AsyncHTTPTransport] = set()

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        origin = request.url.scheme, request.url.netloc
        connection = self._take(origin)
        try:
            response = await connection.handle_async_request(request)
        except BaseException:
            await self._close(connection)
            raise
        assert isinstance(response.stream, httpx.AsyncByteStream)
        response.stream = _Body(response.stream, partial(self._give_back, origin, connection))
        return response

    async def aclose(self) -> None:
        self._idle_max = 0
        self._idle.clear()
        for connection in list(self._open):
            await self._close(connection)

    def _take(self, origin: Origin) -> httpx.AsyncHTTPTransport:
        for index in reversed(range(len(self._idle))):
            if self._idle[index].origin == origin:
                return self._idle.pop(index).connection
        new = httpx.AsyncHTTPTransport(self._context, trust_env=self._trust_env, local_address=self._local_address)
        self._open.add(new)
        return new

    async def _give_back(self, origin: Origin, connection: httpx.AsyncHTTPTransport, is_complete: bool) -> None:
        if not is_complete:
            await self._close(connection)
            return
        self._idle.append(_Idle(origin, time.monotonic(), connection))
        expired_before = time.monotonic() - IDLE_S
        while self._idle and (len(self._idle) > self._idle_max or self._idle[0].since < expired_before):
            await self._close(self._idle.pop(0).connection)

    async def _close(self, connection: httpx.AsyncHTTPTransport) -> None:
        self._open.discard(connection)
        with trio.CancelScope(deadline=trio.current_time() + CLOSE_S, shield=True):
            await connection.aclose()
