"""`AsyncTradingSocket`, which passes each call to a `TradingSocket` in the trio thread."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Sequence
from functools import partial, wraps
from typing import Any, Concatenate, ParamSpec, TypeVar

from qaexchange import forks
from qaexchange.aio import bridge
from qaexchange.aio.streams import AsyncEvents, AsyncFeed, BookCopy
from qaexchange.models import OrderRequest
from qaexchange.websocket.book import BookMirror
from qaexchange.websocket.feed import Channel, Feed
from qaexchange.websocket.ticket import Ticket
from qaexchange.websocket.trading import TradingSocket

P = ParamSpec("P")
T = TypeVar("T")


def _bridged(
    method: Callable[Concatenate[TradingSocket, P], Awaitable[T]],
) -> Callable[Concatenate[AsyncTradingSocket, P], Coroutine[Any, Any, T]]:
    @wraps(method)
    async def call(self: AsyncTradingSocket, /, *args: P.args, **kwargs: P.kwargs) -> T:
        return await self._call(lambda: method(self._socket, *args, **kwargs))

    return call


def _forwarded(name: str) -> Any:
    return property(lambda self: getattr(self._socket, name), doc=getattr(TradingSocket, name).__doc__)


class AsyncTicket:
    """A `Ticket` for asyncio. After a cancelled `wait`, the next one still returns the results."""

    def __init__(self, ticket: Ticket, socket: AsyncTradingSocket) -> None:
        self._ticket = ticket
        self._socket = socket

    async def wait(self) -> list[Any]:
        """Wait for all results and return them in request order."""
        return await self._socket._call(self._ticket.wait)

    async def one(self) -> Any:
        """Wait for the result of a single request, and raise it if it is a ClientError."""
        return await self._socket._call(self._ticket.one)

    @property
    def latency_s(self) -> float | None:
        """The time from `begin` to the last response, or None until then."""
        return self._ticket.latency_s


class AsyncTradingSocket:
    """A `TradingSocket` for asyncio, with the same calls. Open one with `AsyncClient.open_socket`.

    Cancelling a call only stops the wait for it. Its order is executed at most once, and `events` reports it.
    """

    def __init__(self, socket: TradingSocket, close: Callable[[], Awaitable[None]]) -> None:
        self._socket = socket
        self._close = close
        self._generation = forks.generation
        self._events = AsyncEvents(socket.events)
        self._feeds: dict[Feed, AsyncFeed] = {}  # these two are used only in the trio thread
        self._books: dict[tuple[str, int], BookCopy] = {}  # by instrument and depth

    submit = _bridged(TradingSocket.submit)
    submit_many = _bridged(TradingSocket.submit_many)
    send_many = _bridged(TradingSocket.send_many)
    cancel = _bridged(TradingSocket.cancel)
    modify = _bridged(TradingSocket.modify)
    cancel_all = _bridged(TradingSocket.cancel_all)
    query_account = _bridged(TradingSocket.query_account)
    query_position = _bridged(TradingSocket.query_position)
    query_order = _bridged(TradingSocket.query_order)
    query_orders = _bridged(TradingSocket.query_orders)
    query_trades = _bridged(TradingSocket.query_trades)
    unsubscribe_orderbook = _bridged(TradingSocket.unsubscribe_orderbook)
    wait_connected = _bridged(TradingSocket.wait_connected)
    wait_disconnected = _bridged(TradingSocket.wait_disconnected)

    url: str = _forwarded("url")
    connected: bool = _forwarded("connected")
    reconnects: int = _forwarded("reconnects")
    resent: int = _forwarded("resent")
    in_flight: int = _forwarded("in_flight")
    ignored: int = _forwarded("ignored")
    shared_memory_subscriptions: int = _forwarded("shared_memory_subscriptions")

    @property
    def events(self) -> AsyncEvents:
        """The user's trade, order and account events, delivered once and in order even across reconnects."""
        return self._events

    async def begin(self, requests: Sequence[OrderRequest], *, timeout_s: float | None = None) -> AsyncTicket:
        """Send one frame of requests without waiting for the results, like `TradingSocket.begin`."""
        return AsyncTicket(await self._call(partial(self._socket.begin, list(requests), timeout_s=timeout_s)), self)

    async def subscribe(
        self, channel: Channel, instrument_id: str = "", *, period: str = "1m", shared: bool = False
    ) -> AsyncFeed:
        """Subscribe to a channel and return its feed, like `TradingSocket.subscribe`."""
        (feed,) = await self.subscribe_many(channel, [instrument_id], period=period, shared=shared)
        return feed

    async def subscribe_many(
        self, channel: Channel, instrument_ids: str | Iterable[str], *, period: str = "1m", shared: bool = False
    ) -> list[AsyncFeed]:
        """Do the same as `subscribe` in one request, for a list of names, or names separated by commas."""

        async def subscribe() -> list[AsyncFeed]:
            feeds = await self._socket.subscribe_many(channel, instrument_ids, period=period, shared=shared)
            return [self._reader_of(feed) for feed in feeds]

        return await self._call(subscribe)

    async def unsubscribe(self, feed: AsyncFeed) -> None:
        """Unsubscribe from a feed. Iteration stops after the buffered messages."""

        async def unsubscribe() -> None:
            self._feeds.pop(feed._feed, None)
            await self._socket.unsubscribe(feed._feed)

        await self._call(unsubscribe)

    async def subscribe_orderbook(
        self, instrument_id: str, *, depth: int = 10, timeout_s: float | None = None
    ) -> BookMirror:
        """Return a live copy of an order book, which the current event loop updates."""
        (book,) = await self.subscribe_orderbooks([instrument_id], depth=depth, timeout_s=timeout_s)
        return book

    async def subscribe_orderbooks(
        self, instrument_ids: str | Iterable[str], *, depth: int = 10, timeout_s: float | None = None
    ) -> list[BookMirror]:
        """Do the same as `subscribe_orderbook` in one request, for a list of names, or names separated by commas."""
        loop = asyncio.get_running_loop()

        async def subscribe() -> list[BookMirror]:
            books = await self._socket.subscribe_orderbooks(instrument_ids, depth=depth, timeout_s=timeout_s)
            return [self._copy_of(book, loop) for book in books]

        return await self._call(subscribe)

    async def aclose(self) -> None:
        """Close the socket. Unanswered commands fail with OutcomeUnknown if they were sent."""
        await self._call(self._close)

    def _call(self, function: Callable[[], Awaitable[T]]) -> Awaitable[T]:
        forks.refuse_inherited(self._generation)
        return bridge.call(function)

    def _reader_of(self, feed: Feed) -> AsyncFeed:
        if feed not in self._feeds:
            self._feeds[feed] = AsyncFeed(feed)
        return self._feeds[feed]

    def _copy_of(self, book: BookMirror, loop: asyncio.AbstractEventLoop) -> BookMirror:
        copy = self._books.get((book.instrument_id, book.depth))
        if copy is None or copy.source is not book:
            copy = self._books[book.instrument_id, book.depth] = BookCopy(book, loop)
        return copy
