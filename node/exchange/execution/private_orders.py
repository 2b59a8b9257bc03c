"""Fills contest entrants' orders from their own copies of a played market (RULES.md, contest-markets).

An entrant's copy is the latest snapshot's quotes, less the lots that this entrant has taken. Their resting orders wait
in a `PrivateBook`. Nothing here reads the shared book or the last price, so other users cannot change a fill.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from node.exchange.codes import (
    ANY,
    CONTINUOUS,
    DEADLINE_PASSED,
    FOK_UNFILLABLE,
    IOC,
    IOC_REMAINDER,
    MARKET,
    MARKET_REMAINDER,
    MIN,
    MIN_VOLUME_UNFILLABLE,
    NO_OPPOSITE,
    OPEN,
    POST_ONLY_WOULD_MATCH,
)
from node.exchange.markets.market_account import Levels, Played, PrivateBook
from node.exchange.types import VOLUME_MAX

if TYPE_CHECKING:
    from node.exchange.contracts.instruments import Instrument
    from node.exchange.events import Event
    from node.exchange.execution.matching import Matcher
    from node.exchange.execution.orders import Order
    from node.exchange.funds.ledger import Account
    from node.exchange.levels.rules import Rules

FILLED_PER_SNAPSHOT: Final = 8  # resting orders per entrant and side; the others wait for the next snapshot


def applies(account: Account, instrument: Instrument) -> bool:
    """Return True if an account's new orders in an instrument trade with its own copy of the market."""
    return instrument.private_fills and _is_private(account)


def _is_private(account: Account) -> bool:
    entrant = account.entrant
    return entrant is not None and (entrant.contest is None or not entrant.contest.shares_book)


def balance(account: Account, rules: Rules) -> int:
    """Return the balance that decides which resting orders an account can still afford."""
    return account.marked_balance() if rules.private_markets and _is_private(account) else account.balance()


def _played(instrument: Instrument) -> Played:
    assert instrument.played is not None
    return instrument.played


def _book(order: Order) -> PrivateBook:
    books, account_id = _played(order.instrument).private, order.account.account_id
    if account_id not in books:
        books[account_id] = PrivateBook()
    return books[account_id]


def liquidity(account: Account, instrument: Instrument, direction: int, closing: bool) -> Levels:
    """Return the prices and lots at which an entrant's order of this direction can trade now, best first."""
    played = _played(instrument)
    own = played.private.get(account.account_id)
    taken = {} if own is None else own.taken[-direction]
    found: Levels = []
    for price, lots in played.quotes(-direction):
        left = lots - taken.get(-direction * price, 0)
        if left > 0 and instrument.lower_limit_ticks <= price <= instrument.upper_limit_ticks:
            found.append((price, left))
    worst = closing_ticks(instrument, direction) if closing else 0
    if not worst:
        return found
    return [*(level for level in found if direction * level[0] < direction * worst), (worst, VOLUME_MAX)]


def closing_ticks(instrument: Instrument, direction: int) -> int:
    """Return the price at which any entrant can close any number of lots now, or 0 if there is none."""
    played = _played(instrument)
    awaits_feed = played.is_live and instrument.rules.closes_await_feed
    has_ended = not (instrument.has_source or awaits_feed or played.bid_ticks or played.ask_ticks)
    return played.final_ticks() if has_ended else played.backstop_ticks(direction)


def best_ticks(account: Account, instrument: Instrument, direction: int, closing: bool) -> int:
    """Return the best price at which an entrant's order of this direction can trade now, or 0 if there is none."""
    levels = liquidity(account, instrument, direction, closing)
    return levels[0][0] if levels else 0


def reachable(order: Order, limit_ticks: int) -> Levels:
    """Return the prices and lots that an order could take now with this limit price, best first."""
    direction = order.direction
    if order.instrument.phase != CONTINUOUS:
        return []
    levels = liquidity(order.account, order.instrument, direction, order.offset != OPEN)
    return [level for level in levels if direction * level[0] <= direction * limit_ticks]


def fillable(order: Order) -> int:
    return sum(lots for _, lots in reachable(order, order.price_ticks))


def execute(matcher: Matcher, order: Order, time_ns: int, deadline_ns: int, events: list[Event]) -> None:
    """Fill an accepted order if its conditions allow, then cancel or rest the remainder."""
    reason = DEADLINE_PASSED if 0 < deadline_ns < time_ns else _unmet_condition(order)
    if reason:
        matcher.cancel(order, reason, time_ns, events)
    else:
        trade_or_rest(matcher, order, time_ns, events)


def _unmet_condition(order: Order) -> int:
    """Return the types.CancelReason of a new order that must not trade at all, or 0."""
    if not order.price_ticks:
        return NO_OPPOSITE
    if not order.post_only and order.volume_condition == ANY:
        return 0
    lots = fillable(order)
    if order.post_only:
        return POST_ONLY_WOULD_MATCH if lots else 0
    if order.volume_condition == MIN:
        return MIN_VOLUME_UNFILLABLE if lots < order.min_volume else 0
    return FOK_UNFILLABLE if lots < order.volume else 0


def trade_or_rest(matcher: Matcher, order: Order, time_ns: int, events: list[Event]) -> None:
    """Fill a new or modified order as far as its limit allows, then cancel or rest the remainder."""
    _fill(matcher, order, order.direction, time_ns, events)
    if not order.left:
        return
    if order.price_type == MARKET:
        matcher.cancel(order, MARKET_REMAINDER, time_ns, events)
    elif order.time_condition == IOC:
        matcher.cancel(order, IOC_REMAINDER, time_ns, events)
    else:
        rest(order)


def rest(order: Order) -> None:
    """Insert an order into its entrant's own book."""
    _book(order).orders.enter(order)


def _fill(matcher: Matcher, order: Order, taker_direction: int, time_ns: int, events: list[Event]) -> None:
    for price, lots in reachable(order, order.price_ticks):
        part = min(lots, order.left)
        taken, key = _book(order).taken[-order.direction], -order.direction * price
        taken[key] = taken.get(key, 0) + part
        matcher.fill_from_market(order, price, part, taker_direction, time_ns, events, whole=True)
        if not order.left:
            return


def follow_snapshot(matcher: Matcher, played: Played, time_ns: int, events: list[Event]) -> None:
    """Return some of the lots that each entrant has taken, and fill the resting orders that the new quotes reach."""
    shown = {way: {way * price: lots for price, lots in played.quotes(way)} for way in (1, -1)}
    best = [(direction, quotes[0][0]) for direction in (1, -1) if (quotes := played.quotes(-direction))]
    for own in played.private.values():
        for way, taken in own.taken.items():
            if taken:
                played.return_lots(taken, shown[way], 0, 0)
        for direction, quote in best:
            for _ in range(FILLED_PER_SNAPSHOT):
                level = own.orders.best(direction)
                order = None if level is None else level.head
                if order is None or direction * order.price_ticks < direction * quote:
                    break
                _fill(matcher, order, -direction, time_ns, events)
                if order.left:
                    break
    played.drop_empty_books()
