"""`TradingSocket`: orders, queries, private events and order books over `/ws`.

After a reconnect, unanswered requests are resent in their original order and with the same ids, until they are answered
or time out. The ids are idempotency keys, so a resent order is executed at most once.
"""

from __future__ import annotations

import warnings
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, TypeVar

import msgspec
import trio
from msgspec import UNSET

from qaexchange import errors
from qaexchange.arguments import checked
from qaexchange.models import (
    Account,
    Cancel,
    CancelAll,
    CancelAllResult,
    Modify,
    NewOrder,
    Order,
    OrderPage,
    OrderRequest,
    OrderResult,
    Position,
    TradePage,
)
from qaexchange.websocket.book import BookMirror
from qaexchange.websocket.feed import Channel, Feed, FeedKey
from qaexchange.websocket.reconnect import ReconnectingSocket
from qaexchange.websocket.stream import PrivateEvents
from qaexchange.websocket.subscriptions import book_key, subscription
from qaexchange.websocket.ticket import Query, Ticket

T = TypeVar("T")
_NEED_INSTRUMENT: Final = ("tick", "last_price", "kline", "trades")


def _names(instrument_ids: str | Iterable[str]) -> list[str]:
    if isinstance(instrument_ids, str):
        return instrument_ids.replace(",", " ").split()
    return list(instrument_ids)


def _ended_feed(key: FeedKey) -> Feed:
    feed = Feed(key)
    feed.close(StopAsyncIteration())
    return feed


class _IgnoredData(msgspec.Struct):
    """A placeholder type for response data that the client ignores."""


class _Subscribed(msgspec.Struct):
    instruments: list[str]


class _Positions(msgspec.Struct):
    positions: list[Position]


