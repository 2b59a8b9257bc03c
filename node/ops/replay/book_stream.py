"""A WebSocket subscription that reports every order book update that the exchange publishes, without merging any.

`TradingSocket` merges messages that arrive together into one update, but the checker needs each of them. This module
opens its own connection from the client's components. `BookMirror` verifies sequence numbers and checksums.
"""

from __future__ import annotations

import ssl
from collections.abc import Callable, Sequence
from decimal import Decimal
from typing import Final

import trio

from node.ops.lobster import Level
from node.ops.replay.published_books import Sides
from qaexchange import TrioClient
from qaexchange.models import Level as PriceLevel
from qaexchange.websocket.book import BookBroken, BookMirror
from qaexchange.websocket.link import Link, LinkLost, open_link
from qaexchange.websocket.wire import AuthResponse, BookDelta, BookSnapshot, LeaderChange, MessageDecoder, message

DEPTH: Final = 10
CONNECT_TIMEOUT_S: Final = 2.0
PAUSE_S: Final = 0.2


class BookStream:
    """A subscription to one instrument's order book, with automatic reconnection.

    It calls `took(log_index, (asks, bids))` for every snapshot and delta. `breaks` counts sequence gaps and checksum
    errors, each of which triggers a new snapshot. `reconnects` counts the connections after the first.
    """

    def __init__(
        self, client: TrioClient, instrument_id: str, tick: Decimal, on_book: Callable[[int, Sides], None]
    ) -> None:
        self._client = client
        self._instrument_id = instrument_id
        self._tick = tick
        self._on_book = on_book
        self._tls = ssl.create_default_context()
        self.log_index = 0  # index of the latest book
        self.messages = 0
        self.breaks = 0
        self.reconnects = -1

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Receive order book updates until cancelled. The task counts as started when the first snapshot arrives."""
        started = False

        def first() -> None:
            nonlocal started
            if not started:
                started = True
                task_status.started()

        while True:
            url = self._client.leader_url
            try:
                await self._watch(url, first)
            except* LinkLost, trio.TooSlowError:
                self._client.route.next(url)
            await trio.sleep(PAUSE_S)

    async def _watch(self, url: str, first: Callable[[], None]) -> None:
        with trio.fail_after(CONNECT_TIMEOUT_S):
            link = await open_link(url, "/ws", self._tls)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(_write, link, nursery.cancel_scope)
                await self._read(link, first)
                nursery.cancel_scope.cancel()
        finally:
            await link.aclose()

    async def _read(self, link: Link, first: Callable[[], None]) -> None:
        """Read order book updates from one connection until the leader changes. Raises LinkLost."""
        decoder = MessageDecoder(events=False)
        mirror = BookMirror(self._instrument_id, DEPTH)
        link.send(message("auth", None, token=self._client.session.token))
        while True:
            for frame in await _receive(link):
                for item in decoder.decode(frame):
                    if isinstance(item, AuthResponse):
                        if not item.success:
                            raise LinkLost("the node rejected the access token")
                        self.reconnects += 1
                        self._subscribe(link)
                    elif isinstance(item, LeaderChange):
                        if item.leader is None or not self._client.route.follow(item.leader.url):
                            raise LinkLost("the node is not the leader")
                        return
                    elif isinstance(item, BookSnapshot | BookDelta):
                        self._take(link, mirror, item)
                        first()

    def _take(self, link: Link, mirror: BookMirror, item: BookSnapshot | BookDelta) -> None:
        self.messages += 1
        before = mirror.seq if mirror.ready else -1
        try:
            if isinstance(item, BookSnapshot):
                mirror.snapshot(item)
            else:
                mirror.delta(item)
        except BookBroken:
            self.breaks += 1
            self._subscribe(link)
            return
        if mirror.ready and (mirror.seq != before or isinstance(item, BookSnapshot)):
            self.log_index = mirror.log_index
            self._on_book(mirror.log_index, (self.levels(mirror.asks), self.levels(mirror.bids)))

    def _subscribe(self, link: Link) -> None:
        link.send(message("subscribe", 0, channels=["orderbook"], instruments=[self._instrument_id], depth=DEPTH))

    def levels(self, side: Sequence[PriceLevel]) -> tuple[Level, ...]:
        """Convert order book levels from the Python client's decimal prices to prices in ticks."""
        return tuple(Level(int(level.price / self._tick), level.volume) for level in side)


async def _write(link: Link, scope: trio.CancelScope) -> None:
    try:
        await link.write_loop()
    except LinkLost:
        scope.cancel()  # otherwise the reader would wait forever


async def _receive(link: Link) -> list[bytes]:
    """Receive the next WebSocket frames. Time out if the node stays silent for two heartbeat intervals."""
    with trio.fail_after(12.0):
        return await link.receive()
