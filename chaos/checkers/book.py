"""Price-time priority checker (RULES.md), using independent books rebuilt from events.

Every fill is against the oldest order at the best price, within the taker's limit, and priced as `trade_prices` says.
No book is crossed after a command. Market and IOC orders never rest, fill-or-kill is all or nothing, and post-only
never takes. The published depth is the sum of the resting orders. At a price limit, closing orders go first, except in
a played market.

The orders of a recorded or generated market have no events. They may never trade ahead of a user's better price, but
their place within a price level is not checked. In a contest, that market's trades pass users' orders, and its quotes
fill them at the quoted price (RULES.md, contest-markets). An entrant's order stays out of the book, and fills as
`private_fills` says. At rules level 8, it is in the book and passes other users'.

A price bound may move a trade's price to its edge. `played_fills` checks the bound itself.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from chaos.checkers.base import Checker
from chaos.checkers.played_fills import Range, bounds_after, is_fill_of_passed, limits_of, prices_of
from chaos.checkers.private_fills import Copies, quotes_of
from chaos.checkers.trade_prices import TradePrices
from chaos.records.evidence import Begin, Step
from node.exchange.commands import Command, PlaceOrder, PlayMoment, PlaySnapshot, ResetContest
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import charges
from node.exchange.events import (
    AccountOpened,
    AuctionMatched,
    EntrantAdded,
    Event,
    InstrumentListed,
    InstrumentModified,
    InstrumentSettled,
    MissedTradesAdded,
    OrderAccepted,
    OrderCancelled,
    OrderModified,
    ProductTermsApplied,
    RulesRaised,
    SettlementCorrected,
    SnapshotPlayed,
    TermsScheduled,
    TradeExecuted,
)
from node.exchange.machine import Machine
from node.exchange.types import Offset, Phase, PriceType, TimeCondition, VolumeCondition

_SIDES: Final = (1, -1)
_CHANGE_BOOK: Final = (OrderAccepted, OrderCancelled, OrderModified, TradeExecuted, SnapshotPlayed)
_CHANGE_LIMITS: Final = (
    InstrumentListed,
    InstrumentModified,
    InstrumentSettled,
    ProductTermsApplied,
    SettlementCorrected,
)
_CHANGE_TERMS: Final = (InstrumentModified, ProductTermsApplied, SettlementCorrected, TermsScheduled)
_MARKET: Final = 0  # the order id of the market account in a trade


@dataclass(slots=True)
class _Order:
    number: int
    instrument_id: str
    direction: int
    price: int  # in ticks; 0 for no limit
    left: int
    terms: OrderAccepted | None = None
    post_only: bool = False
    min_volume: int = 0
    filled: int = 0  # lots filled on entry
    offset: int = Offset.OPEN
    account_id: str = ""
    private: bool = False  # an entrant's, outside the shared book


@dataclass(slots=True)
class _Side:
    """One side of an order book: the resting orders at each price, oldest first."""

    direction: int
    levels: dict[int, dict[int, _Order]] = field(default_factory=dict)
    depth: dict[int, int] = field(default_factory=dict)  # price → lots

    def first(self) -> _Order | None:
        """Return the oldest order at the best price."""
        if not self.levels:
            return None
        best = max(self.levels) if self.direction > 0 else min(self.levels)
        return next(iter(self.levels[best].values()))

    def enter(self, order: _Order) -> None:
        self.levels.setdefault(order.price, {})[order.number] = order
        self.depth[order.price] = self.depth.get(order.price, 0) + order.left

    def put_closes_first(self, price: int) -> None:
        """Move the closing orders at a price ahead of the others. CLOSETODAY has no priority at SHFE and INE."""

        def waits(order: _Order) -> bool:
            today = order.offset == Offset.CLOSETODAY and order.instrument_id.startswith(("SHFE.", "INE."))
            return order.offset == Offset.OPEN or today

        if price in self.levels:
            self.levels[price] = {order.number: order for order in sorted(self.levels[price].values(), key=waits)}

    def reduce(self, order: _Order, lots: int) -> None:
        """Subtract `lots` from a resting order and from the total volume at its price.

        If the order is not on this side of the book, the later check of the book's depth reports that.
        """
        order.left -= lots
        self.depth[order.price] = self.depth.get(order.price, 0) - lots

    def leave(self, order: _Order) -> None:
        level = self.levels.get(order.price, {})
        if level.pop(order.number, None) is not None:
            self.depth[order.price] -= order.left
            if not level:
                del self.levels[order.price], self.depth[order.price]


class Book(Checker):
    name = "book"

    def __init__(self) -> None:
        super().__init__()
        self._books: dict[str, dict[int, _Side]] = {}
        self._orders: dict[int, _Order] = {}  # live orders
        self._limits: dict[str, tuple[int, int]] = {}  # the price limits at which closing orders go first
        self._taker: _Order | None = None  # the incoming order, until it rests
        self._auction = False  # auction trades use one price and skip the priority check
        self._lines: list[int] = []  # history lines about the current entry
        self._contested: set[str] = set()  # the instruments of a contest, before or after the current entry
        self._switching: set[str] = set()  # those that join or leave a contest in it, so that either price is right
        self._entrants: set[str] = set()  # the accounts of contests
        self._prices = TradePrices()
        self._private_books: dict[str, dict[int, _Side]] = {}  # the orders of all entrants together
        self._private: set[str] = set()  # the instruments with private fills before the current entry
        self._sharing: set[str] = set()  # the accounts of rounds that keep the rules of level 8, at the same moment
        self._copies: dict[tuple[str, int], Copies] = {}
        self._terms: dict[str, tuple[int, ...]] = {}  # each instrument's margins, fees and price limits
        self._bounds: dict[str, list[Range]] = {}  # the price bounds that may have held during the current entry
        self._fills_passed = False  # the rules fill an order whole when a played market passes it by ten ticks

    def begin(self, begin: Begin) -> None:
        self._prices.read_missing(begin.machine)
        self._bounds = _bounds(begin.machine)
        self._contested = _contested(begin.machine)
        self._entrants = {name for name, account in begin.machine.accounts.items() if account.entrant is not None}
        for name, instrument in begin.machine.instruments.items():
            self._follow_limits(instrument)
            for place, side in enumerate(instrument.book_sides()):
                for held in side.orders():
                    order = _Order(held.order_id, name, held.direction, held.price_ticks, held.left, offset=held.offset)
                    order.account_id, order.private = held.account.account_id, place >= len(_SIDES)
                    self._orders[held.order_id] = order
                    self._side(order).enter(order)
            for direction in _SIDES:
                self._copy(name, direction).read(instrument)
        self._private, self._sharing = _private(begin.machine), _sharing(begin.machine)

    def step(self, step: Step) -> None:
        self._lines = [line for observation in step.told for line in observation.lines]
        touched: dict[str, None] = {}
        contested = _contested(step.machine)
        self._switching = self._contested ^ contested
        self._prices.forget_marks(self._switching)
        self._contested |= contested
        bounds = _bounds(step.machine)
        for name, after in bounds.items():
            self._bounds[name] = self._bounds.get(name, []) + after
        played: dict[str, None] = {}
        for command, events in zip(step.commands, step.results, strict=True):
            snapshots = iter(command.snapshots if isinstance(command, PlayMoment) else [command])
            for event in events:
                instrument_id = getattr(event, "instrument_id", "")
                if instrument_id and isinstance(event, _CHANGE_BOOK):
                    touched[instrument_id] = None
                if isinstance(event, _CHANGE_TERMS):
                    self._refill_copies(event, step.machine.instruments[event.instrument_id])
                if isinstance(event, _CHANGE_LIMITS):
                    self._follow_limits(step.machine.instruments[event.instrument_id])
                elif isinstance(event, SnapshotPlayed | MissedTradesAdded) and step.machine.rules.market_keeps_place:
                    self._rest()
                    self._limits.pop(event.instrument_id, None)
                elif isinstance(event, RulesRaised):
                    for one in step.machine.instruments.values():
                        self._follow_limits(one)
                if isinstance(event, SnapshotPlayed) and isinstance(snapshot := next(snapshots), PlaySnapshot):
                    played[event.instrument_id] = None
                    self._follow_bound(snapshot, step.machine)
                    for direction in _SIDES:
                        self._copy(event.instrument_id, direction).follow(snapshot)
                self._take(event, command, step)
                self._prices.follow(event, command)
            self._rest()
            self._auction = False
        self._contested = contested
        self._bounds = bounds
        self._prices.read_missing(step.machine)
        self._private, self._sharing = _private(step.machine), _sharing(step.machine)
        for instrument_id in touched:
            instrument = step.machine.instruments[instrument_id]
            self._check_private_books(instrument, instrument_id in played, step)
            depths = {way: _bounded_depth(side, instrument) for way, side in self._book(instrument_id).items()}
            for direction, depth in depths.items():
                shown = _depth_of_users(instrument, direction)
                if depth != shown:
                    self._wrong(
                        f"{instrument_id}: the exchange shows the depth {shown}, but its resting orders sum to {depth}",
                        step,
                    )
            bids, asks = (
                [*depth, *(price for price, _, _ in instrument.book.depth(direction, 1))]
                for direction, depth in depths.items()
            )
            if instrument.phase == Phase.CONTINUOUS and bids and asks and max(bids) >= min(asks):
                self._wrong(
                    f"the order book of {instrument_id} is crossed: best bid {max(bids)}, best ask {min(asks)}", step
                )

    def _follow_bound(self, snapshot: PlaySnapshot, machine: Machine) -> None:
        name, prices = snapshot.instrument_id, prices_of(snapshot)
        if prices and machine.rules.bounds_prices:
            bounds = self._bounds.setdefault(name, [])
            bounds += bounds_after(snapshot, bounds, machine.instruments[name])
            self._fills_passed = machine.rules.fills_passed_orders

    def _is_beyond_bound(self, order: _Order) -> bool:
        bounds = self._bounds.get(order.instrument_id, ())
        return any(order.price > top if order.direction > 0 else order.price < bottom for bottom, top in bounds)

    def _is_uncrossing(self, event: TradeExecuted) -> bool:
        """Return True for a trade between the best resting orders, which a price bound has kept apart until now."""
        bid, ask = (side.first() for side in self._book(event.instrument_id).values())
        if bid is None or ask is None or (bid.number, ask.number) != (event.buy_order_id, event.sell_order_id):
            return False
        return ask.price <= event.price_ticks <= bid.price and any(map(self._is_beyond_bound, (bid, ask)))

    def _check_private_books(self, instrument: Instrument, was_played: bool, step: Step) -> None:
        """Check that the exchange holds the entrants' orders, and that a snapshot has filled those that it reaches."""
        name, quoted = instrument.instrument_id, instrument.played
        for direction, side in self._private_books.get(name, {}).items():
            books = () if quoted is None else quoted.private.values()
            held = {order.order_id: order.left for own in books for order in own.orders.side(direction).orders()}
            resting = {order.number: order.left for level in side.levels.values() for order in level.values()}
            if held != resting:
                self._wrong(f"{name}: the entrants' books hold the orders {held}, but the log leaves {resting}", step)
        if not was_played or quoted is None:
            return
        is_last = any(isinstance(event, SnapshotPlayed) and event.instrument_id == name for event in step.results[-1])
        for direction in _SIDES:
            copies = self._copy(name, direction)
            if instrument.phase != Phase.CONTINUOUS or not step.machine.rules.private_markets:
                copies.read(instrument)  # the snapshot may have been ignored
            elif is_last and name in self._private_books:
                for level in self._private_books[name][direction].levels.values():
                    for order in level.values():
                        price = copies.available(instrument, order.account_id, order.price)
                        if price and not any(account_id == order.account_id for account_id, _ in copies.recent):
                            self._wrong(f"order {order.number} rests, although the market quotes {price}", step)

    def _is_private(self, order: _Order, step: Step) -> bool:
        """Return True if an incoming order must stay out of the shared book. In an entry that starts or ends private
        fills, an entrant's order may take either way, so what became of it decides.
        """
        if order.account_id not in self._entrants:
            return False
        instrument = step.machine.instruments[order.instrument_id]
        before = order.instrument_id in self._private and order.account_id not in self._sharing
        if before == (instrument.private_fills and order.account_id not in _sharing(step.machine)):
            return before
        held = step.machine.orders.get(order.number)
        if held is not None and held.level is not None:
            return held.level.side is not instrument.book.side(order.direction)
        trades = (event for events in step.results for event in events if isinstance(event, TradeExecuted))
        pairs = ((trade.buy_order_id, trade.sell_order_id) for trade in trades)
        return all(_MARKET in pair for pair in pairs if order.number in pair)

    def _copy(self, instrument_id: str, direction: int) -> Copies:
        return self._copies.setdefault((instrument_id, direction), Copies(direction))

    def _refill_copies(self, event: Event, instrument: Instrument) -> None:
        """Return the lots that entrants have taken, unless a change kept the margins, fees and price limits."""
        name, terms = instrument.instrument_id, _terms(instrument)
        if terms != self._terms.get(name) or isinstance(event, SettlementCorrected):
            for direction in _SIDES:
                self._copy(name, direction).refill()
        self._terms[name] = terms

    def _side(self, order: _Order) -> _Side:
        books = self._private_books if order.private else self._books
        return books.setdefault(order.instrument_id, {way: _Side(way) for way in _SIDES})[order.direction]

    def _follow_limits(self, instrument: Instrument) -> None:
        name = instrument.instrument_id
        self._terms[name] = _terms(instrument)
        self._limits.pop(name, None)
        if instrument.rules.closes_first and not (instrument.played and instrument.rules.market_keeps_place):
            self._limits[name] = instrument.lower_limit_ticks, instrument.upper_limit_ticks
            for side in self._book(name).values():
                for price in self._limits[name]:
                    side.put_closes_first(price)

    def _wrong(self, what: str, step: Step) -> None:
        self.report(f"entry {step.entry.index}: {what}", *self._lines)

    def _report_entry(self, what: str) -> None:
        self.report(what, *self._lines)

    def _book(self, instrument_id: str) -> dict[int, _Side]:
        return self._books.setdefault(instrument_id, {direction: _Side(direction) for direction in _SIDES})

    # ------------------------------------------------------------ events

    def _take(self, event: Event, command: Command, step: Step) -> None:
        if isinstance(event, OrderAccepted):
            self._rest()
            own = (
                command
                if isinstance(command, PlaceOrder) and event.client_order_id == command.client_order_id
                else None
            )
            order = _Order(event.order_id, event.instrument_id, event.direction, event.price_ticks, event.volume, event)
            order.offset, order.account_id = event.offset, event.account_id
            if own is not None:
                order.post_only, order.min_volume = own.post_only, own.min_volume
            order.private = self._is_private(order, step)
            if event.price_type == PriceType.BEST:
                order.price = self._best_limit(order, step)
            self._orders[event.order_id] = self._taker = order
        elif isinstance(event, OrderModified):
            self._modify(event, step)
        elif isinstance(event, OrderCancelled):
            self._end(event)
        elif isinstance(event, SnapshotPlayed):
            self._rest()
        elif isinstance(event, AuctionMatched):
            self._rest()
            self._auction = True
        elif isinstance(event, TradeExecuted):
            self._trade(event, command, step)
        elif isinstance(event, EntrantAdded) or (
            isinstance(event, AccountOpened) and isinstance(command, ResetContest)
        ):
            self._entrants.add(event.account_id)

    def _best_limit(self, order: _Order, step: Step) -> int:
        """Return a BEST order's limit: the best opposite order's price or the band's edge, whichever is nearer, or 0.
        If the market has a better price, the order's first fill shows it.
        """
        name, way = order.instrument_id, order.direction
        opposite = None if order.private else self._book(name)[-way].first()
        edge = self._prices.band_edge(step.machine.instruments[name], way, contested=name in self._contested)
        best = opposite.price if opposite else 0
        if opposite is not None and self._is_beyond_bound(opposite):  # it shows at one of the entry's bounds
            best = step.machine.orders[order.number].price_ticks
        return way * min((way * price for price in (edge, best) if price), default=0)

    def _modify(self, event: OrderModified, step: Step) -> None:
        self._rest()
        order = self._orders.get(event.order_id)
        if order is None:
            self._report_entry(f"order {event.order_id} was modified but was not live")
            return
        if event.kept_priority:
            self._side(order).reduce(order, order.left - event.volume_left)
            return
        self._side(order).leave(order)
        order.private = self._is_private(order, step)
        order.price, order.left, order.terms = event.price_ticks, event.volume_left, None
        self._taker = order

    def _end(self, event: OrderCancelled) -> None:
        order = self._orders.pop(event.order_id, None)
        if order is None:
            self._report_entry(f"order {event.order_id} ended but was not live")
            return
        if order.left != event.volume_left:
            self._report_entry(
                f"order {order.number} ended with {event.volume_left} lots left, but its trades leave {order.left}"
            )
        if order is self._taker:
            self._taker = None
            self._check_conditions(order)
        else:
            self._side(order).leave(order)

    def _trade(self, event: TradeExecuted, command: Command, step: Step) -> None:
        sides = {1: (event.buy_order_id, event.buy_left), -1: (event.sell_order_id, event.sell_left)}
        private = [order for number, _ in sides.values() if (order := self._orders.get(number)) and order.private]
        if private:
            self._check_private_fill(event, private[0], step.machine.instruments[event.instrument_id])
        elif not (self._auction or self._is_uncrossing(event)):
            self._check_priority(event, sides[-event.taker_direction][0], sides[event.taker_direction][0], command)
        for direction, (number, left) in sides.items():
            if number == _MARKET:
                continue
            order = self._orders.get(number)
            if order is None:
                self._report_entry(f"trade {event.trade_id}: order {number} traded but was not live")
                continue
            if order.direction != direction:
                self._report_entry(f"trade {event.trade_id}: order {number} traded on the wrong side")
            if order is self._taker:
                order.left -= event.volume
            else:
                self._side(order).reduce(order, event.volume)
            order.filled += event.volume
            if order.left != left or left < 0:
                self._report_entry(
                    f"trade {event.trade_id}: order {number} has {left} lots left, but should have {order.left}"
                )
            if order is self._taker:
                if order.terms is not None and order.terms.price_type == PriceType.FIVELEVEL:
                    order.price = event.price_ticks  # the remainder rests at this price
            elif not order.left:
                self._side(order).leave(order)
            if not order.left:
                del self._orders[number]

    def _check_private_fill(self, event: TradeExecuted, order: _Order, instrument: Instrument) -> None:
        way, price, left = order.direction, event.price_ticks, order.left - event.volume
        copies = self._copy(order.instrument_id, way)
        wrong = copies.fill(instrument, order.account_id, price, event.volume, left, order.offset != Offset.OPEN)
        if not order.filled and order.terms is not None and order.terms.price_type == PriceType.BEST:
            order.price = price
        limited = order.terms is None or order.terms.price_type in (PriceType.LIMIT, PriceType.BEST)
        if _MARKET not in (event.buy_order_id, event.sell_order_id):
            wrong = "an entrant trades only with the market"
        elif limited and order.price and way * (price - order.price) > 0:
            wrong = f"its limit is {order.price}"
        elif order is self._taker and order.post_only:
            wrong = "it is post-only"
        elif order is not self._taker and (best := self._first_of_account(order)) is not order:
            wrong = f"its entrant's order {best.number} had priority"
        if wrong:
            self._report_entry(f"trade {event.trade_id} filled order {order.number} at {price}, but {wrong}")

    def _first_of_account(self, order: _Order) -> _Order:
        levels = self._side(order).levels
        queued = (one for price in sorted(levels, reverse=order.direction > 0) for one in levels[price].values())
        return next((one for one in queued if one.account_id == order.account_id), order)

    def _check_priority(self, event: TradeExecuted, maker: int, taker: int, command: Command) -> None:
        first = self._book(event.instrument_id)[-event.taker_direction].first()
        contested, way = event.instrument_id in self._contested, event.taker_direction
        if maker == _MARKET:
            passed = first is not None and all(
                way * (event.price_ticks - price) > 0
                for prices in self._allowed(event, first, command)
                for price in (prices[0], prices[-1])
            )
            if taker == _MARKET and self._prices.may_reopen(event.instrument_id):  # trades of the pause fill nothing
                passed = False
            if first is not None and passed and not (contested and self._may_pass(event, taker, first)):
                self._report_entry(
                    f"trade {event.trade_id} filled the market at {event.price_ticks}, but order {first.number} at "
                    f"{first.price} had priority"
                )
        elif first is None or first.number != maker:
            due = "no order" if first is None else f"order {first.number} at {first.price}"
            self._report_entry(
                f"trade {event.trade_id} filled order {maker} at {event.price_ticks}, but {due} had priority"
            )
        elif contested and taker == _MARKET and event.instrument_id not in self._switching:
            quoted = event.price_ticks in _quotes(command, event.instrument_id, way)
            if not quoted or way * (event.price_ticks - first.price) < 0:
                self._report_entry(
                    f"trade {event.trade_id} filled order {maker} of {first.price} at {event.price_ticks}, which is "
                    "beyond its limit or not the market's quote"
                )
        else:
            self._check_price(event, first, command)
        if taker == _MARKET:
            return
        order = self._taker
        if order is None or order.number != taker:
            self._report_entry(f"trade {event.trade_id}: the taker {taker} is a resting order")
            return
        if maker == _MARKET and not order.filled and order.terms and order.terms.price_type == PriceType.BEST:
            order.price = event.price_ticks  # the market had the best price
        limited = order.terms is None or order.terms.price_type in (PriceType.LIMIT, PriceType.BEST)
        if limited and order.direction * (order.price - event.price_ticks) < 0:
            self._report_entry(
                f"trade {event.trade_id} was priced at {event.price_ticks}, beyond the limit price {order.price} "
                f"of order {taker}"
            )
        if order.post_only:
            self._report_entry(f"trade {event.trade_id}: order {taker} is post-only but took liquidity")

    def _check_price(self, event: TradeExecuted, maker: _Order, command: Command) -> None:
        allowed = self._allowed(event, maker, command)
        if event.instrument_id in self._switching:
            way = event.taker_direction
            quotes = _quotes(command, event.instrument_id, way)
            allowed += [range(price, price + 1) for price in quotes if way * (price - maker.price) >= 0]
        is_by_market = (event.buy_order_id if event.taker_direction > 0 else event.sell_order_id) == _MARKET
        if is_by_market and (self._prices.may_reopen(event.instrument_id) or self._is_beyond_bound(maker)):
            name, way = event.instrument_id, event.taker_direction
            own = [
                *(trade[0] for one in _snapshots(command, name) for trade in one.trades),
                *_quotes(command, name, way),
            ]
            allowed += [range(price, price + 1) for price in own if way * (price - maker.price) >= 0]
        snapshots = _snapshots(command, event.instrument_id)
        if self._fills_passed and any(is_fill_of_passed(event, snapshot) for snapshot in snapshots):
            allowed += [range(price, price + 1) for price in self._best_within_bounds(maker)]
        if not any(event.price_ticks in prices for prices in allowed):
            due = " or ".join(sorted({f"{one[0]} to {one[-1]}" if len(one) > 1 else str(one[0]) for one in allowed}))
            self._report_entry(
                f"trade {event.trade_id} was priced at {event.price_ticks}, but order {maker.number} rests at "
                f"{maker.price} and should trade at {due}"
            )

    def _best_within_bounds(self, order: _Order) -> Iterator[int]:
        """Yield, for each possible bound, the best price on an order's side that is not beyond it."""
        way = order.direction
        for bound in self._bounds.get(order.instrument_id, ()):
            edge_key = max(way * edge for edge in bound)
            keys = [way * price for price in self._side(order).levels if way * price <= edge_key]
            if keys:
                yield way * max(keys)

    def _allowed(self, event: TradeExecuted, maker: _Order, command: Command) -> list[range]:
        """Return the prices at which a trade's taker may fill `maker`, for each limit price that it may have."""
        name, way, taker = event.instrument_id, event.taker_direction, self._taker
        limits: list[int] = []
        if (event.buy_order_id if way > 0 else event.sell_order_id) != _MARKET:
            if taker is not None and (taker.terms is None or taker.terms.price_type == PriceType.LIMIT):
                limits = [taker.price]
        elif event.buy_order_id != event.sell_order_id:  # the market trades with itself at the recorded price
            limits = [price for one in _snapshots(command, name) for price, _, _ in one.trades]
            limits += _quotes(command, name, way)
        crossing = [limit for limit in limits if way * (limit - maker.price) >= 0] or [0]
        allowed = [
            self._prices.allowed(name, maker.price, limit, contested=name in self._contested) for limit in crossing
        ]
        return allowed + [
            range(min(max(prices[0], bottom), top), min(max(prices[-1], bottom), top) + 1)
            for prices in allowed
            for bottom, top in self._bounds.get(name, ())
        ]

    def _may_pass(self, event: TradeExecuted, taker: int, first: _Order) -> bool:
        """Return True if a contest lets a trade with the market pass the user's order `first`."""
        accounts = {event.buy_account_id, event.sell_account_id, first.account_id}
        return taker == _MARKET or not self._entrants.isdisjoint(accounts)

    def _rest(self) -> None:
        """Put the remainder of the incoming order on the book."""
        order, self._taker = self._taker, None
        if order is None:
            return
        self._check_conditions(order)
        if order.left:
            terms = order.terms
            if terms is not None and (
                terms.price_type == PriceType.MARKET or terms.time_condition == TimeCondition.IOC
            ):
                self._report_entry(
                    f"order {order.number} rests with {order.left} lots, but a market or IOC order must never rest"
                )
            side = self._side(order)
            side.enter(order)
            if order.offset != Offset.OPEN and order.price in self._limits.get(order.instrument_id, ()):
                side.put_closes_first(order.price)
        order.terms = None
        order.filled = 0

    def _check_conditions(self, order: _Order) -> None:
        """Check that an incoming order's fills satisfy its fill-or-kill or minimum-volume condition."""
        terms = order.terms
        if terms is None or not order.filled:
            return
        least = terms.volume if terms.volume_condition == VolumeCondition.ALL else order.min_volume
        if order.filled < least:
            self._report_entry(f"order {order.number} traded {order.filled} lots at once, but required {least} or none")


