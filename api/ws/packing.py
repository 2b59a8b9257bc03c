"""Builds the packed replies and events of `/ws` (PROTOCOL.md).

A packed message holds rows of values without field names. This module is compiled (`node.native`).
"""

from __future__ import annotations

from typing import Any, Final

from msgspec.structs import astuple, replace

from api.backend.saved_orders import SavedOrder
from api.backend.submissions import RowReply
from api.backend.values import OrderChange, TradeSide
from api.bodies.orders import Outcome
from api.render.fields import order_fields, own_trade_fields
from api.ws import messages as ms

_OUTCOME: Final[Any] = Outcome
_TRADE_SIDE: Final[Any] = TradeSide
_ORDER_CHANGE: Final[Any] = OrderChange
_astuple: Final[Any] = astuple


def packed_replies(first: int, replies: list[Any]) -> list[Any]:
    """Build the reply to a `packed_orders` message, which holds many order requests as rows of values.

    `first` is the message's id, and `replies` has a `Reply` or `RowReply` per request. Consecutive successes from one
    log entry become one `PackedResults`. Errors and repeated results stay as they are.
    """
    messages: list[Any] = []
    rows: list[Any] = []
    previous: object = None
    for place, reply in enumerate(replies):
        receipt: Any
        if isinstance(reply, RowReply):
            receipt, row = reply.receipt, reply.values
        elif type(reply.data) is _OUTCOME:
            receipt, row = reply.receipt, _astuple(reply.data)
        else:
            messages.append(replace(reply, id=first + place))
            previous = None
            continue
        if receipt is not previous and receipt != previous:
            previous, rows = receipt, []
            messages.append(ms.PackedResults(first + place, receipt, rows))
        rows.append(row)
    return messages


def packed_events(first: int, events: Any) -> tuple[Any, int]:
    """Combine the trades and order updates at the start of a user's list of events into one compact message.

    `first` is the sequence number of the first event. Return the `PackedEvents` message and the number of events in it.
    """
    trades: list[Any] = []
    orders: list[Any] = []
    for event in events:
        kind: Any = type(event)
        if isinstance(event, SavedOrder):
            orders.append(event.values())
        elif kind is _ORDER_CHANGE:
            orders.append(order_fields(event.view))
        elif kind is _TRADE_SIDE and not orders:
            trades.append(
                own_trade_fields(event.trade, event.direction, event.contract, event.time_ns, event.log_index)
            )
        else:
            break
    return ms.PackedEvents(first - 1, events[0].log_index, trades, orders), len(trades) + len(orders)
