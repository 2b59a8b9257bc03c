"""FIX market data: book snapshots, incremental updates, trades and trading status.

Subscriptions end with the connection, and their messages are not resent. An update is computed once for all
subscribers of the same instrument and depth, and sent by `api.transport.sockets.fanout`. A subscription that skips
updates (`api.fix.conflation`) costs nothing until it catches up, and then gets the net change and every trade.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Final, NamedTuple

from api.access.identity import actions
from api.access.limits import request_cost
from api.access.limits.quote_wait import QuoteWait, batches
from api.base.errors import ApiError, Forbidden
from api.fix import instruments
from api.fix.conflation import Conflation
from api.fix.messages import InvalidMessage, Message, Reason, compose, decimal, join, timestamp
from api.fix.order_messages import text_of
from api.operations.responses.objects import PHASES, Level, trade_id
from api.services.fix_gateway import FixGateway
from api.socket_backend.access import authorize
from api.socket_backend.interface import Backend
from api.socket_backend.queries import Book, MarketSnapshotOf, PrepareQuotes, ResolveInstrument
from api.socket_backend.values import BookUpdate, Caller, Contract, MarketSnapshot, daily_statistics
from api.transport.sockets.cork import CORK
from api.transport.sockets.fanout import Fanout
from api.transport.sockets.feed import SUBSCRIBED_MAX
from node.exchange.types import InstrumentStatus, Phase

DEPTH_MAX: Final = 50  # also what MarketDepth 0 (full book) means
SUBSCRIPTIONS_MAX: Final = SUBSCRIBED_MAX
REPEATS_MAX: Final = 1_000  # subscriptions to a book or a status that the connection already has
TRADES_KEPT: Final = 10_000  # per feed, for subscriptions that skip updates; about 1 MiB
ENTRIES_PER_MESSAGE: Final = 200
BID, OFFER, TRADE = "0", "1", "2"  # values of MDEntryType (269)
STATISTICS: Final = frozenset("45678BC")  # entry types that only snapshots contain
SUBSCRIBE, UNSUBSCRIBE = "1", "2"
REQUEST_TYPES: Final = {kind: kind for kind in "012"}
TRADING_STATUS: Final = {  # SecurityTradingStatus (326)
    Phase.CLOSED: 18,
    Phase.PRE_OPEN: 18,
    Phase.AUCTION_ORDER: 21,
    Phase.AUCTION_NO_CANCEL: 21,
    Phase.AUCTION_MATCH: 22,
    Phase.CONTINUOUS: 17,
    Phase.BREAK: 18,
}


@dataclass(eq=False, slots=True)
class Subscription:
    """A FIX market data subscription to one instrument. If `entry_types` is empty, it is for the trading status
    only.
    """

    send: Callable[[str], None]
    request_id: str
    instrument_id: str
    depth: int = 0
    entry_types: frozenset[str] = frozenset()
    incremental: bool = True
    conflation: Conflation | None = None
    is_repeat: bool = False  # the connection already had a subscription to this order book


class BookChange(NamedTuple):
    """One update of a feed."""

    before: MarketSnapshot
    after: MarketSnapshot
    trades_before: int  # the feed's trade count
    entries: dict[str, list[str]]  # the incremental updates, by entry type
    refreshes: dict[frozenset[str], str]  # a cache of `_snapshot_fields`, by entry types


class Feed:
    """The FIX subscriptions to one order book at one depth, and the book state last sent to them."""

    def __init__(
        self, backend: Backend, gateway: FixGateway, instrument_id: str, depth: int, fanout: Fanout | None = None
    ) -> None:
        self._fanout = fanout or Fanout()
        self._backend = backend
        self._gateway = gateway
        self._depth = depth
        self._market = backend.ask(MarketSnapshotOf(instrument_id, depth))
        self._status = trading_status(gateway, self._market)
        self.topic = Book(instrument_id, depth or None)
        self.subscriptions: dict[Subscription, None] = {}  # those that are up to date
        self.left_out: dict[Subscription, tuple[MarketSnapshot, int]] = {}  # each one's last book and trade count
        self._trades: deque[str] = deque(maxlen=TRADES_KEPT)
        self._trade_count = 0
        self._new_trades: list[str] = []  # not published yet
        self._posted_to = 0  # the fan-out's number after this feed's last message
        self.connections: dict[MarketData, None] = {}

    def watchers(self) -> Iterable[MarketData]:
        return self.connections

    def published(self) -> MarketSnapshot:
        """Return the market to which the feed's next update applies."""
        if self._fanout.holds(self):
            return self._market
        return self._backend.ask(MarketSnapshotOf(self._market.instrument_id, self._depth))

    def touched(self, update: BookUpdate) -> None:
        if self._depth and update.picture is not None:
            self._new_trades += _trades(update)
            self._fanout.offer(self, update, conflate=self._fanout.is_conflating)

    def publish_update(self, update: BookUpdate) -> None:
        assert update.picture is not None
        self._publish(update.picture)

    def redefined(self, instrument_id: str) -> None:
        self._fanout.release(self)
        market = self.published()
        if self._depth:
            self._publish(market)
        elif (status := trading_status(self._gateway, market)) != self._status:
            self._status = status
            self._fanout.post(self, status)

    def _publish(self, market: MarketSnapshot) -> None:
        before, self._market = self._market, market
        trades, self._new_trades = self._new_trades, []
        if not self.left_out and self._fanout.delivered >= self._posted_to:
            self._trades.clear()
        entries = self._entries(before, trades) if self.subscriptions else {}
        if any(entries.values()) or (entries and daily_statistics(before) != daily_statistics(market)):
            self._fanout.post(self, BookChange(before, market, self._trade_count, entries, {}))
            self._posted_to = self._fanout.posted
        self._trade_count += len(trades)
        self._trades += trades

    def deliver(self, subscription: Subscription, change: BookChange | str, connection: MarketData) -> None:
        """Send a subscription an update or a trading status that this feed has posted."""
        conflation, is_charged = subscription.conflation, subscription.is_repeat
        if isinstance(change, str):
            subscription.send(compose("f", (324, subscription.request_id), (325, "Y")) + change)
        elif conflation is None or conflation.admits(is_charged=is_charged):
            self._send(subscription, change)
        else:
            del self.subscriptions[subscription]
            self.left_out[subscription] = change.before, change.trades_before
            conflation.leave_out(subscription, partial(self._catch_up, subscription, connection), is_charged=is_charged)

    def _catch_up(self, subscription: Subscription, connection: MarketData) -> bool:
        """Send a subscription what it has skipped. Return False if it needs trades that are no longer kept."""
        connection.flush()
        before, count = self.left_out[subscription]
        missed = self._trade_count - count
        if not (subscription.incremental and TRADE in subscription.entry_types):
            missed = min(missed, 1)  # it only matters whether there was a trade
        if missed > len(self._trades):
            return False
        del self.left_out[subscription]
        self.subscriptions[subscription] = None
        entries = self._entries(before, list(islice(reversed(self._trades), missed))[::-1])
        self._send(subscription, BookChange(before, self._market, count, entries, {}))
        return True

    def _entries(self, before: MarketSnapshot, trades: list[str]) -> dict[str, list[str]]:
        """Return the incremental updates from `before` to the current order book, by entry type."""
        market, depth = self._market, self._depth
        return {
            TRADE: trades,
            BID: _changes(market, BID, before.bids[:depth], market.bids[:depth]),
            OFFER: _changes(market, OFFER, before.asks[:depth], market.asks[:depth]),
        }

    def _send(self, subscription: Subscription, change: BookChange) -> None:
        entries = change.entries
        if subscription.is_repeat and subscription.conflation is not None:
            subscription.conflation.charge_update()
        wanted = [entry for kind, some in entries.items() if kind in subscription.entry_types for entry in some]
        if not subscription.incremental:
            if wanted or (entries[TRADE] and subscription.entry_types & STATISTICS) or _restates(subscription, change):
                if (fields := change.refreshes.get(subscription.entry_types)) is None:
                    fields = change.refreshes[subscription.entry_types] = _snapshot_fields(subscription, change.after)
                subscription.send(f"W\x01262={subscription.request_id}\x01{fields}")
            return
        for first in range(0, len(wanted), ENTRIES_PER_MESSAGE):
            part = wanted[first : first + ENTRIES_PER_MESSAGE]
            subscription.send(f"X\x01262={subscription.request_id}\x01268={len(part)}\x01{''.join(part)}")


