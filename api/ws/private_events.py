"""Converts a user's private events (trades, order updates and account updates) to `/ws` messages."""

from __future__ import annotations

from api.backend.saved_orders import SavedOrders
from api.backend.values import AccountChange, OrderChange, PrivateEvent, PrivateEvents, TradeSide
from api.bodies.events import AccountEvent, OrderEvent, TradeEvent
from api.bodies.positions import Position
from api.render.objects import account_fields, order_fields, own_trade_fields, position_fields
from api.sockets.encoding import Broadcast
from api.ws.packed_events import packed_events


def to_broadcast(update: PrivateEvents) -> Broadcast:
    return Broadcast(*[message(event, update.first + n) for n, event in enumerate(update.events)])


def to_packed_broadcast(update: PrivateEvents) -> Broadcast:
    """Convert a user's events from one log entry to `/ws` messages, combining trades and order updates into one."""
    packed, count = packed_events(update.first, list(update.events))
    rest = [message(event, seq) for seq, event in enumerate(update.events[count:], update.first + count)]
    return Broadcast(*packed, *rest)


def message(event: PrivateEvent | SavedOrders, seq: int) -> TradeEvent | OrderEvent | AccountEvent:
    """Return the `/ws` message for one of a user's trade, order or account events."""
    if type(event) is TradeSide:
        fields = own_trade_fields(event.trade, event.direction, event.contract, event.time_ns, event.log_index)
        return TradeEvent(*fields, event_seq=seq, prev_seq=seq - 1)
    if type(event) is SavedOrders or type(event) is OrderChange:
        fields = event.values(seq) if isinstance(event, SavedOrders) else order_fields(event.view)
        return OrderEvent(*fields, event_seq=seq, prev_seq=seq - 1, log_index=event.log_index)
    assert isinstance(event, AccountChange)
    account_id, user_id = event.account_id, event.user_id
    return AccountEvent(
        *account_fields(account_id, user_id, event.account_name, event.account_type, event.created_ns, event.figures),
        positions=[
            Position(**position_fields(account_id, user_id, held.contract, held.figures())) for held in event.positions
        ],
        event_seq=seq,
        prev_seq=seq - 1,
        log_index=event.log_index,
    )
