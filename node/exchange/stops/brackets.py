"""Brackets: a stop loss and a take profit that protect the same lots, as a one-cancels-other pair (RULES.md, brackets).

Each of the two legs is a conditional order that closes lots at market. Its `volume` is the number of lots that the
bracket protects. That grows with the fills of the entry order, and never exceeds the position. A leg that protects no
lots yet is dormant: it is pending, but cannot trigger.

This module keeps the legs in step with the position. `protection` runs a triggered leg, and `run` does so at rules
level
7. The commands are in `bracket_commands`.
"""

from __future__ import annotations

from collections.abc import Container
from typing import Final

from node.exchange import rejects
from node.exchange.codes import BRACKET_TRIGGERED, BY_ADMINISTRATOR
from node.exchange.commands import PlaceOrder
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import BracketTriggered, ConditionalModified, Event, OrderCancelled, TradeExecuted
from node.exchange.execution import risk, trading
from node.exchange.execution.orders import Order
from node.exchange.funds.ledger import Account
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import State
from node.exchange.stops import conditional_queues as queues
from node.exchange.stops import records, reserved_lots
from node.exchange.stops.conditionals import PENDING, Conditional
from node.exchange.types import (
    ConditionalChange,
    ConditionalState,
    ConditionType,
    Offset,
    OrderSource,
    PriceType,
    TimeCondition,
)

LEGS_PER_POSITION_MAX: Final = 20  # pending legs of one account in one instrument
MISSES_MAX: Final = 10  # at rules level 7, a leg fails after this many triggers in a row that closed nothing
STOP_LOSS: Final = int(ConditionType.STOP_LOSS)
TRIGGERED: Final = int(ConditionalState.TRIGGERED)
CANCELLED: Final = int(ConditionalState.CANCELLED)
FAILED: Final = int(ConditionalState.FAILED)
SOURCE: Final = int(OrderSource.CONDITIONAL)


def held_lots(account: Account, instrument: Instrument, side: int) -> int:
    """Return the lots of an account's long (+1) or short (-1) position."""
    position = account.positions.get(instrument.instrument_id)
    return 0 if position is None else position.side(side).volume


# Following the position


def follow_trade(state: State, trade: TradeExecuted, events: list[Event], fitted: Container[str] = ()) -> None:
    """Resize the buyer's and the seller's stop loss and take profit orders after a trade. They grow when their entry
    order fills, and shrink if they exceed the remaining position. The accounts in `fitted` need no shrinking.
    """
    for account_id, order_id in (
        (trade.buy_account_id, trade.buy_order_id),
        (trade.sell_account_id, trade.sell_order_id),
    ):
        fits = account_id in fitted
        for leg in state.triggers.legs_of(trade.instrument_id, account_id):
            if leg.entry_order_id == order_id:
                resize(state, leg, leg.volume + trade.volume, events)
            elif not fits:
                resize(state, leg, leg.volume, events)


def follow_position(
    state: State, account: Account, instrument: Instrument, events: list[Event], order_id: int = 0, busted: int = 0
) -> None:
    """Shrink an account's stop loss and take profit orders to fit its position, after the position changed without a
    trade. Those of the entry order `order_id` also lose the `busted` lots.
    """
    for leg in state.triggers.legs_of(instrument.instrument_id, account.account_id):
        lost = busted if order_id and leg.entry_order_id == order_id else 0
        if lost and (queued := account.live.get(leg.queued_order_id)) is not None:
            trading.cancel_each(state, [queued], BY_ADMINISTRATOR, events)  # the leg sends another for what is left
        resize(state, leg, max(0, leg.volume - lost), events)


def end_command(state: State, events: list[Event]) -> None:
    """Cancel the stop loss and take profit of each opening order that the current command cancelled, unless they
    already protect filled lots. Also reset the record of which trades were checked for triggers.
    """
    state.triggers.scanned.clear()
    for event in [event for event in events if type(event) is OrderCancelled]:
        for leg in state.triggers.legs_of(event.instrument_id, event.account_id):
            if leg.entry_order_id == event.order_id and leg.dormant:
                cancel(state, leg, Message("bracket_entry_ended"), events)


