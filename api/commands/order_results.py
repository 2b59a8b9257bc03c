"""Builds the result of placing, cancelling or modifying an order from the events of its command.

This module is compiled (`node.native`).
"""

from __future__ import annotations

from typing import Any, Final

from api.bodies.orders import Fill, Outcome
from api.render.fields import CANCEL_REASONS, average, order_id, price, trade_id
from node.exchange.events import OrderCancelled, TradeExecuted
from node.exchange.state import State

_CANCELLED: Final[Any] = OrderCancelled
_TRADED: Final[Any] = TradeExecuted
_outcome: Final[Any] = Outcome
_fill: Final[Any] = Fill


def accepted(machine: Any, events: list[Any]) -> Outcome:
    """Build the API response for an accepted order.

    An API worker passes a stand-in for `machine` that has only `instruments`.
    """
    return _outcome(*accepted_values(machine, events))


def accepted_values(machine: Any, events: list[Any]) -> Any:
    """Return the result of placing an order as a tuple of field values."""
    event = events[0]
    number: int = event.order_id
    filled, mean, reason = 0, None, None
    trades: list[Any] = []
    if len(events) > 1:
        instrument = machine.instruments[event.instrument_id]
        filled, cost, reason = _effects(number, instrument, events, trades)
        mean = average(instrument, cost, filled)
    volume: int = event.volume
    return (
        order_id(number), event.account_id, event.instrument_id, event.client_order_id,
        _status(filled, volume - filled, reason), filled, volume - filled, mean, reason, trades,
    )  # fmt: skip


def cancelled(machine: State, events: list[Any]) -> Outcome:
    """Build the API response for a cancelled order. Its fills are unknown if it was already evicted from memory
    (rare).
    """
    return _outcome(*cancelled_values(machine, events))


def cancelled_values(machine: State, events: list[Any]) -> Any:
    """Return the result of cancelling an order as a tuple of field values."""
    event = events[0]
    order = machine.orders.get(event.order_id)
    left: int = event.volume_left
    filled = 0 if order is None else order.volume - left
    trades: list[Any] = []
    return (
        order_id(event.order_id), event.account_id, event.instrument_id, "" if order is None else order.client_order_id,
        "Cancelled", filled, left, None if order is None else average(order.instrument, order.filled_cost, filled),
        CANCEL_REASONS[event.reason], trades,
    )  # fmt: skip


def modified(machine: State, events: list[Any]) -> Outcome:
    """Build the API response for a modified order.

    `average_price` is null in the rare case that later log entries have changed the order.
    """
    event = events[0]
    number: int = event.order_id
    instrument = machine.instruments[event.instrument_id]
    trades: list[Any] = []
    now_filled, _, reason = _effects(number, instrument, events, trades)
    left: int = event.volume_left - now_filled
    filled: int = event.volume - left
    order = machine.orders.get(number)
    mean = None
    if order is not None and order.volume - order.left == filled:
        mean = average(instrument, order.filled_cost, filled)
    return _outcome(
        order_id(number), event.account_id, event.instrument_id, "" if order is None else order.client_order_id,
        _status(filled, left, reason), filled, left, mean, reason, trades,
    )  # fmt: skip


def _effects(number: int, instrument: Any, events: list[Any], trades: list[Any]) -> tuple[int, int, str | None]:
    """Return an order's (filled lots, cost in ticks * lots, cancel reason), and append its trades to `trades`."""
    filled = cost = 0
    reason: str | None = None
    for event in events:
        kind: Any = type(event)
        if kind is _TRADED:
            if number not in (event.buy_order_id, event.sell_order_id):
                continue  # a trade of a conditional order that this order triggered
            ticks: int = event.price_ticks
            lots: int = event.volume
            filled += lots
            cost += ticks * lots
            trades.append(_fill(trade_id(event.trade_id), instrument.exchange, price(instrument, ticks), lots))
        elif kind is _CANCELLED and event.order_id == number:
            reason = CANCEL_REASONS[event.reason]
    return filled, cost, reason


def _status(filled: int, left: int, reason: str | None) -> str:
    if reason is not None:
        return "Cancelled"
    if left == 0:
        return "Filled"
    return "PartiallyFilled" if filled else "Accepted"
