"""`AsyncClient`, and the lifetime of its sockets."""

from __future__ import annotations

import logging
import time
from collections.abc import Generator
from functools import partial
from typing import Any, TypeVar

import trio

from qaexchange.aio import bridge
from qaexchange.aio.trading import AsyncTradingSocket
from qaexchange.errors import SocketClosed
from qaexchange.rest import AwaitedClient
from qaexchange.retry import Flow
from qaexchange.websocket.socket_settings import SocketSettings

T = TypeVar("T")

log = logging.getLogger("qaexchange.client.aio")


class AsyncClient(AwaitedClient):
    """A client for asyncio, with the calls and arguments of `TrioClient`.

    Use it as an async context manager or, in a notebook, just create it and end with `await client.aclose()`.
    """

    _clock = time.monotonic

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Close the client's sockets and connections."""
        self._pool.claim()
        await bridge.call(self._close)

    async def _close(self) -> None:
        with trio.CancelScope(shield=True):
            for close in list(self._socket_closers):
                await close()
            await self._http.aclose()

    def open_socket(self, settings: SocketSettings | None = None) -> SocketOpener:
        """Open an `AsyncTradingSocket` for the logged-in user, with `async with` or with `await`.

        Raises Unauthenticated without a login, and Unavailable if no leader is found within the client's `timeout_s`.
        """
        return SocketOpener(self, settings)

    async def carry_out(self, flow: Flow[T]) -> T:
        """Send the requests of one call, and return its result. Every call uses this method."""
        return await bridge.call(partial(self._carry_out, flow))


class SocketOpener:
    """The result of `AsyncClient.open_socket`. Await it, or use it in `async with`, to get the socket.

    A task of the trio thread holds the socket open, so that it depends on no asyncio task.
    """

    def __init__(self, client: AsyncClient, settings: SocketSettings | None) -> None:
        self._client = client
        self._settings = settings
        self._scope = trio.CancelScope()
        self._settled = trio.Event()  # `_outcome` is final
        self._ended = trio.Event()
        self._outcome: AsyncTradingSocket | Exception = SocketClosed("the client was closed")

    def __await__(self) -> Generator[Any, None, AsyncTradingSocket]:
        return self.__aenter__().__await__()

    async def __aenter__(self) -> AsyncTradingSocket:
        try:
            return await bridge.call(self._open)
        except BaseException:
            bridge.soon(self._scope.cancel)
            raise

    async def __aexit__(self, *_: object) -> None:
        assert isinstance(self._outcome, AsyncTradingSocket)
        await self._outcome.aclose()

    async def _open(self) -> AsyncTradingSocket:
        self._client._socket_closers.add(self._close)
        trio.lowlevel.spawn_system_task(self._hold)
        await self._settled.wait()
        if isinstance(self._outcome, Exception):
            raise self._outcome
        return self._outcome

    async def _hold(self) -> None:
        try:
            with self._scope:
                async with self._client._open_socket(self._settings) as socket:
                    self._outcome = AsyncTradingSocket(socket, self._close)
                    self._settled.set()
                    await trio.sleep_forever()
        except Exception as error:
            if self._settled.is_set():
                log.exception("a trading socket failed and has been closed")
            else:
                self._outcome = error
        finally:
            self._client._socket_closers.discard(self._close)
            self._settled.set()
            self._ended.set()

    async def _close(self) -> None:
        self._scope.cancel()
        await self._ended.wait()