def resize(state: State, leg: Conditional, lots: int, events: list[Event]) -> None:
    """Set the volume of a stop loss or take profit to `lots`, or to the whole position if that is smaller."""
    lots = min(lots, held_lots(leg.account, leg.instrument, -leg.direction))
    if lots == leg.volume:
        return
    if not lots and leg.entry_order_id not in leg.account.live:
        cancel(state, leg, Message("bracket_position_closed"), events)
        return
    if not lots:  # the entry order may open the position again
        queues.leave(state, leg)
        leg.reached = False
    elif leg.dormant:
        queues.watch(state, leg)
    leg.volume = lots
    events.append(ConditionalModified(leg.conditional_id, leg.account.account_id, leg.instrument.instrument_id))
    records.add(leg, ConditionalChange.MODIFIED, events)


def cancel(state: State, leg: Conditional, reason: Message, events: list[Event]) -> None:
    queues.withdraw(state, leg, CANCELLED, 0, state.rules.words.record(reason), events)


# Triggering


def run(state: State, leg: Conditional, events: list[Event]) -> bool:
    """Execute a triggered stop loss or take profit as a market order. It must be in the queue of triggered orders.

    If all its lots are closed, it ends and the other order of the pair is cancelled. Otherwise both protect the
    remaining lots, and this one stays in the queue. Return True if it must then wait for its trigger price again,
    because the book ran out of orders.
    """
    account, instrument = leg.account, leg.instrument
    lots = min(leg.volume, _order_volume_max(account, instrument))
    start, order = len(events), None
    try:
        risk.check_rights(account, True)
        entry = account.live.get(leg.entry_order_id)
        if entry is not None:
            state.matcher.cancel(entry, BRACKET_TRIGGERED, state.time_ns, events)
        if instrument.book.best(-leg.direction) is not None:  # otherwise resting closing orders keep their place
            _free_lots(state, leg, lots, events)
            order = trading.enter_order(state, _closing_order(leg, lots), SOURCE, events, True)
    except Refused as refused:
        queues.withdraw(state, leg, FAILED, refused.reject.code, state.rules.words.record(refused.message), events)
        return False
    closed = 0 if order is None else order.volume - order.left
    order_id, left = 0 if order is None else order.order_id, leg.volume - closed
    name, account_id = instrument.instrument_id, account.account_id
    events.insert(start, BracketTriggered(leg.conditional_id, account_id, name, leg.condition, order_id, closed, left))
    leg.order_id = order_id or leg.order_id
    leg.misses = 0 if closed else leg.misses + 1
    if not left:
        queues.withdraw(state, leg, TRIGGERED, 0, "", events)
    elif leg.misses == MISSES_MAX:
        detail = state.rules.words.record(Message("bracket_no_liquidity", count=MISSES_MAX, volume=left))
        queues.withdraw(state, leg, FAILED, rejects.BAD_CONDITION.code, detail, events)
    for one in state.triggers.legs_of(name, account_id):
        if one.bracket_id == leg.bracket_id:
            if left:
                resize(state, one, left, events)
            else:
                cancel(state, one, Message("bracket_other_leg"), events)
    return leg.state == PENDING and closed < lots


def _order_volume_max(account: Account, instrument: Instrument) -> int:
    most = instrument.terms.market_volume_max or instrument.terms.volume_max
    return min(most, account.order_volume_max or most)


def _closing_order(leg: Conditional, lots: int) -> PlaceOrder:
    """Build the market order for a triggered stop loss or take profit. Its self-trade mode cancels the user's own
    resting orders, which would otherwise block it.
    """
    return PlaceOrder(
        leg.account.account_id,
        leg.instrument.instrument_id,
        leg.direction,
        int(Offset.CLOSE),
        lots,
        int(PriceType.MARKET),
        0,
        int(TimeCondition.IOC),
        self_trade=reserved_lots.SELF_TRADE,
    )


def _free_lots(state: State, leg: Conditional, lots: int, events: list[Event]) -> None:
    """Cancel the account's resting closing orders, newest first, until `lots` of the position are no longer reserved by
    orders.
    """
    side = leg.account.positions[leg.instrument.instrument_id].side(-leg.direction)
    missing = lots - (side.volume - side.frozen_his - side.frozen_today)
    if missing <= 0:
        return
    blocking: list[Order] = []
    for order in reserved_lots.resting_closes(leg.account, side):
        blocking.append(order)
        missing -= order.left
        if missing <= 0:
            break
    trading.cancel_each(state, blocking, BRACKET_TRIGGERED, events)
