"""The market data feeds of `/ws`. Each message is built once for all subscribers, and sent by
`api.transport.sockets.fanout`.

Trades and closed bars are never skipped, so a slow client is disconnected when its queue fills. Of other messages, it
gets the latest state once it has caught up.

A book's `seq` counts the applied entries that touched it, and is the same on every node. A delta's `prev_seq` is the
`seq` of the previous message on the same subscription.
"""

from __future__ import annotations

from typing import Final

import msgspec

from api.base.frame_encoding import Broadcast
from api.base.schemas.trading import PERIODS
from api.operations.responses import book
from api.operations.responses import objects as render
from api.operations.responses.objects import money, price, public_trade
from api.socket_backend.interface import Backend
from api.socket_backend.queries import MarketSnapshotOf, TradingDay
from api.socket_backend.values import Announced, BookUpdate, Changed, MarketSnapshot, daily_statistics
from api.transport.sockets.feed import Feed, FeedKey
from api.transport.sockets.klines import KlineFeed
from api.transport.sockets.market import Market
from api.ws import messages
from node.views.candles import DAY, Bar, daily_start_ns
from qaexchange.bodies.events import BookDelta, BookSnapshot


class BookFeed(Feed):
    """The feed of one order book at one depth. It remembers what it last sent, to compute deltas."""

    conflates = True

    def __init__(self, backend: Backend, instrument_id: str, depth: int) -> None:
        super().__init__(backend, instrument_id)
        self.levels = depth
        snapshot = self.published(depth)
        self.seq = snapshot.version  # `seq` of the last message
        self._in_ticks = snapshot.terms, snapshot.bids, snapshot.asks
        self._bids, self._asks = book.priced(snapshot, snapshot.bids), book.priced(snapshot, snapshot.asks)

    def state(self) -> Broadcast:
        """Return a snapshot of the order book as of the last update sent to subscribers."""
        now = self.published(0)
        return Broadcast(BookSnapshot(**book.body_fields(now, self._bids, self._asks, self.seq, now.log_index)))

    def touched(self, update: BookUpdate) -> None:
        """Send a delta to the subscribers if any price level within the feed's depth has changed."""
        snapshot = update.picture
        assert snapshot is not None
        terms, bids_were, asks_were = self._in_ticks
        self._in_ticks = snapshot.terms, snapshot.bids[: self.levels], snapshot.asks[: self.levels]
        _, bids_are, asks_are = self._in_ticks
        same = terms is snapshot.terms  # most entries touch one side only, so reuse the other
        bids = self._bids if same and bids_are == bids_were else book.priced(snapshot, bids_are)
        asks = self._asks if same and asks_are == asks_were else book.priced(snapshot, asks_are)
        changed_bids, changed_asks = book.difference(self._bids, bids), book.difference(self._asks, asks)
        if not (changed_bids or changed_asks):
            return
        self._bids, self._asks = bids, asks
        delta = BookDelta(
            instrument_id=self.instrument_id,
            seq=update.version,
            prev_seq=self.seq,
            log_index=update.log_index,
            last_price=price(snapshot, snapshot.last_ticks),
            bids=book.level_bodies(changed_bids),
            asks=book.level_bodies(changed_asks),
            checksum=book.checksum(bids, asks),
        )
        self.seq = update.version
        self.send(Broadcast(delta))


class TradesFeed(Feed):
    """The market data feed that publishes every trade of one instrument."""

    skips_slow = False

    def state(self) -> None:
        return None

    def touched(self, update: BookUpdate) -> None:
        if update.trades:
            bodies = [public_trade(trade, update.contract, update.time_ns, update.log_index) for trade in update.trades]
            broadcast = Broadcast(
                messages.Trades(instrument_id=self.instrument_id, log_index=update.log_index, trades=bodies)
            )
            self.send(broadcast)


class LastPriceFeed(Feed):
    """A feed of the last price, volume, turnover and open interest, sent whenever one of them changes."""

    levels = 0
    conflates = True

    def __init__(self, backend: Backend, instrument_id: str) -> None:
        super().__init__(backend, instrument_id)
        self._sent = _totals(self.published(0))

    def state(self) -> Broadcast:
        return _last_price(self.published(0))

    def touched(self, update: BookUpdate) -> None:
        assert update.picture is not None
        totals = _totals(update.picture)
        if update.trades or update.busted or totals != self._sent:
            self._sent = totals
            self.send(_last_price(update.picture))

    def redefined(self) -> None:
        now = self.published(0)
        if _totals(now) != self._sent:
            self._sent = _totals(now)
            self.send(_last_price(now))


