"""Price-time priority checker (RULES.md), using independent books rebuilt from events.

Every fill is against the oldest order at the best price, at that price and within the taker's limit. No book is crossed
after a command. Market and IOC orders never rest, fill-or-kill is all or nothing, and post-only never takes. The
published depth is the sum of the resting orders.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Final

from chaos.checkers.base import Checker
from chaos.evidence import Begin, Step
from node.exchange.commands import Command, PlaceOrder
from node.exchange.events import AuctionMatched, Event, OrderAccepted, OrderCancelled, OrderModified, TradeExecuted
from node.exchange.types import Phase, PriceType, TimeCondition, VolumeCondition

_SIDES: Final = (1, -1)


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
        self._taker: _Order | None = None  # the incoming order, until it rests
        self._auction = False  # auction trades use one price and skip the priority check
        self._lines: list[int] = []  # history lines about the current entry

    def begin(self, begin: Begin) -> None:
        for name, instrument in begin.machine.instruments.items():
            for direction in _SIDES:
                for held in instrument.book.side(direction).orders():
                    order = _Order(held.order_id, name, direction, held.price_ticks, held.left)
                    self._orders[held.order_id] = order
                    self._book(name)[direction].enter(order)

    def step(self, step: Step) -> None:
        self._lines = [line for observation in step.told for line in observation.lines]
        touched: dict[str, None] = {}
        for command, events in zip(step.commands, step.results, strict=True):
            for event in events:
                instrument_id = getattr(event, "instrument_id", "")
                if instrument_id and isinstance(event, OrderAccepted | OrderCancelled | OrderModified | TradeExecuted):
                    touched[instrument_id] = None
                self._take(event, command)
            self._rest()
            self._auction = False
        for instrument_id in touched:
            instrument = step.machine.instruments[instrument_id]
            for direction, side in self._book(instrument_id).items():
                shown = {price: lots for price, lots, _ in instrument.book.depth(direction, 1_000_000)}
                if side.depth != shown:
                    self._wrong(
                        f"{instrument_id}: the exchange shows the depth {shown}, but its resting orders sum "
                        f"to {side.depth}",
                        step,
                    )
            bid, ask = (self._book(instrument_id)[direction].first() for direction in _SIDES)
            if instrument.phase == Phase.CONTINUOUS and bid and ask and bid.price >= ask.price:
                self._wrong(
                    f"the order book of {instrument_id} is crossed: best bid {bid.price}, best ask {ask.price}", step
                )

    def _wrong(self, what: str, step: Step) -> None:
        self.report(f"entry {step.entry.index}: {what}", *self._lines)

    def _report_entry(self, what: str) -> None:
        self.report(what, *self._lines)

    def _book(self, instrument_id: str) -> dict[int, _Side]:
        return self._books.setdefault(instrument_id, {direction: _Side(direction) for direction in _SIDES})

    # ------------------------------------------------------------ events

    def _take(self, event: Event, command: Command) -> None:
        if isinstance(event, OrderAccepted):
            self._rest()
            own = (
                command
                if isinstance(command, PlaceOrder) and event.client_order_id == command.client_order_id
                else None
            )
            order = _Order(event.order_id, event.instrument_id, event.direction, event.price_ticks, event.volume, event)
            if own is not None:
                order.post_only, order.min_volume = own.post_only, own.min_volume
            if event.price_type == PriceType.BEST:
                opposite = self._book(event.instrument_id)[-event.direction].first()
                order.price = opposite.price if opposite is not None else 0
            self._orders[event.order_id] = self._taker = order
        elif isinstance(event, OrderModified):
            self._modify(event)
        elif isinstance(event, OrderCancelled):
            self._end(event)
        elif isinstance(event, AuctionMatched):
            self._rest()
            self._auction = True
        elif isinstance(event, TradeExecuted):
            self._trade(event)

    def _modify(self, event: OrderModified) -> None:
        self._rest()
        order = self._orders.get(event.order_id)
        if order is None:
            self._report_entry(f"order {event.order_id} was modified but was not live")
            return
        if event.kept_priority:
            self._book(order.instrument_id)[order.direction].reduce(order, order.left - event.volume_left)
            return
        self._book(order.instrument_id)[order.direction].leave(order)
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
            self._book(order.instrument_id)[order.direction].leave(order)

    def _trade(self, event: TradeExecuted) -> None:
        sides = {1: (event.buy_order_id, event.buy_left), -1: (event.sell_order_id, event.sell_left)}
        if not self._auction:
            self._check_priority(event, sides[-event.taker_direction][0], sides[event.taker_direction][0])
        for direction, (number, left) in sides.items():
            order = self._orders.get(number)
            if order is None:
                self._report_entry(f"trade {event.trade_id}: order {number} traded but was not live")
                continue
            if order is self._taker:
                order.left -= event.volume
            else:
                self._book(order.instrument_id)[direction].reduce(order, event.volume)
            order.filled += event.volume
            if order.left != left or left < 0:
                self._report_entry(
                    f"trade {event.trade_id}: order {number} has {left} lots left, but should have {order.left}"
                )
            if order is self._taker:
                if order.terms is not None and order.terms.price_type == PriceType.FIVELEVEL:
                    order.price = event.price_ticks  # the remainder rests at this price
            elif not order.left:
                self._book(order.instrument_id)[direction].leave(order)
            if not order.left:
                del self._orders[number]

    def _check_priority(self, event: TradeExecuted, maker: int, taker: int) -> None:
        first = self._book(event.instrument_id)[-event.taker_direction].first()
        if first is None or first.number != maker:
            due = "no order" if first is None else f"order {first.number} at {first.price}"
            self._report_entry(
                f"trade {event.trade_id} filled order {maker} at {event.price_ticks}, but {due} had priority"
            )
        elif first.price != event.price_ticks:
            self._report_entry(
                f"trade {event.trade_id} was priced at {event.price_ticks}, but order {maker} rests at {first.price}"
            )
        order = self._taker
        if order is None or order.number != taker:
            self._report_entry(f"trade {event.trade_id}: the taker {taker} is a resting order")
            return
        limited = order.terms is None or order.terms.price_type in (PriceType.LIMIT, PriceType.BEST)
        if limited and order.direction * (order.price - event.price_ticks) < 0:
            self._report_entry(
                f"trade {event.trade_id} was priced at {event.price_ticks}, beyond the limit price {order.price} "
                f"of order {taker}"
            )
        if order.post_only:
            self._report_entry(f"trade {event.trade_id}: order {taker} is post-only but took liquidity")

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
            self._book(order.instrument_id)[order.direction].enter(order)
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
