"""The socket of a live run, which a background thread reads."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import AsyncIterable, Callable, Iterator, Sequence
from contextlib import contextmanager
from typing import Final

import trio

from qaexchange import models
from qaexchange.rest import TrioClient
from qaexchange.strategy import retries
from qaexchange.sync_client import SyncClient
from qaexchange.websocket.wire import TickEvent

RETRY_S: Final = 1.0
WAKE_S: Final = 0.25  # on Windows, Ctrl-C does not interrupt a wait


class Listener:
    """Keeps each contract's newest tick, so that a slow strategy skips ticks instead of acting on old ones.

    The ticks that `wait` never returns go to `skip`, because the stops must still see them.
    """

    def __init__(self, client: SyncClient, instruments: Sequence[str], skip: Callable[[models.Tick], None]) -> None:
        self._client, self._instruments = client, instruments
        self._skip = skip
        self._news = threading.Event()
        self._ticks: dict[str, models.Tick] = {}
        self._changes: deque[bool] = deque(maxlen=1)
        self._stopping = False
        self._failure: BaseException | None = None

    @contextmanager
    def running(self) -> Iterator[Listener]:
        threading.Thread(target=trio.run, args=(self._main,), name="market data", daemon=True).start()
        try:
            yield self
        finally:
            self._stopping = True
            for tick in self._take():
                self._skip(tick)

    def wait(self) -> tuple[list[models.Tick], bool]:
        """Wait for news. Return the new ticks, and whether the account may have changed."""
        self._news.wait(WAKE_S)
        self._news.clear()
        if self._failure is not None:
            raise self._failure
        return self._take(), bool(self._changes) and self._changes.pop()

    def _take(self) -> list[models.Tick]:
        return [tick for name in self._instruments if (tick := self._ticks.pop(name, None)) is not None]

    async def _main(self) -> None:
        client = TrioClient(self._client.route.urls, ssl_context=self._client.ssl_context)
        client.session.access = self._client.session.access  # the socket renews it while the strategy makes no calls
        try:
            async with client:
                while not self._stopping:
                    try:
                        await self._read_socket(client)
                    except* retries.TRANSIENT:
                        await trio.sleep(RETRY_S)
        except Exception as error:
            while isinstance(error, ExceptionGroup):
                error = error.exceptions[0]
            self._failure = error

    async def _read_socket(self, client: TrioClient) -> None:
        async with client.open_socket() as socket, trio.open_nursery() as nursery:
            self._changes.append(True)
            nursery.start_soon(self._read, socket.events)
            for name in self._instruments:
                nursery.start_soon(self._read, await socket.subscribe("tick", name))
            while not self._stopping:  # noqa: ASYNC110 (another thread sets it)
                await trio.sleep(WAKE_S)
            nursery.cancel_scope.cancel()

    async def _read(self, messages: AsyncIterable[object]) -> None:
        async for message in messages:
            if isinstance(message, TickEvent):
                if (earlier := self._ticks.pop(message.instrument_id, None)) is not None:
                    self._skip(earlier)
                self._ticks[message.instrument_id] = message
            else:
                self._changes.append(True)
            self._news.set()