def _totals(now: MarketSnapshot) -> tuple[int, ...]:
    return now.last_ticks, now.day_volume, now.day_turnover_ticks, now.open_interest


def _last_price(now: MarketSnapshot) -> Broadcast:
    return Broadcast(
        messages.LastPrice(
            instrument_id=now.instrument_id,
            last_price=price(now, now.last_ticks),
            volume=now.day_volume,
            turnover=money(now.day_turnover_units),
            open_interest=now.open_interest,
            log_index=now.log_index,
            time_ns=now.time_ns,
        )
    )


class TickFeed(Feed):
    """A feed of the best prices and daily statistics, sent when they or the session phase change, and for every
    snapshot of a recording.
    """

    levels = 1
    conflates = True
    sent_last = True  # a client can then combine a tick with its copy of the book

    def __init__(self, backend: Backend, instrument_id: str) -> None:
        super().__init__(backend, instrument_id)
        self._sent = _tick_values(self.published(1))

    def state(self) -> Broadcast:
        return _tick(self.published(1))

    def touched(self, update: BookUpdate) -> None:
        assert update.picture is not None
        values = _tick_values(update.picture)
        if update.trades or update.busted or update.played or values != self._sent:
            self._sent = values
            self.send(_tick(update.picture, update.played))

    def redefined(self) -> None:
        now = self.published(1)
        self._sent = _tick_values(now)
        self.send(_tick(now))


def _tick_values(now: MarketSnapshot) -> tuple[object, ...]:
    """Return what a tick is made of, which is cheaper to compare than the message."""
    bid = now.bids[0][:2] if now.bids else None
    ask = now.asks[0][:2] if now.asks else None
    return bid, ask, daily_statistics(now)


def _tick(now: MarketSnapshot, played: bool = False) -> Broadcast:
    tick = messages.Tick(*render.tick_fields(now, now.bids, now.asks, now.time_ns, now.log_index))
    if played:
        tick.played = True
    return Broadcast(tick)


class BarFeed(KlineFeed):
    """The market data feed of K-line bars. It sends the current bar when it changes, and once more when it closes."""

    def __init__(self, backend: Backend, instrument_id: str, period: int) -> None:
        super().__init__(backend, instrument_id, period)
        # After a restart, the bars can be minutes behind the exchange's state.
        self._opened_ns = self._day_ns() if period == DAY else backend.ask(MarketSnapshotOf(instrument_id, 0)).time_ns

    def _day_ns(self) -> int:
        day = self.backend.ask(TradingDay())
        return daily_start_ns(day) if day else 0

    def must_deliver(self, message: Broadcast) -> bool:
        return any(bar.closed or bar.corrected for bar in message.messages)

    def is_old(self, bar: Bar) -> bool:
        if self.period == DAY:
            return bar.start_ns < self._opened_ns and bar.start_ns < self._day_ns()  # the open day can be moved
        return bar.end_ns <= self._opened_ns

    def to_broadcast(self, bar: Bar, *, closed: bool) -> Broadcast:
        return Broadcast(
            messages.Kline(
                instrument_id=bar.instrument_id,
                period=_PERIOD_NAMES[bar.period],
                start_ns=bar.start_ns,
                open=money(bar.open),
                high=money(bar.high),
                low=money(bar.low),
                close=money(bar.close),
                volume=bar.volume,
                turnover=money(bar.turnover),
                trades=bar.trades,
                open_interest=bar.open_interest,
                closed=closed,
                corrected=self.corrected,
            )
        )


_PERIOD_NAMES: Final = {seconds: name for name, seconds in PERIODS.items()}
_PLAIN: Final[dict[str, type[Feed]]] = {"trades": TradesFeed, "last_price": LastPriceFeed, "tick": TickFeed}


def open_feed(market: Market, instrument_id: str, key: FeedKey) -> Feed:
    channel, detail = key
    if channel == "orderbook":
        return BookFeed(market.backend, instrument_id, detail)
    if channel == "kline":
        return BarFeed(market.backend, instrument_id, detail)
    return _PLAIN[channel](market.backend, instrument_id)


def open_socket_feed(market: Market, instrument_id: str, key: FeedKey) -> Feed:
    """Open a feed whose messages are sent in rounds."""
    feed = open_feed(market, instrument_id, key)
    feed.fanout = market.fanout
    return feed


def announcement(update: Announced) -> Broadcast:
    return Broadcast(messages.Announcement(**msgspec.structs.asdict(update.announcement), log_index=update.log_index))


def changes(update: Changed) -> Broadcast:
    return Broadcast(*update.things)
