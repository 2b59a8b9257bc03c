"""Converts a user's private events (trades, order updates and account updates) to `/ws` messages.

This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from typing import Any, Final

from api.base.frame_encoding import Broadcast
from api.operations.responses.fields import account_fields, order_fields, own_trade_fields, position_values
from api.socket_backend.publishing.saved_accounts import SavedAccount, saved_account
from api.socket_backend.publishing.saved_orders import SavedOrders
from api.socket_backend.values import OrderChange, PrivateEvent, PrivateEvents, TradeSide
from api.ws.packed_events import packed_events
from qaexchange.bodies.events import AccountEvent, OrderEvent, TradeEvent
from qaexchange.bodies.positions import Position

_TRADE_SIDE: Final[Any] = TradeSide
_ORDER_CHANGE: Final[Any] = OrderChange


def to_broadcast(update: PrivateEvents) -> Broadcast:
    first: int = update.first
    return Broadcast(*[message(event, first + index) for index, event in enumerate(list(update.events))])


def to_packed_broadcast(update: PrivateEvents) -> Broadcast:
    """Convert a user's events from one log entry to `/ws` messages, combining trades and order updates into one."""
    first: int = update.first
    events = list(update.events)
    messages, count = packed_events(first, events)
    messages += [message(events[index], first + index) for index in range(count, len(events))]
    return Broadcast(*messages)


def message(event: PrivateEvent | SavedOrders | SavedAccount, seq: int) -> TradeEvent | OrderEvent | AccountEvent:
    """Return the `/ws` message for one of a user's trade, order or account events. It is meant only for encoding."""
    if isinstance(event, SavedOrders):
        return OrderEvent(*event.values(seq), event_seq=seq, prev_seq=seq - 1, log_index=event.log_index)
    if isinstance(event, SavedAccount):
        return _account_event(event, seq)
    plain: Any = event
    if type(plain) is _TRADE_SIDE:
        fields = own_trade_fields(plain.trade, plain.direction, plain.contract, plain.time_ns, plain.log_index)
        return TradeEvent(*fields, event_seq=seq, prev_seq=seq - 1)
    if type(plain) is _ORDER_CHANGE:
        return OrderEvent(*order_fields(plain.view), event_seq=seq, prev_seq=seq - 1, log_index=plain.log_index)
    return _account_event(saved_account(plain), seq)


def _account_event(saved: SavedAccount, seq: int) -> AccountEvent:
    account_id, user_id = saved.account_id, saved.user_id
    funds = account_fields(account_id, user_id, saved.name, saved.kind, saved.created_ns, saved.figures, floats=True)
    positions: list[Any] = []
    if saved.positions is not None:
        for held in saved.positions:
            values = position_values(account_id, user_id, held.contract, held.figures(), floats=True)
            positions.append(Position(*values))
    return AccountEvent(*funds, positions=positions, event_seq=seq, prev_seq=seq - 1, log_index=saved.log_index)
