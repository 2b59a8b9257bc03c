"""Checks that the prices of a bracket and its entry order are on the right sides of each other (RULES.md, brackets)."""

from __future__ import annotations

from node.exchange import rejects
from node.exchange.contracts.instruments import Instrument
from node.exchange.execution import private_orders
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.stops.conditionals import Conditional
from node.exchange.types import ConditionType


def _last_ticks(instrument: Instrument) -> int:
    """Return the last price, or the mark where that triggers conditional orders instead."""
    return instrument.mark_ticks if instrument.private_fills else instrument.last_ticks


def entry_ticks(instrument: Instrument, direction: int, limit_ticks: int, account: Account | None = None) -> int:
    """Estimate an order's first fill price in ticks: the best opposite price if the order can trade there, otherwise
    its limit price, or else the last price. `limit_ticks` is 0 if the order has no limit price.
    """
    if account is not None and private_orders.applies(account, instrument):
        best = private_orders.best_ticks(account, instrument, direction, False)
    else:
        best = instrument.book.best_ticks(-direction)
    if not best:
        return limit_ticks or _last_ticks(instrument)
    if limit_ticks and direction * limit_ticks < direction * best:
        return limit_ticks
    return best


def check_trigger(state: State, instrument: Instrument, side: int, condition: int, ticks: int, entry: int) -> None:
    """Raise Refused if a stop loss or take profit price is already reached, so that it would trigger immediately.

    `side` is the side of the position. `entry` is the expected entry price, or 0 if the lots are already held.
    """
    reference = entry or _last_ticks(instrument)
    above = (side > 0) != (condition == ConditionType.STOP_LOSS)
    if ticks > reference if above else ticks < reference:
        return
    words, tick = state.rules.words, instrument.terms.tick_units
    shown = words.price(reference, tick)
    raise Refused(
        rejects.BAD_CONDITION,
        Message(
            "bracket_must_be_above" if above else "bracket_must_be_below",
            leg=Message("stop_loss" if condition == ConditionType.STOP_LOSS else "take_profit"),
            price=words.price(ticks, tick),
            reference=Message("entry_price" if entry else "last_price", price=shown),
        ),
    )


def check_change(state: State, leg: Conditional, volume: int, trigger_ticks: int) -> None:
    """Raise Refused if a change to a bracket's stop loss or take profit alters its volume, or sets a trigger price that
    is already reached.
    """
    if volume != leg.volume:
        raise Refused(rejects.BAD_CONDITION, Message("bracket_volume_fixed"))
    if trigger_ticks != leg.trigger_ticks:
        instrument, side, entry = leg.instrument, -leg.direction, 0
        if leg.dormant:
            entry = entry_ticks(instrument, side, leg.account.live[leg.entry_order_id].price_ticks, leg.account)
        check_trigger(state, instrument, side, leg.condition, trigger_ticks, entry)


def check_entry_price(state: State, order: Order, price_ticks: int) -> None:
    """Raise Refused if an unfilled entry order at a new price would trigger its stop loss or take profit at once."""
    instrument, side = order.instrument, order.direction
    for leg in state.triggers.legs_of(instrument.instrument_id, order.account.account_id):
        if leg.entry_order_id == order.order_id and leg.dormant:
            entry = entry_ticks(instrument, side, price_ticks, order.account)
            check_trigger(state, instrument, side, leg.condition, leg.trigger_ticks, entry)