def _restates(subscription: Subscription, change: BookChange) -> bool:
    """Return True if a subscription's statistics have changed without a trade, as at a settlement or a bust."""
    if change.entries[TRADE] or daily_statistics(change.before) == daily_statistics(change.after):
        return False
    return _statistics_entries(subscription, change.before) != _statistics_entries(subscription, change.after)


def _trades(update: BookUpdate) -> list[str]:
    contract, (day, _, time) = update.contract, timestamp(update.time_ns).partition("-")
    return [
        f"279=0\x01269=2\x01278={trade_id(trade.trade_id)}\x0155={contract.instrument_id}\x01"
        f"270={decimal(trade.price_ticks * contract.terms.tick_units)}\x01271={trade.volume}\x01"
        f"272={day}\x01273={time}\x01"
        for trade in update.trades
    ]


def _changes(market: MarketSnapshot, kind: str, before: Sequence[Level], after: Sequence[Level]) -> list[str]:
    """Return the FIX incremental updates for one side of an order book: deletions first, then the rest by price."""
    if before == after:
        return []
    old, new = {level[0]: level for level in before}, {level[0]: level for level in after}
    tick_units, common = market.terms.tick_units, f"269={kind}\x0155={market.instrument_id}\x01270="
    return [f"279=2\x01{common}{decimal(ticks * tick_units)}\x01" for ticks in old if ticks not in new] + [
        f"279={int(ticks in old)}\x01{common}{decimal(ticks * tick_units)}\x01271={lots}\x01346={orders}\x01"
        for ticks, lots, orders in after
        if old.get(ticks) != new[ticks]
    ]


