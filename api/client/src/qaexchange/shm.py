"""Reads market data from a local node's shared-memory file instead of the socket (`SocketSettings.shared_memory`).

A subscription starts on the socket, which sends the current state. It switches to the file once the file has the very
message that the socket delivered last, so the switch loses and duplicates nothing. If records are missed or the node's
heartbeat stops, the subscription falls back to the socket and switches again later.

Only one of the two streams is read at a time. Positions cannot merge them, because a bust or a restore lowers those.
"""

from __future__ import annotations

import logging
from collections import deque
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Protocol

import msgspec
import trio

from qaexchange.market_file import MarketFile, Missed, newest
from qaexchange.websocket import wire
from qaexchange.websocket.bar_feed import BarFeed
from qaexchange.websocket.book import BookMirror
from qaexchange.websocket.feed import Feed, FeedKey, keys_of
from qaexchange.websocket.trade_feed import TradeFeed

BOOK_DEPTH: Final = 10  # depth of the books in the file
KLINE_PERIOD: Final = "1m"  # period of the bars in the file; other depths and periods stay on the socket
HELD_MAX: Final = 1_000
RECORDS_AT_A_TIME: Final = 500  # records read before yielding to the event loop
LOOK_S: Final = 0.25
MARKET: Final = frozenset(("orderbook", "tick", "last_price", "trades", "kline"))

log = logging.getLogger("qaexchange.client.nearby")

ChannelMessage = wire.BookSnapshot | wire.BookDelta | wire.FeedMessage
Mark = tuple[int, ...]  # identifies a state of a book


class Socket(Protocol):
    """The part of `Subscriptions` that the shared-memory reader uses."""

    books: dict[str, BookMirror]
    feeds: dict[FeedKey, Feed]

    def deliver(self, message: ChannelMessage) -> None: ...

    def begin(self, key: FeedKey) -> None:
        """Subscribe over the WebSocket to the market data channel identified by `key`."""
        ...

    def end(self, key: FeedKey) -> None:
        """Mute on the WebSocket the market data channel identified by `key`."""
        ...


@dataclass(slots=True)
class _Source:
    """Tracks whether a subscription is read from the WebSocket or from shared memory, and how far it has been read."""

    listener: BookMirror | Feed
    from_file: bool = False  # True if served from the file, False if from the socket
    last: Mark | ChannelMessage | None = None  # the mark of the last message from the socket
    file_index: int = 0  # the log index of the last message from the file
    held: deque[tuple[Mark | ChannelMessage, ChannelMessage]] = field(default_factory=lambda: deque(maxlen=HELD_MAX))