def _terms(instrument: Instrument) -> tuple[int, ...]:
    return *charges(instrument.terms), *limits_of(instrument)


def _bounds(machine: Machine) -> dict[str, list[Range]]:
    return {
        name: [(-instrument.book.asks.edge_key, instrument.book.bids.edge_key)]
        for name, instrument in machine.instruments.items()
        if instrument.played is not None and instrument.played.high_ticks
    }


def _bounded_depth(side: _Side, instrument: Instrument) -> dict[int, int]:
    """Return the lots at each price, with those beyond the price bound at its edge."""
    way, edge_key = side.direction, instrument.book.side(side.direction).edge_key
    depth: Counter[int] = Counter()
    for price, lots in side.depth.items():
        depth[way * min(way * price, edge_key)] += lots
    return dict(depth)


def _contested(machine: Machine) -> set[str]:
    return {name for name, instrument in machine.instruments.items() if instrument.contested}


def _private(machine: Machine) -> set[str]:
    return {name for name, instrument in machine.instruments.items() if instrument.private_fills}


def _sharing(machine: Machine) -> set[str]:
    contests = (contest for contest in machine.contests.by_id.values() if contest.shares_book)
    return {entrant.account.account_id for contest in contests for entrant in contest.entrants.values()}


def _quotes(command: Command, instrument_id: str, direction: int) -> Iterator[int]:
    """Yield the prices of the bids (+1) or asks (-1) that a command plays in an instrument, including made-up ones."""
    for one in _snapshots(command, instrument_id):
        yield from quotes_of(one, direction)


def _snapshots(command: Command, instrument_id: str) -> Iterator[PlaySnapshot]:
    for one in command.snapshots if isinstance(command, PlayMoment) else [command]:
        if isinstance(one, PlaySnapshot) and one.instrument_id == instrument_id:
            yield one


def _depth_of_users(instrument: Instrument, direction: int) -> dict[int, int]:
    """Return the lots that the exchange shows at each price, less those of a recorded or generated market."""
    shown = {price: lots for price, lots, _ in instrument.book.depth(direction, 1_000_000)}
    if instrument.played is None:
        return shown
    market = instrument.played.side(direction)
    return {price: own for price, lots in shown.items() if (own := lots - market.lots(direction * price))}
