"""Ticks for vn.py, each combining an instrument's daily statistics with five levels of its order book."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Final

import trio

from qaexchange.errors import ClientError
from qaexchange.models import Instrument, Level
from qaexchange.rest import TrioClient
from qaexchange.vnpy.translation import LEVELS
from qaexchange.websocket.book import BookMirror
from qaexchange.websocket.feed import BUFFER_MAX
from qaexchange.websocket.trading import TradingSocket
from qaexchange.websocket.wire import FeedMessage, TickEvent

PACE_S: Final = 0.1  # minimum interval between an instrument's ticks, because vn.py's event queue is unbounded
BACKLOG_MAX: Final = 100_000  # ticks waiting in vn.py, from which on the snapshots of a recording are paced too

Tell = Callable[[TickEvent, list[Level], list[Level], Instrument | None], None]


class Quotes:
    """Passes market data ticks to vn.py. Call `follow` for each instrument, and keep `run` running in a task.

    Every snapshot of a recording is passed on at once. Other changes are merged, and passed on every `PACE_S` seconds.
    """

    def __init__(self, client: TrioClient, socket: TradingSocket, tell: Tell) -> None:
        self._socket = socket
        self.backlog: Callable[[], int] = lambda: 0  # the number of ticks that vn.py has not handled yet
        self._client = client
        self._publish = tell
        self._followed: set[str] = set()
        self._terms: dict[str, Instrument] = {}
        self._days: dict[str, TickEvent] = {}
        self._books: dict[str, BookMirror] = {}
        # The log index, bids and asks of the played ticks that wait in each feed
        self._played: dict[str, deque[tuple[int, list[Level], list[Level]]]] = {}
        self._waited: dict[str, TickEvent] = {}
        self._told: dict[str, object] = {}  # the content of each instrument's last tick
        self._changed: dict[str, None] = {}
        self._woken = trio.Event()

    async def follow(self, instrument_id: str) -> None:
        """Subscribe to an instrument's market data until the socket closes. Raises ClientError if it does not exist."""
        feed = await self._socket.subscribe("tick", instrument_id, shared=True)  # it may be followed already
        instrument_id = feed.key[1]  # the full id, with the exchange prefix
        if instrument_id in self._followed:
            return
        self._followed.add(instrument_id)
        try:
            book = self._books[instrument_id] = await self._socket.subscribe_orderbook(instrument_id, depth=LEVELS)
        except ClientError:
            self._followed.discard(instrument_id)
            raise
        played = self._played[instrument_id] = deque(maxlen=BUFFER_MAX)
        feed.on_arrival = partial(self._keep_book, book)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch, book)
            async for day in feed:
                assert isinstance(day, TickEvent)
                before = self._days.get(instrument_id)
                if before is None or day.volume < before.volume or day.pre_close != before.pre_close:
                    self._terms.pop(instrument_id, None)  # a new trading day has new price limits
                if instrument_id not in self._terms:
                    await self._renew(instrument_id)
                self._days[instrument_id] = day
                while played and played[0][0] <= day.log_index:
                    index, bids, asks = played.popleft()
                    if index == day.log_index and self.backlog() < BACKLOG_MAX:
                        self._tell(day, bids, asks)
                self._wake(instrument_id)
            nursery.cancel_scope.cancel()

    async def run(self) -> None:
        """Pass market data ticks to vn.py until cancelled, at most one per instrument every `PACE_S` seconds."""
        while True:
            await self._woken.wait()
            self._woken = trio.Event()
            changed, self._changed = self._changed, {}
            for instrument_id in changed:
                day, book = self._days.get(instrument_id), self._books[instrument_id]
                if day is None or not book.ready or self._played[instrument_id]:
                    continue  # a tick will follow
                if instrument_id not in self._terms:
                    continue  # its price limits would be 0; their arrival wakes this task
                if day.played and book.log_index > day.log_index and self._waited.get(instrument_id) is not day:
                    self._waited[instrument_id] = day  # this may be the book of the next snapshot, so wait for its tick
                    self._wake(instrument_id)
                else:
                    self._tell(day, book.bids, book.asks)
            await trio.sleep(PACE_S)

    def update_terms(self, terms: Instrument) -> None:
        """Send vn.py a tick if the price limits of a subscribed instrument have changed, even if nothing has traded."""
        before = self._terms.get(terms.instrument_id)
        if terms.instrument_id in self._days:
            self._terms[terms.instrument_id] = terms
            if before is None or (before.upper_limit, before.lower_limit) != (terms.upper_limit, terms.lower_limit):
                self._wake(terms.instrument_id)

    def _keep_book(self, book: BookMirror, day: FeedMessage) -> None:
        """Copy the book that belongs to a played tick, because it may have moved on by the time the tick is read."""
        if isinstance(day, TickEvent) and day.played and book.ready:
            self._played[book.instrument_id].append((day.log_index, book.bids, book.asks))

    def _tell(self, day: TickEvent, bids: list[Level], asks: list[Level]) -> None:
        terms = self._terms.get(day.instrument_id)
        shown = day, bids, asks, None if terms is None else (terms.lower_limit, terms.upper_limit)
        if shown != self._told.get(day.instrument_id):
            self._told[day.instrument_id] = shown
            self._publish(day, bids, asks, terms)

    async def _renew(self, instrument_id: str) -> None:
        try:
            self._terms[instrument_id] = await self._client.instrument(instrument_id)
        except ClientError:
            pass  # retried on the next tick

    async def _watch(self, book: BookMirror) -> None:
        while not book.closed:
            await book.changed()
            self._wake(book.instrument_id)

    def _wake(self, instrument_id: str) -> None:
        self._changed[instrument_id] = None
        self._woken.set()