class SharedMemoryReader:
    def __init__(self, path: str, socket: Socket) -> None:
        self._path = Path(path)
        self._socket = socket
        self._decoder = wire.MessageDecoder(events=False)
        self._sources: dict[FeedKey, _Source] = {}
        self._keys: dict[bytes, FeedKey] = {}  # by topic
        self._last_problem = ""

    @property
    def count(self) -> int:
        """The number of subscriptions that are read from the shared-memory file."""
        return sum(self.serves(key) for key in list(self._sources))

    def serves(self, key: FeedKey) -> bool:
        source = self._source(key)
        return source is not None and source.from_file

    def from_socket(self, message: ChannelMessage) -> None:
        key = _key_of(message)
        source = self._source(key) if key[0] in MARKET else None
        if source is None:
            self._socket.deliver(message)
            return
        if source.from_file:
            return
        if isinstance(message, wire.TickEvent | wire.LastPriceEvent) and message.log_index < source.file_index:
            return  # it was on its way before the socket was muted
        self._socket.deliver(message)
        source.last = _mark_of(message)
        self._switch_to_file(key, source)

    def reconnected(self, *, is_same_exchange: bool) -> None:
        """Prepare for a new connection. The file that was read so far does not belong to another exchange."""
        if not is_same_exchange:
            self._fall_back_to_socket()
        for source in self._sources.values():
            source.last = None
            source.file_index = 0

    def back(self, key: FeedKey) -> None:
        """Record that a subscription is read from the WebSocket again, instead of from shared memory."""
        source = self._sources.get(key)
        if source is not None:
            source.from_file = False
            source.held.clear()

    async def run(self) -> None:
        """Read the shared-memory file until cancelled. If the node that writes it stops, look for another node's
        file.
        """
        while True:
            file = self._open()
            if file is not None:
                try:
                    await self._follow(file)
                finally:
                    file.close()
                self._fall_back_to_socket()
            await trio.sleep(LOOK_S)

    def _open(self) -> MarketFile | None:
        try:
            file = newest(self._path, passive=True)
            problem = "" if file is not None else f"no node is publishing market data in {self._path}"
        except (OSError, ValueError) as error:
            file, problem = None, str(error)
        if problem and problem != self._last_problem:
            log.warning("%s; using the socket instead", problem)
        self._last_problem = problem
        return file

    async def _follow(self, file: MarketFile) -> None:
        """Deliver messages from the shared-memory file until the node that writes it stops sending heartbeats."""
        while file.alive:
            with trio.move_on_after(LOOK_S):
                await file.wait()
            more = True
            while more:
                more = self._read(file)
                await trio.lowlevel.checkpoint()

    def _read(self, file: MarketFile) -> bool:
        """Process one batch of market data records from the shared-memory file. Return True if there may be more."""
        try:
            for number, (topic, message) in enumerate(file.read(), 1):
                self._from_file(topic, message)
                if number == RECORDS_AT_A_TIME:
                    return True
        except Missed:
            log.info("missed records in %s; resynchronizing over the socket", file.path)
            self._fall_back_to_socket()
            return True
        return False

    def _from_file(self, topic: bytes, content: bytes) -> None:
        key = self._keys.get(topic)
        if key is None:
            channel, instrument_id, *period = topic.decode().split(" ")
            key = self._keys[topic] = (channel, instrument_id, period[0] if period else "")
        source = self._source(key)
        if source is None:
            return
        try:
            messages = self._decoder.decode(content)
        except msgspec.DecodeError:
            log.exception("could not decode a message for %s", key)
            return
        for message in messages:
            assert isinstance(message, ChannelMessage)
            if source.from_file:
                self._deliver(source, message)
                continue
            mark = _mark_of(message)
            source.held.append((mark, message))
            if mark == source.last:
                self._switch_to_file(key, source)

    def _switch_to_file(self, key: FeedKey, source: _Source) -> None:
        """Switch a subscription to the shared-memory file, if that has had the WebSocket's last message."""
        listener = source.listener
        if isinstance(listener, BookMirror) and not listener.ready:
            return  # the book is waiting for a snapshot, so earlier deltas are useless
        if isinstance(listener, BarFeed | TradeFeed) and listener._held is not None:
            return  # it is still fetching what it has missed
        marks = [mark for mark, _ in source.held]
        if source.last is None or source.last not in marks:
            return
        later = list(source.held)[marks.index(source.last) + 1 :]
        source.held.clear()
        source.last = None
        source.from_file = True
        self._socket.end(key)
        for _, message in later:
            self._deliver(source, message)

    def _deliver(self, source: _Source, message: ChannelMessage) -> None:
        source.file_index = getattr(message, "log_index", 0)
        self._socket.deliver(message)

    def _fall_back_to_socket(self) -> None:
        for key, source in list(self._sources.items()):
            was_served = self.serves(key)
            self.back(key)
            if was_served:
                if isinstance(source.listener, TradeFeed):
                    source.listener.interrupt()
                self._socket.begin(key)

    def _source(self, key: FeedKey) -> _Source | None:
        """Return the state of a subscription that the shared-memory file can serve.

        Return None if the client is not subscribed, or wants a different book depth than the file has.
        """
        channel, instrument_id, _ = key
        listener: BookMirror | Feed | None
        if channel == "orderbook":
            listener = self._socket.books.get(instrument_id)
            if listener is not None and listener.depth != BOOK_DEPTH:
                listener = None
        else:
            listener = self._socket.feeds.get(key)
        if listener is None:
            self._sources.pop(key, None)
            return None
        source = self._sources.get(key)
        if source is None or source.listener is not listener:
            source = self._sources[key] = _Source(listener)
        return source


def _key_of(message: ChannelMessage) -> FeedKey:
    if isinstance(message, wire.BookSnapshot | wire.BookDelta):
        return "orderbook", message.instrument_id, ""
    return keys_of(message)[0]


def _mark_of(message: ChannelMessage) -> Mark | ChannelMessage:
    """Return what is equal if the socket and the file have the same message. A conflated delta has other levels."""
    if isinstance(message, wire.BookSnapshot | wire.BookDelta):
        return message.seq, message.checksum
    return message