def snapshot(subscription: Subscription, market: MarketSnapshot) -> str:
    """Build a FIX order book snapshot message (MarketDataSnapshotFullRefresh, type W)."""
    return compose("W", (262, subscription.request_id)) + _snapshot_fields(subscription, market)


def _snapshot_fields(subscription: Subscription, market: MarketSnapshot) -> str:
    wanted, tick_units = subscription.entry_types, market.terms.tick_units
    entries = [
        f"269={kind}\x01270={decimal(ticks * tick_units)}\x01271={lots}\x01346={orders}\x01"
        for kind, levels in ((BID, market.bids), (OFFER, market.asks))
        if kind in wanted
        for ticks, lots, orders in levels[: subscription.depth]
    ]
    entries += _statistics_entries(subscription, market)
    return join((55, market.instrument_id), (268, len(entries))) + "".join(entries)


def _statistics_entries(subscription: Subscription, market: MarketSnapshot) -> list[str]:
    wanted, tick_units = subscription.entry_types, market.terms.tick_units
    prices = {
        TRADE: market.last_ticks if market.day_volume else 0,
        "4": market.day_open_ticks,
        "5": market.pre_close_ticks,
        "6": market.pre_settlement_ticks,
        "7": market.day_high_ticks,
        "8": market.day_low_ticks,
    }
    entries = [
        join((269, kind), (270, decimal(ticks * tick_units)))
        for kind, ticks in prices.items()
        if ticks and kind in wanted
    ]
    sizes = {"B": market.day_volume, "C": market.open_interest}
    entries += [join((269, kind), (271, lots)) for kind, lots in sizes.items() if kind in wanted]
    return entries


def trading_status(gateway: FixGateway, market: MarketSnapshot) -> str:
    """Return an instrument's fields for a FIX trading status message (SecurityStatus, type f)."""
    phase, status, tick_units = (
        Phase(gateway.phase(market.instrument_id)),
        InstrumentStatus(market.status),
        market.terms.tick_units,
    )
    if status in (InstrumentStatus.ACTIVE, InstrumentStatus.AUCTION):
        value, text = TRADING_STATUS[phase], PHASES[phase]
    else:
        value, text = 2 if status == InstrumentStatus.SUSPENDED else 18, status.name.lower()
    limits = (
        (332, decimal(market.upper_limit_ticks * tick_units)),
        (333, decimal(market.lower_limit_ticks * tick_units)),
    )
    return join((55, market.instrument_id), (326, value), *limits, (58, text))


class Feeds:
    """The market data feeds that all FIX connections share, one per instrument and book depth.

    They send nothing unless a task runs their `fanout`.
    """

    def __init__(self, backend: Backend, gateway: FixGateway, fanout: Fanout | None = None) -> None:
        self.fanout = fanout or Fanout()
        self.backend = backend
        self.gateway = gateway
        self._feeds: dict[tuple[str, int], Feed] = {}

    def add(self, subscription: Subscription) -> None:
        key = subscription.instrument_id, subscription.depth
        if key not in self._feeds:
            feed = self._feeds[key] = Feed(self.backend, self.gateway, *key, self.fanout)
            self.backend.listen(feed.topic, feed)
        self._feeds[key].subscriptions[subscription] = None

    def of(self, subscription: Subscription) -> Feed:
        return self._feeds[subscription.instrument_id, subscription.depth]

    def remove(self, subscription: Subscription) -> None:
        key = subscription.instrument_id, subscription.depth
        feed = self._feeds[key]
        feed.subscriptions.pop(subscription, None)
        feed.left_out.pop(subscription, None)
        if subscription.conflation is not None:
            subscription.conflation.forget(subscription)
        if not (feed.subscriptions or feed.left_out):
            del self._feeds[key]
            self.backend.leave(feed.topic, feed)


