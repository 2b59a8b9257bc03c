"""An order keeps the lots ahead of it through a break of a live market, until the settlement (RULES.md, live-prices).

A break takes the market's orders out of the book, so that nobody trades at stale prices. The real orders that they
stand for keep their places. `Played.lots_ahead` therefore records the queues, and the next prices rebuild them.
"""

from __future__ import annotations

from node.exchange.commands import PlaySnapshot
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution.book import Level
from node.exchange.execution.orders import Order
from node.exchange.markets.market_account import Played
from node.exchange.state import State


def remember(instrument: Instrument, played: Played) -> None:
    """Record the market's lots ahead of each user's order. Call it before withdrawing the quotes."""
    if not (instrument.rules.keeps_queue_places and played.is_live and played.is_quoting):
        return
    played.lots_ahead = {}
    book = instrument.book
    for side, limit_key in ((book.bids, instrument.upper_limit_ticks), (book.asks, -instrument.lower_limit_ticks)):
        # Where the market has no lots, its new ones join at the back anyway, except at a locked limit.
        for key in sorted([limit_key, *played.side(side.direction).queues]):
            if key in side.levels:
                _remember_level(played, side.levels[key])


def _remember_level(played: Played, level: Level) -> None:
    lots = 0
    for order in _queue(level):
        if order.order_id < 0:
            lots += order.left
        else:
            played.lots_ahead[order.order_id] = lots


def restore(state: State, instrument: Instrument, played: Played, snapshot: PlaySnapshot) -> None:
    """Put the recorded lots back, except those that a reopening snapshot has traded. The caller must then bring the
    levels to the snapshot's sizes.
    """
    for level in _levels(state, played):
        direction = level.side.direction
        opposite = instrument.book.opposite(direction).keys
        is_crossed = bool(opposite) and opposite[-1] >= -level.key
        is_passed = any(price > 0 and direction * price < level.key for price, _, _ in snapshot.trades)
        if is_crossed or is_passed:
            continue
        traded = sum(lots for price, lots, _ in snapshot.trades if price == level.price_ticks)
        recorded = max(played.lots_ahead.get(order.order_id, 0) for order in _queue(level))
        _rebuild(state, played, level, recorded - traded, traded)


def restore_in_auction(state: State, played: Played) -> None:
    """Move the lots with which the market has joined a call auction to their recorded places."""
    for level in _levels(state, played):
        _rebuild(state, played, level, played.side(level.side.direction).lots(level.key), 0)


def _levels(state: State, played: Played) -> list[Level]:
    """Return the levels in which orders with a recorded place still rest."""
    levels: dict[int, Level] = {}
    for order_id in played.lots_ahead:
        order = state.orders.get(order_id)
        if order is not None and order.level is not None:
            levels[order.level.key] = order.level
    return list(levels.values())


def _rebuild(state: State, played: Played, level: Level, lots: int, traded: int) -> None:
    """Give the market `lots` lots in a level. Each order moves up by `traded` lots from its recorded place."""
    direction = level.side.direction
    market = played.side(direction)
    book = played.position.instrument.book
    played.remove(market, level.key, market.lots(level.key))
    orders = _queue(level)
    for order in orders:
        book.leave(order)
    added = 0
    for order in orders:
        ahead = min(played.lots_ahead.get(order.order_id, 0) - traded, lots)
        if ahead > added:
            played.add(direction, level.price_ticks, ahead - added, state.time_ns)
            added = ahead
        book.enter(order)
    if lots > added:
        played.add(direction, level.price_ticks, lots - added, state.time_ns)


def _queue(level: Level) -> list[Order]:
    orders = []
    order = level.head
    while order is not None:
        orders.append(order)
        order = order.after
    return orders
