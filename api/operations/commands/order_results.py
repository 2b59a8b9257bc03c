"""Builds the result of placing, cancelling or modifying an order from the events of its command.

This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from typing import Any, Final

from mypy_extensions import mypyc_attr

from api.operations.responses.fields import CANCEL_REASONS, money, order_id, trade_id
from node.exchange.events import OrderCancelled, TradeExecuted
from node.exchange.execution.orders import Order
from node.exchange.state import State
from node.exchange.types import MONEY_SCALE, half_even
from qaexchange.bodies.orders import Fill, Outcome

_CANCELLED: Final[Any] = OrderCancelled
_TRADED: Final[Any] = TradeExecuted
_outcome: Final[Any] = Outcome
_fill: Final[Any] = Fill
NO_TRADES: Final[list[tuple[int, int, int]]] = []


@mypyc_attr(acyclic=True)  # the garbage collector need not scan it
class RawOutcome:
    """The fields of an `Outcome` before formatting. Ids are numbers, and prices are in money units."""

    def __init__(self, number: int, account_id: str, instrument_id: str, client_order_id: str, left: int) -> None:
        self.number = number
        self.account_id = account_id
        self.instrument_id = instrument_id
        self.client_order_id = client_order_id
        self.filled = 0
        self.left = left
        self.average = 0  # 0: unknown, or nothing is filled
        self.reason: str | None = None  # why it was cancelled
        self.exchange = ""  # only set if there are trades
        self.trades = NO_TRADES  # id, price and volume of each
        self.receipt: object = None  # only set in the reply to a packed request

    def status(self) -> str:
        if self.reason is not None:
            return "Cancelled"
        if self.left == 0:
            return "Filled"
        return "PartiallyFilled" if self.filled else "Accepted"

    def formatted(self) -> Outcome:
        trades = [_fill(trade_id(number), self.exchange, money(price), lots) for number, price, lots in self.trades]
        return _outcome(
            order_id(self.number), self.account_id, self.instrument_id, self.client_order_id, self.status(),
            self.filled, self.left, money(self.average) if self.average else None, self.reason, trades,
        )  # fmt: skip


def accepted(machine: Any, events: list[Any]) -> Outcome:
    """Build the API response for an accepted order.

    An API worker passes a stand-in for `machine` that has only `instruments`.
    """
    return raw_accepted(machine, events).formatted()


def raw_accepted(machine: Any, events: list[Any]) -> RawOutcome:
    event = events[0]
    result = RawOutcome(event.order_id, event.account_id, event.instrument_id, event.client_order_id, event.volume)
    if len(events) > 1:
        _add_effects(result, machine, events)
    return result


def cancelled(machine: State, events: list[Any]) -> Outcome:
    """Build the API response for a cancelled order. Its fills are unknown if it was already evicted from memory
    (rare).
    """
    return raw_cancelled(machine, events).formatted()


def raw_cancelled(machine: State, events: list[Any]) -> RawOutcome:
    event = events[0]
    number = event.order_id
    result = RawOutcome(number, event.account_id, event.instrument_id, "", event.volume_left)
    result.reason = CANCEL_REASONS[event.reason]
    orders: dict[Any, Order] = machine.orders
    order = orders.get(number)
    if order is not None:
        result.client_order_id = order.client_order_id
        result.filled = order.volume - result.left
        result.average = _average(order)
    return result


def modified(machine: State, events: list[Any]) -> Outcome:
    """Build the API response for a modified order.

    `average_price` is null in the rare case that later log entries have changed the order.
    """
    event = events[0]
    result = RawOutcome(event.order_id, event.account_id, event.instrument_id, "", event.volume_left)
    _add_effects(result, machine, events)
    result.filled, result.average = event.volume - result.left, 0
    order = machine.orders.get(result.number)
    if order is not None:
        result.client_order_id = order.client_order_id
        if order.volume - order.left == result.filled:
            result.average = _average(order)
    return result.formatted()


def _average(order: Order) -> int:
    filled = order.volume - order.left
    return half_even(order.filled_cost * order.instrument.tick_units, filled) if filled else 0


def _add_effects(result: RawOutcome, machine: Any, events: list[Any]) -> None:
    """Update an order's result with the trades and the cancellation among the events of its command."""
    value = tick_units = 0
    for event in events:
        kind: Any = type(event)
        if kind is _TRADED:
            buyer: int = event.buy_order_id
            seller: int = event.sell_order_id
            if result.number not in (buyer, seller):
                continue  # a trade of a conditional order that this order triggered
            if not result.trades:
                instrument = machine.instruments[result.instrument_id]
                result.exchange, result.trades, tick_units = instrument.exchange, [], instrument.terms.tick_units
            ticks: int = event.price_ticks
            lots: int = event.volume
            result.filled += lots
            result.left -= lots
            value += ticks * tick_units * lots
            result.trades.append((event.trade_id, ticks * tick_units, lots))
        elif kind is _CANCELLED and event.order_id == result.number:
            result.reason = CANCEL_REASONS[event.reason]
    if result.filled:
        result.average = half_even(value, result.filled)


def raw_of(outcome: Any) -> RawOutcome:
    """Undo the formatting of an `Outcome`."""
    result = RawOutcome(
        int(outcome.order_id[1:]), outcome.account_id, outcome.instrument_id, outcome.client_order_id,
        outcome.volume_left,
    )  # fmt: skip
    result.filled, result.reason = outcome.filled_volume, outcome.cancel_reason
    result.average = int((outcome.average_price or 0) * MONEY_SCALE)
    if outcome.trades:
        result.exchange = outcome.trades[0].exchange_id
        result.trades = [(int(one.trade_id[1:]), int(one.price * MONEY_SCALE), one.volume) for one in outcome.trades]
    return result
