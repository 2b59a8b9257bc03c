"""A trio-websocket connection that reconnects and follows the leader."""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from typing import Final

import trio
import trio_websocket

from chaos.workload.driver import PAUSE_S

MESSAGE_BYTES_MAX: Final = 16 * 2**20  # the first message may carry a user's entire state
PING_EVERY_S: Final = 1.0
PONG_WITHIN_S: Final = 1.5  # after this, the node counts as paused or unreachable


class ReconnectingSocket:
    """Base class of the test clients that use a WebSocket and reconnect to the leader. Start `run` in a task;
    subclasses implement the protocol.
    """

    def __init__(self, urls: Sequence[str], path: str, trust: ssl.SSLContext | None) -> None:
        self._urls = list(urls)
        self._path = path
        self._trust = trust
        self._scope = trio.CancelScope()  # cancels the current connection
        self._url = self._urls[0]

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Keep a WebSocket open to the leader until cancelled. `nursery.start` returns after the first connection."""
        started = False
        while True:
            url = self._url
            following = self._urls[(self._urls.index(url) + 1) % len(self._urls)]
            with trio.CancelScope() as self._scope:
                try:
                    async with trio_websocket.open_websocket_url(
                        url.replace("http", "ws", 1) + self._path,
                        self._trust if url.startswith("https:") else None,
                        max_message_size=MESSAGE_BYTES_MAX,
                        connect_timeout=1.0,
                        disconnect_timeout=0.2,
                    ) as connection:
                        leader = await self._enter(connection)
                        if leader is None:
                            if not started:
                                started = True
                                task_status.started()
                            async with trio.open_nursery() as nursery:
                                nursery.start_soon(_ping, connection)
                                leader = await self._read(connection)
                                nursery.cancel_scope.cancel()
                        if leader in self._urls:
                            following = leader
                except* OSError, trio_websocket.ConnectionClosed, trio_websocket.HandshakeError, trio.TooSlowError:
                    pass
                finally:
                    self._left()
            self._url = following
            await trio.sleep(PAUSE_S)

    async def reconnect(self) -> None:
        self._scope.cancel()

    async def _enter(self, connection: trio_websocket.WebSocketConnection) -> str | None:
        """Log in on a new connection. Return None on success. Otherwise return the URL of the leader to try instead, or
        "" if the leader is unknown.
        """
        raise NotImplementedError

    async def _read(self, connection: trio_websocket.WebSocketConnection) -> str:
        """Process incoming messages until the leader changes, and return the new leader's URL."""
        raise NotImplementedError

    def _left(self) -> None:
        """Clean up after a connection ends or fails to open."""
        raise NotImplementedError


async def _ping(connection: trio_websocket.WebSocketConnection) -> None:
    while True:
        await trio.sleep(PING_EVERY_S)
        with trio.fail_after(PONG_WITHIN_S):
            await connection.ping()
