"""Keeps the trades of a played contract near its source's prices (RULES.md, price-bound).

Orders stay in the book at their own limits, and `Book` applies the bound when it matches or shows them. Moving the
bound therefore takes constant time. It can bring two waiting orders within reach of each other, which then match.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable

from node.exchange.codes import AUCTION_MATCH, AUCTION_NO_CANCEL, AUCTION_ORDER, CONTINUOUS, OUTSIDE_LIMITS
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import Event, MarketOrdersCleared
from node.exchange.execution import auction
from node.exchange.levels.shared_contests import kept_apart
from node.exchange.markets.market_account import BOUND_TICKS
from node.exchange.markets.sources import goes_on
from node.exchange.state import State
from node.exchange.trading_day import phase_changes


def follow_limits(state: State, instrument: Instrument, events: list[Event]) -> None:
    """Clamp an instrument's bound into its new price limits."""
    played = instrument.played
    if played is not None and played.high_ticks:
        _move(state, instrument, played.low_ticks, played.high_ticks, state.rules.order_matches_max, events)


def lift_ended(state: State, instruments: Iterable[Instrument], events: list[Event]) -> None:
    """Remove the bound of each of these instruments whose source has ended, and cancel the orders it held back."""
    most = state.rules.order_matches_max
    for instrument in instruments:
        if instrument.played is not None and instrument.played.high_ticks and not goes_on(state, instrument):
            _cancel_beyond(state, instrument, events)
            most = _move(state, instrument, 0, 0, most, events)


def _cancel_beyond(state: State, instrument: Instrument, events: list[Event]) -> None:
    """Cancel the users' buys above the bound and their sells below it."""
    for side in (instrument.book.bids, instrument.book.asks):
        if not side.keys or side.keys[-1] <= side.edge_key:
            continue
        for order in list(side.orders()):
            if order.order_id > 0 and side.direction * order.price_ticks > side.edge_key:
                state.matcher.cancel(order, OUTSIDE_LIMITS, state.time_ns, events)
                if order.account.liquidating:  # an order at a price limit has no retry time
                    state.liquidations.agenda.set(order.account.account_id, state.time_ns)


def _move(state: State, instrument: Instrument, low_ticks: int, high_ticks: int, most: int, events: list[Event]) -> int:
    """Change a bound between snapshots. Return what is left of `most` matches."""
    book, played = instrument.book, instrument.played
    assert played is not None
    shown = book.depth(1, 1), book.depth(-1, 1)
    played.set_range(low_ticks, high_ticks)
    if shown != (book.depth(1, 1), book.depth(-1, 1)):
        events.append(MarketOrdersCleared(instrument.instrument_id))  # makes the nodes publish the book
    if AUCTION_ORDER <= instrument.phase <= AUCTION_NO_CANCEL:
        auction.review(instrument, events)
    return uncross(state, instrument, most, events)


def uncross(state: State, instrument: Instrument, most: int, events: list[Event]) -> int:
    """Match the resting orders that reach each other in continuous trading. Return what is left of `most` matches.

    If that is too few, the following commands finish the work as a call auction.
    """
    while instrument.phase == CONTINUOUS and auction.crossed(instrument.book):
        price = _meeting_ticks(instrument)
        if most > 0:
            pair = phase_changes.next_pair(instrument, price)
            assert pair is not None
            phase_changes.match_pair(state, pair, price, events)
            most -= 1
        else:
            instrument.phase = AUCTION_MATCH
            instrument.matching_ticks = price
            phase_changes.track(state, instrument)
    return most


def match_ahead(state: State, instrument: Instrument, price_ticks: int, until: int, events: list[Event]) -> None:
    """Match the crossed orders that have priority over the market's new lots at a price, until the venue's trade count
    reaches `until`. Orders that may not trade with each other are left to `uncross`.
    """
    while instrument.venue.trade_count < until:
        pair = phase_changes.next_pair(instrument, price_ticks)
        if pair is None:
            return
        bid, ask = pair
        if bid.account.user is ask.account.user or (instrument.contested and kept_apart(bid, ask)):
            return
        phase_changes.match_pair(state, pair, _meeting_ticks(instrument), events)


def fill_passed(
    state: State, instrument: Instrument, direction: int, quote_ticks: int, until: int, events: list[Event]
) -> None:
    """Fill the rest of each order that lay within the previous bound, and that the source's opposite quote has passed
    by `BOUND_TICKS`. The new bound would otherwise give it ever better prices.

    Orders beyond the previous bound have priority, so they fill first, at the price of the best such order. Filling
    stops when the venue's trade count reaches `until`.
    """
    if not state.rules.fills_passed_orders or instrument.contested:
        return
    if not instrument.lower_limit_ticks <= quote_ticks <= instrument.upper_limit_ticks:
        return
    assert instrument.played is not None
    side = instrument.book.side(direction)
    keys = side.keys
    least_key = direction * quote_ticks + BOUND_TICKS
    levels_within = bisect_right(keys, instrument.played.side(direction).previous_edge_key)
    if not levels_within or keys[levels_within - 1] < least_key:
        return
    best_key = keys[levels_within - 1]
    while keys and keys[-1] >= least_key and instrument.venue.trade_count < until:
        order = side.levels[keys[-1]].head
        assert order is not None  # a user's, because the market's own quotes never cross
        price = direction * min(keys[-1], best_key)
        state.matcher.fill_from_market(order, price, order.left, -direction, state.time_ns, events)


def _meeting_ticks(instrument: Instrument) -> int:
    """Return the price nearest to the market that the best orders of a crossed book both accept."""
    book, played = instrument.book, instrument.played
    assert played is not None
    middle = (played.low_ticks + played.high_ticks) // 2 or played.mark_ticks
    return min(max(middle, book.best_ticks(-1)), book.best_ticks(1))
