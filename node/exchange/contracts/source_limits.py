"""Moves orders to a price limit that a live feed or a recording has narrowed (RULES.md, live-prices).

The exchange can only estimate a day's limits until the source gives them. A trader who orders at the estimate means
"at any price". Only buys move down and sells up, so nobody trades at a worse price than they chose.
"""

from __future__ import annotations

from node.exchange.codes import LIMIT
from node.exchange.contracts.instruments import Instrument
from node.exchange.events import ConditionalModified, Event, OrderModified
from node.exchange.execution import limit_priority, private_orders
from node.exchange.execution.orders import Order
from node.exchange.state import State
from node.exchange.stops import records, triggers
from node.exchange.types import ConditionalChange


def move_order(state: State, order: Order, events: list[Event]) -> None:
    """Move a resting order that goes beyond the price limit to the end of the queue at that limit. The caller must
    update its reservation.
    """
    instrument, level = order.instrument, order.level
    limit = _limit(instrument, order.direction)
    if order.direction * order.price_ticks <= order.direction * limit:
        return
    assert level is not None
    is_shared = level.side is instrument.book.side(order.direction)
    instrument.book.leave(order)
    if instrument.played is not None:
        instrument.played.lots_ahead.pop(order.order_id, None)
    order.price_ticks = limit
    order.update_ns = state.time_ns
    if is_shared:
        limit_priority.rest(order)
    else:
        private_orders.rest(order)
    account_id, name = order.account.account_id, instrument.instrument_id
    events.append(OrderModified(order.order_id, account_id, name, limit, order.volume, order.left, kept_priority=False))


def move_conditionals(state: State, instrument: Instrument, old_limits: tuple[int, int], events: list[Event]) -> None:
    """Give the new limit to the pending conditional orders whose price the old limits allowed, and the new ones do not.
    A protective order finds the limit by itself when it triggers.
    """
    old_lower, old_upper = old_limits
    for conditional in sorted(triggers.pending_of(state, instrument), key=lambda pending: pending.conditional_id):
        if conditional.price_type != LIMIT or conditional.protects:
            continue
        direction, price = conditional.direction, conditional.price_ticks
        limit = _limit(instrument, direction)
        if old_lower <= price <= old_upper and direction * price > direction * limit:
            conditional.price_ticks = limit
            events.append(ConditionalModified(*conditional.ids))
            records.add(conditional, ConditionalChange.MODIFIED, events)


def _limit(instrument: Instrument, direction: int) -> int:
    return instrument.upper_limit_ticks if direction > 0 else instrument.lower_limit_ticks