class RequestRejected(Exception):
    """A MarketDataRequest cannot be served. The arguments are its MDReqRejReason (281) and a text."""


class MarketData:
    """Handles the market data requests of one FIX connection. The methods raise InvalidMessage or ApiError."""

    def __init__(
        self, feeds: Feeds, caller: Caller, send: Callable[[str], None], conflation: Conflation | None = None
    ) -> None:
        self._conflation = conflation
        self._feeds = feeds
        self._backend = feeds.backend
        self._caller = caller
        self._send = send
        self._requests: dict[tuple[str, str], list[Subscription]] = {}  # by message type and request id
        self._by_feed: dict[Feed, list[Subscription]] = {}
        self._read_to = 0  # the number of the fan-out's next message
        self._count = 0
        self._quote_wait = QuoteWait()
        self._books: Counter[str] = Counter()  # order book subscriptions by instrument
        self._statuses: Counter[str] = Counter()
        self.by_type: dict[str, Callable[[Message], Iterable[str]]] = {"V": self._market_data, "e": self._status}

    @property
    def has_subscriptions(self) -> bool:
        return self._count > 0

    def close(self) -> None:
        for key in tuple(self._requests):
            self._unsubscribe(key)

    def tell(self) -> None:
        with CORK:
            self._send_until(self._feeds.fanout.round_end)

    def flush(self) -> None:
        """Send the market data that waits for this connection, ahead of its round."""
        self._send_until(self._feeds.fanout.posted)

    def _send_until(self, end: int) -> None:
        start, self._read_to = self._read_to, max(self._read_to, end)
        for feed, change in self._feeds.fanout.messages(self._by_feed, start, end):
            for subscription in self._by_feed[feed]:
                if subscription in feed.subscriptions:
                    feed.deliver(subscription, change, self)

    def broken(self) -> None:
        if self._conflation is not None:
            self._conflation.disconnect("internal error")

    def _contract(self, name: str) -> Contract:
        return self._backend.ask(ResolveInstrument(name))

    def _unsubscribe(self, key: tuple[str, str]) -> None:
        for subscription in self._requests.pop(key, ()):
            feed = self._feeds.of(subscription)
            self._by_feed[feed].remove(subscription)
            if not self._by_feed[feed]:
                del self._by_feed[feed], feed.connections[self]
            self._feeds.remove(subscription)
            self._count -= 1
            counts, name = self._books if subscription.depth else self._statuses, subscription.instrument_id
            counts[name] -= 1
            if not counts[name]:
                del counts[name]

    def _subscribe(self, key: tuple[str, str], subscription: Subscription) -> None:
        if subscription.depth and self._conflation is not None:
            subscription.conflation = self._conflation
            if self._books[subscription.instrument_id]:
                subscription.is_repeat, subscription.send = True, self._conflation.send_charged
        self._requests.setdefault(key, []).append(subscription)
        self.flush()
        self._feeds.add(subscription)
        feed = self._feeds.of(subscription)
        feed.connections[self] = None
        self._by_feed.setdefault(feed, []).append(subscription)
        self._count += 1
        (self._books if subscription.depth else self._statuses)[subscription.instrument_id] += 1

    def _exceeded_limit(self, counts: Counter[str], instrument_ids: Sequence[str]) -> str:
        """Name the limit that more subscriptions to books or statuses would exceed, if any."""
        new = sum(name not in counts for name in instrument_ids)
        if len(counts) + new > SUBSCRIPTIONS_MAX:
            return f"a connection may subscribe to at most {SUBSCRIPTIONS_MAX} instruments"
        if self._count - len(self._books) - len(self._statuses) + len(instrument_ids) - new > REPEATS_MAX:
            return f"a connection may have at most {REPEATS_MAX} subscriptions that repeat another"
        return ""

    async def prepare(self, message: Message, alive: Callable[[], None]) -> None:
        """Wait until the contracts of a request for snapshots or a subscription have current quotes.

        Call `alive` meanwhile, because the client's heartbeats are waiting behind this message.
        """

        async def prepare(instrument_ids: list[str]) -> None:
            await self._backend.do(PrepareQuotes(instrument_ids))
            alive()

        if message.get("263") in ("0", "1") and actions.VIEW_MARKET.admits(self._caller.permissions):
            named = []
            for entry in message.groups.get("146", ()):
                with suppress(ApiError, InvalidMessage):  # the reply names the error
                    named.append(instruments.contract_of(entry, self._contract).instrument_id)
            if message.get("263") == "1":
                return await self._quote_wait.wait(named, prepare)
            for batch in batches(named):  # no update follows a snapshot, so each one waits
                await prepare(batch)

    def _market_data(self, message: Message) -> Iterable[str]:
        request_id, kind = message.identifier("262"), message.choice("263", REQUEST_TYPES)
        try:
            if kind == UNSUBSCRIBE:
                if ("V", request_id) not in self._requests:
                    raise RequestRejected(None, "no subscription has this MDReqID (262)")
                self._unsubscribe(("V", request_id))
                return []
            subscriptions = self._requested(message, request_id)
            if kind == SUBSCRIBE and ("V", request_id) in self._requests:
                raise RequestRejected(1, "a subscription already has this MDReqID (262)")
            names = [one.instrument_id for one in subscriptions]
            if kind == SUBSCRIBE and (limit := self._exceeded_limit(self._books, names)):
                raise RequestRejected(2, limit)
        except RequestRejected as rejected:
            return [compose("Y", (262, request_id), (281, rejected.args[0]), (58, rejected.args[1]))]
        return (self._start(subscription, subscribe=kind == SUBSCRIBE) for subscription in subscriptions)

    def _start(self, subscription: Subscription, *, subscribe: bool) -> str:
        """Return the initial order book snapshot for a FIX market data request, and subscribe if asked to.

        The snapshot must be sent before the next log entry is applied.
        """
        if subscribe:
            self._subscribe(("V", subscription.request_id), subscription)
            return snapshot(subscription, self._feeds.of(subscription).published())
        return snapshot(
            subscription, self._backend.ask(MarketSnapshotOf(subscription.instrument_id, subscription.depth))
        )

    def _requested(self, message: Message, request_id: str) -> list[Subscription]:
        depth = message.number("264")
        for tag in ("267", "146"):
            if not message.groups.get(tag):
                raise InvalidMessage(Reason.TAG_MISSING, tag, f"repeating group {tag} needs at least one entry")
        entry_types = frozenset(entry["269"] for entry in message.groups["267"])
        try:
            authorize(self._backend, self._caller, actions.VIEW_MARKET, "FIX V")
        except Forbidden as error:
            raise RequestRejected(3, text_of(error)) from None
        if depth > DEPTH_MAX:
            raise RequestRejected(5, f"MarketDepth (264) is {depth}; the limit is {DEPTH_MAX}")
        if message.get("265", "1") not in ("0", "1"):
            raise RequestRejected(6, "MDUpdateType (265) must be 0 or 1")
        if message.get("266") == "N":
            raise RequestRejected(7, "AggregatedBook (266) must be Y; the order book is available only by price level")
        if not entry_types <= {BID, OFFER, TRADE, *STATISTICS}:
            raise RequestRejected(8, "MDEntryType (269) must be 0, 1, 2, 4, 5, 6, 7, 8, B or C")
        request_cost.count(request_cost.INSTRUMENT * len(message.groups["146"]))
        try:
            contracts = [instruments.contract_of(entry, self._contract) for entry in message.groups["146"]]
        except ApiError as error:
            raise RequestRejected(0, text_of(error)) from None
        incremental = message.get("265") != "0"
        return [
            Subscription(self._send, request_id, instrument_id, depth or DEPTH_MAX, entry_types, incremental)
            for instrument_id in dict.fromkeys(contract.instrument_id for contract in contracts)
        ]

    def _status(self, message: Message) -> Iterable[str]:
        authorize(self._backend, self._caller, actions.VIEW_MARKET, "FIX e")
        request_id, kind = message.identifier("324"), message.choice("263", REQUEST_TYPES)
        if kind != "0":
            self._unsubscribe(("e", request_id))
        if kind == UNSUBSCRIBE:
            return []
        instrument_id = instruments.contract_of(message, self._contract).instrument_id
        if kind == SUBSCRIBE:
            if limit := self._exceeded_limit(self._statuses, [instrument_id]):
                raise InvalidMessage(Reason.OTHER, "", limit)
            self._subscribe(("e", request_id), Subscription(self._send, request_id, instrument_id))
        market = self._backend.ask(MarketSnapshotOf(instrument_id, 0))
        return [compose("f", (324, request_id), (325, "N")) + trading_status(self._feeds.gateway, market)]
