"""Does the work of a change of trading phase: matches the call auction, and expires good-for-session (GFS) and
good-for-auction (GFA) orders.

Either can involve the whole book, so each call handles at most `most` trades or orders. The instrument records the
remaining work and accepts no orders until `resume` finishes it. The functions return the number of resting orders
examined, not counting trades.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from node.exchange.codes import CANCEL_BOTH, CANCEL_MAKER, GFA, GFS, SELF_TRADE
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import AuctionMatched, Event, MarketOrdersCleared
from node.exchange.execution import auction
from node.exchange.execution.matching import may_cancel_maker
from node.exchange.execution.orders import Order
from node.exchange.levels.shared_contests import serve_entrant
from node.exchange.markets.market_account import Played, await_quotes
from node.exchange.types import ENCODABLE_MAX, CancelReason

if TYPE_CHECKING:
    from node.exchange.state import State

ALL: Final = ENCODABLE_MAX
REASONS: Final = {GFS: int(CancelReason.SESSION_END), GFA: int(CancelReason.AUCTION_END)}


def unfinished(instrument: Instrument) -> bool:
    return bool(instrument.matching_ticks or instrument.ending)


def track(state: State, instrument: Instrument) -> None:
    """Update `State.changing_phase`. Call it after changing an instrument's `matching_ticks` or `ending`."""
    if unfinished(instrument):
        state.changing_phase[instrument.instrument_id] = instrument
    else:
        state.changing_phase.pop(instrument.instrument_id, None)


def resume(state: State, instrument: Instrument, most: int, events: list[Event]) -> int:
    """Continue matching an auction, or expiring orders, where the previous command reached its work limit."""
    if instrument.matching_ticks:
        return _trade(state, instrument, instrument.matching_ticks, most, events)
    return expire(state, instrument, instrument.ending, most, events)


def match(state: State, instrument: Instrument, most: int, events: list[Event]) -> int:
    """Match a call auction: trade all crossing orders at one price, by price and time priority, then expire the
    good-for-auction (GFA) orders.

    Remaining orders keep their time priority.
    """
    price, _, _ = auction.matches_at(instrument)
    instrument.auction_price_ticks = instrument.auction_volume = instrument.auction_surplus = 0
    return _trade(state, instrument, price, most, events)


def _trade(state: State, instrument: Instrument, price: int, most: int, events: list[Event]) -> int:
    """Execute up to `most` trades of a call auction, and end the auction if none are left."""
    most = _trade_at(state, instrument, price, most, events)
    played = instrument.played
    if played is not None and price and state.rules.auctions_at_source:
        most = _finish_played(state, instrument, played, price, most, events)
    track(state, instrument)
    if instrument.matching_ticks:
        return 0
    if instrument.contested and played is not None:
        has_removed = played.keep_to_quotes()
        if has_removed and state.rules.reports_removed_quotes:
            events.append(MarketOrdersCleared(instrument.instrument_id))
    if auction.crossed(instrument.book):  # orders that set the price were removed between two batches
        return match(state, instrument, most, events)
    return expire(state, instrument, GFA, most, events)


def _finish_played(
    state: State, instrument: Instrument, played: Played, price: int, most: int, events: list[Event]
) -> int:
    """Deal with the orders that a played market's auction was too small for. Return what is left of `most`.

    They wait for the market's first quotes. But no book stays crossed, so an order that reaches another user's order
    fills at once, one price level at a time. Such prices must fire no stop, so the market then pauses too.
    """
    while not instrument.matching_ticks:
        bid, ask = played.best_user_ticks(1), played.best_user_ticks(-1)
        if not 0 < ask <= bid:
            has_waiting_buy = bid > min(price, played.ask_ticks or price)
            has_waiting_sell = 0 < ask < max(price, played.bid_ticks)
            is_beyond_quotes = 0 < played.ask_ticks < price or price < played.bid_ticks
            if has_waiting_buy or has_waiting_sell or is_beyond_quotes:
                await_quotes(instrument, played, events)
            break
        book = instrument.book
        price = sorted((price, book.best_ticks(1), book.best_ticks(-1)))[1]
        most = _trade_at(state, instrument, price, most, events)
    return most


def _trade_at(state: State, instrument: Instrument, price: int, most: int, events: list[Event]) -> int:
    """Execute up to `most` trades at one price, and return what is left of `most`. An AuctionMatched event with their
    total volume precedes the trade events.
    """
    index, volume = len(events), 0
    pair = next_pair(instrument, price)
    while pair is not None and most:
        volume += match_pair(state, pair, price, events)
        most -= 1
        pair = next_pair(instrument, price)
    events.insert(index, AuctionMatched(instrument.instrument_id, price, volume))
    instrument.matching_ticks = 0 if pair is None else price
    return most


def next_pair(instrument: Instrument, price: int) -> tuple[Order, Order] | None:
    """Return the best bid and ask orders if both can trade at this price."""
    book = instrument.book
    if not 0 < book.best_ticks(-1) <= price <= book.best_ticks(1):
        return None
    bid = book.bids.levels[book.bids.keys[-1]].head
    ask = book.asks.levels[book.asks.keys[-1]].head
    assert bid is not None and ask is not None
    return bid, ask


def match_pair(state: State, pair: tuple[Order, Order], price: int, events: list[Event]) -> int:
    """Match a resting bid and ask, so that at least one leaves the book. Return the lots that they traded together.

    The newer order counts as the incoming one. Both can be one user's only if a price bound has kept them apart.
    """
    bid, ask = pair
    taker, maker = (bid, ask) if bid.order_id > ask.order_id else (ask, bid)
    if taker.order_id > 0 and taker.account.user is maker.account.user and state.rules.bounds_prices:
        _prevent_self_trade(state, taker, maker, events)
        return 0
    if taker.instrument.contested and serve_entrant(state.matcher, taker, maker, state.time_ns, events):
        return 0
    lots = min(bid.left, ask.left)
    state.matcher.trade_at(taker, maker, price, state.time_ns, events)
    return lots


def _prevent_self_trade(state: State, taker: Order, maker: Order, events: list[Event]) -> None:
    cancels_maker = taker.self_trade in (CANCEL_MAKER, CANCEL_BOTH) and may_cancel_maker(maker, taker)
    if cancels_maker:
        state.matcher.cancel(maker, SELF_TRADE, state.time_ns, events)
    if not cancels_maker or taker.self_trade == CANCEL_BOTH:
        state.matcher.cancel(taker, SELF_TRADE, state.time_ns, events)


def expire(state: State, instrument: Instrument, time_condition: int, most: int, events: list[Event]) -> int:
    """Cancel up to `most` resting orders that have `time_condition`, which is GFS (good for session) or GFA (good for
    auction). Return the number of orders examined.

    Bids go before asks, worst price first, and each price level in queue order.
    """
    ended, count = _resting(instrument, time_condition, most)
    instrument.ending = time_condition if len(ended) > most else 0
    track(state, instrument)
    for order in ended[:most]:
        state.matcher.cancel(order, REASONS[time_condition], state.time_ns, events)
    return count


def _resting(instrument: Instrument, time_condition: int, most: int) -> tuple[list[Order], int]:
    """Return up to `most` + 1 of an instrument's resting orders that have the given time in force, and the number of
    orders examined.
    """
    orders: list[Order] = []
    count = 0
    for side in instrument.book_sides():
        count += side.collect(time_condition, most, orders)
    return orders, count