class TradingSocket:
    """A WebSocket for trading that reconnects automatically. Open one with `TrioClient.open_socket`.

        async with client.open_socket() as socket:
            result = await socket.submit(NewOrder(account_id, "cu", "BUY", "OPEN", 1, Decimal(70000)))
            async for event in socket.events: ...

    Any number of tasks may share a socket. A request's `timeout_s` overrides the client's. Single requests raise the
    exceptions in `qaexchange.errors`, and batch requests return them in place of results.
    """

    def __init__(self, connection: ReconnectingSocket) -> None:
        self._connection = connection
        self._pending = connection.pending
        self._subscriptions = connection.subscriptions
        self._book_ids: dict[str, str] = {}  # full instrument id for each subscribed short name or product code

    # Orders

    async def submit(self, order: NewOrder, *, timeout_s: float | None = None) -> OrderResult:
        """Submit an order. Raises a ClientError such as Rejected, NotFound, Unavailable or OutcomeUnknown."""
        return await self._one(order, timeout_s)

    async def submit_many(
        self, orders: Sequence[NewOrder], *, timeout_s: float | None = None
    ) -> list[OrderResult | errors.ClientError]:
        """Submit orders in as few frames as possible, and return a result or an error for each, in order."""
        return await self.send_many(orders, timeout_s=timeout_s)

    async def send_many(self, requests: Sequence[OrderRequest], *, timeout_s: float | None = None) -> list[Any]:
        """Execute a mix of orders, cancels and modifications in sequence, and return a result or an error for each."""
        tickets: list[Ticket] = []
        failure: errors.ClientError | None = None
        try:
            for part in self._pending.split(requests):
                tickets.append(await self.begin(part, timeout_s=timeout_s))  # noqa: PERF401 (an error keeps the others)
        except errors.ClientError as error:
            if not tickets:
                raise
            failure = error  # it applies only to the requests that were not sent
        results: list[Any] = []
        for ticket in tickets:
            results += await ticket.wait()
        return results + [failure] * (len(requests) - len(results))

    async def begin(self, requests: Sequence[OrderRequest], *, timeout_s: float | None = None) -> Ticket:
        """Send one frame of requests without waiting for the results, which `Ticket.wait` returns.

        A socket's frames are executed in `begin` order, except that orders rejected by an overloaded node are retried
        later, so cancels and queries can overtake them. This call blocks only while `in_flight_max` requests are
        unanswered. Raises BadRequest if the frame would exceed `frame_bytes_max`.
        """
        return await self._pending.begin(requests, timeout_s, is_array=True)

    async def cancel(
        self, account_id: str, order_id: str, *, timeout_s: float | None = None, request_id: str | None = None
    ) -> OrderResult:
        """Cancel a live order. Raises Rejected (3002) if it is finished, or NotFound if it is not yours."""
        return await self._one(Cancel(account_id, order_id, request_id or UNSET), timeout_s)

    async def modify(self, modify: Modify, *, timeout_s: float | None = None) -> OrderResult:
        """Change the price or total volume of a live limit order. Only reducing the volume keeps its time priority."""
        return await self._one(modify, timeout_s)

    async def cancel_all(
        self,
        account_id: str,
        instrument_id: str | None = None,
        *,
        timeout_s: float | None = None,
        request_id: str | None = None,
    ) -> CancelAllResult:
        """Cancel all live orders of an account, optionally in one instrument only."""
        request = CancelAll(account_id, instrument_id or UNSET, request_id or UNSET)
        result: CancelAllResult = await (await self._pending.begin([request], timeout_s, is_array=False)).one()
        return result

    # Queries

    async def query_account(self, account_id: str, *, timeout_s: float | None = None) -> Account:
        """Return an account's funds, reflecting every command already acknowledged on this socket."""
        return await self._ask("query_account", Account, timeout_s, account_id=account_id)

    async def query_position(
        self, account_id: str, instrument_id: str | None = None, *, timeout_s: float | None = None
    ) -> list[Position]:
        """Return an account's positions, optionally in one instrument only."""
        answer = await self._ask(
            "query_position", _Positions, timeout_s, account_id=account_id, instrument_id=instrument_id
        )
        return answer.positions

    async def query_order(self, account_id: str, order_id: str, *, timeout_s: float | None = None) -> Order:
        """Return one of your orders."""
        return await self._ask("query_order", Order, timeout_s, account_id=account_id, order_id=order_id)

    async def query_orders(
        self,
        account_id: str,
        *,
        alive: bool | None = None,
        page: int = 1,
        page_size: int = 50,
        timeout_s: float | None = None,
    ) -> OrderPage:
        """Return a page of an account's orders, newest first. `alive` selects only live or only finished orders."""
        return await self._ask(
            "query_orders", OrderPage, timeout_s, account_id=account_id, alive=alive, page=page, page_size=page_size
        )

    async def query_trades(
        self, account_id: str, *, page: int = 1, page_size: int = 50, timeout_s: float | None = None
    ) -> TradePage:
        """Return a page of an account's trades, newest first."""
        return await self._ask(
            "query_trades", TradePage, timeout_s, account_id=account_id, page=page, page_size=page_size
        )

    # Subscriptions

    @property
    def events(self) -> PrivateEvents:
        """The user's trade, order and account events, delivered once and in order even across reconnects.

        Read them with `async for event in socket.events`.
        """
        return self._connection.events

    async def subscribe_orderbook(
        self, instrument_id: str, *, depth: int = 10, timeout_s: float | None = None
    ) -> BookMirror:
        """Return a live copy of an order book, maintained across reconnects until `unsubscribe_orderbook`.

        A socket keeps one copy per instrument and depth. `depth` is 1, 5, 10, 20 or 50. Raises NotFound or BadRequest.
        """
        (mirror,) = await self.subscribe_orderbooks([instrument_id], depth=depth, timeout_s=timeout_s)
        return mirror

    async def subscribe_orderbooks(
        self, instrument_ids: str | Iterable[str], *, depth: int = 10, timeout_s: float | None = None
    ) -> list[BookMirror]:
        """Do the same as `subscribe_orderbook` in one request, for a list of names, or names separated by commas."""
        depth = checked(depth, "depth")
        names = _names(instrument_ids)
        subscriptions = self._subscriptions
        books: list[BookMirror] = []

        def answered(answer: _Subscribed | errors.ClientError) -> None:
            if isinstance(answer, _Subscribed):
                for name, full in zip(names, answer.instruments, strict=True):
                    self._book_ids[name.casefold()] = full
                    books.append(subscriptions.add_book(full, depth))
            elif isinstance(answer, errors.Unavailable | errors.OutcomeUnknown):  # the node may still lower a depth
                subscriptions.renew(book_key(name) for name, book in subscriptions.books.items() if book.depth > depth)

        wanted = {"channels": ["orderbook"], "instruments": names, "depth": depth}
        await self._change("subscribe", wanted, answered, timeout_s)
        return books

    async def unsubscribe_orderbook(self, instrument_id: str, *, timeout_s: float | None = None) -> None:
        """Close an instrument's order books, of every depth."""
        instrument_id = self._book_ids.pop(instrument_id.casefold(), instrument_id)
        if instrument_id not in self._connection.books:
            short = f".{instrument_id}".casefold()
            alike = [full for full in self._connection.books if f".{full}".casefold().endswith(short)]
            instrument_id = alike[0] if len(alike) == 1 else instrument_id
        if instrument_id in self._connection.books:
            key = book_key(instrument_id)
            self._subscriptions.remove(key)
            await self._change("unsubscribe", subscription(key), lambda _: self._subscriptions.renew([key]), timeout_s)

    async def subscribe(
        self, channel: Channel, instrument_id: str = "", *, period: str = "1m", shared: bool = False
    ) -> Feed:
        """Subscribe to a channel and return its `Feed`.

        Each call returns a feed of its own, which has every message. All calls with `shared=True` return the same feed
        of a channel and instrument, and each of its messages goes to one of its readers.

        `tick`, `last_price`, `trades` and `kline` need an instrument; `period` is 3s, 1m, 5m, 15m, 30m, 60m or 1d.
        `announcements`, `conditional` (changes to your conditional orders) and `notices` (margin calls, liquidations
        and expiries in your accounts) take none. Administrators can also use `orders` (all users' orders, in one
        instrument or all) and `risk` (alerts and liquidations).

        Raises NotFound, BadRequest or Forbidden.
        """
        (feed,) = await self.subscribe_many(channel, [instrument_id], period=period, shared=shared)
        return feed

    async def subscribe_many(
        self, channel: Channel, instrument_ids: str | Iterable[str], *, period: str = "1m", shared: bool = False
    ) -> list[Feed]:
        """Do the same as `subscribe` in one request, for a list of names, or names separated by commas."""
        names = _names(instrument_ids)
        if str(channel) == "orderbook":
            warnings.warn("an orderbook feed has no messages; use subscribe_orderbook", RuntimeWarning, stacklevel=2)
            return [_ended_feed((channel, name, "")) for name in names]
        if all(names) or not any(names):
            return await self._subscribe_all(channel, names, period, shared)
        named = iter(await self._subscribe_all(channel, [name for name in names if name], period, shared))
        if channel in _NEED_INSTRUMENT:
            warnings.warn(
                f"a name is empty, so its {channel} feed ends without a message", RuntimeWarning, stacklevel=2
            )
            unnamed = _ended_feed((channel, "", ""))
        else:
            unnamed = await self.subscribe(channel, shared=shared)
        return [next(named) if name else unnamed for name in names]

    async def _subscribe_all(self, channel: Channel, names: Sequence[str], period: str, shared: bool) -> list[Feed]:
        subscriptions = self._subscriptions
        sources = subscriptions.feeds
        if channel != "kline":
            period = ""
        new = [name for name in dict.fromkeys(names) if (channel, name, period) not in sources]
        if not new:
            return [sources[channel, name, period]._add_reader(shared=shared) for name in names]
        now_ns = await self._connection.exchange_time_ns() if channel == "kline" else None
        feeds: list[Feed] = []
        is_awaited = True

        def answered(answer: _Subscribed | errors.ClientError) -> None:
            if not is_awaited or isinstance(answer, errors.ClientError):
                return
            full_ids = dict(zip(new, answer.instruments or [""], strict=True))  # messages use the full instrument id
            for name in names:
                key = channel, full_ids.get(name, name), period
                if name in full_ids:
                    subscriptions.add_feed(key, now_ns)
                elif key not in sources:  # another task has unsubscribed meanwhile
                    subscriptions.add_feed(key, now_ns)
                    subscriptions.begin(key)
                feeds.append(sources[key]._add_reader(shared=shared))
            subscriptions.deliver_early_notices()

        wanted = subscription((channel, "", period)) | {"instruments": [name for name in new if name]}
        try:
            await self._change("subscribe", wanted, answered)
        finally:
            is_awaited = False
        return feeds

    async def unsubscribe(self, feed: Feed) -> None:
        """Close a feed. Iteration stops after the buffered messages. Other feeds of its channel continue."""
        sources = self._subscriptions.feeds
        source = sources.get(feed.key)
        if source is None or feed not in source._readers:
            return
        source._readers.remove(feed)
        feed.close(StopAsyncIteration())
        if source._readers:
            return
        self._subscriptions.remove(feed.key)
        channel, instrument_id, _ = feed.key

        def affected() -> list[FeedKey]:
            """Return what the node also drops: every K-line period, and without an instrument the whole channel."""
            return [key for key in sources if key[0] == channel and instrument_id in ("", key[1])]

        if instrument_id and affected():
            return
        wanted = subscription((channel, instrument_id, ""))
        await self._change("unsubscribe", wanted, lambda _: self._subscriptions.renew(affected()))
        if not instrument_id:
            for key in affected():  # return only once they are back
                await self._ask("subscribe", _IgnoredData, None, **subscription(key))

    async def _change(
        self, kind: str, fields: dict[str, Any], answered: Callable[[Any], None], timeout_s: float | None = None
    ) -> None:
        """Send `subscribe` or `unsubscribe`. `answered` gets the reply or the error before the next message is handled,
        even if the caller has been cancelled.
        """
        ticket = await self._pending.begin([Query(kind, checked(fields, kind), _Subscribed)], timeout_s, is_array=False)
        ticket.on_results = lambda results: answered(results[0])
        await ticket.one()

    # Connection state

    @property
    def url(self) -> str:
        """The URL of the node that this socket is connected to, or was last connected to."""
        return self._connection.url

    @property
    def connected(self) -> bool:
        """True while connected to the leader and authenticated."""
        return self._connection.link is not None

    @property
    def reconnects(self) -> int:
        """The number of times that this socket has reconnected."""
        return self._connection.reconnects

    @property
    def resent(self) -> int:
        """The number of request frames that this socket has sent again as retries, with the same ids."""
        return self._pending.resent

    @property
    def in_flight(self) -> int:
        """The number of unanswered requests."""
        return self._pending.load

    @property
    def ignored(self) -> int:
        """The number of messages ignored because this client does not know their type."""
        return self._connection.decoder.ignored

    @property
    def shared_memory_subscriptions(self) -> int:
        """The number of subscriptions currently served from shared memory instead of the socket."""
        return 0 if self._connection.shm_reader is None else self._connection.shm_reader.count

    async def wait_connected(self) -> None:
        """Wait until the socket is connected and authenticated. If it has ended, raise the error that ended it."""
        while not self.connected:
            if self._pending.ended is not None:
                raise self._pending.ended
            await self._connection.ready.wait()
            await trio.lowlevel.checkpoint()

    async def wait_disconnected(self) -> None:
        """Wait until the current connection is lost. Returns immediately if not connected."""
        await self._connection.lost.wait()

    # Helpers

    async def _one(self, request: OrderRequest, timeout_s: float | None) -> OrderResult:
        result: OrderResult = await (await self._pending.begin([request], timeout_s, is_array=False)).one()
        return result

    async def _ask(self, kind: str, model: type[T], timeout_s: float | None, **fields: Any) -> T:
        query = Query(kind, checked(fields, kind), model)
        answer: T = await (await self._pending.begin([query], timeout_s, is_array=False)).one()
        return answer
