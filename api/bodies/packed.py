"""Compact WebSocket messages that carry many order results or events at once.

Each result or event is an array of values, without field names.
"""

from __future__ import annotations

from decimal import Decimal

import msgspec

from api.bodies.orders import Fill
from api.bodies.receipts import Receipt

# The leading fields of `orders.Outcome`, `trades.Trade` and `orders.Order`. A row never grows, so later fields get
# their defaults.
ResultRow = tuple[str, str, str, str, str, int, int, Decimal | None, str | None, list[Fill]]
TradeRow = tuple[str, str, str, str, str, str, str, Decimal, int, Decimal, Decimal, bool, int, int]
OrderStatusRow = tuple[
    str, str, str, str, str, str, str, str, Decimal | None, int, int, int, Decimal | None, str, str, int | None,
    bool | None, str, str | None, int, int, str, str | None, str,
]  # fmt: skip


class PackedResults(msgspec.Struct, gc=False, tag_field="type", tag="packed_results"):
    """One reply to consecutive successful requests of a `packed_orders` message, with an array of values for each. `id`
    is the request id of the first.
    """

    id: int
    receipt: Receipt
    rows: list[ResultRow]


class PackedEvents(msgspec.Struct, gc=False, tag_field="type", tag="packed_events"):
    """The `trade` events and then the `order_status` events of one log entry, each as an array of values. Their event
    numbers start at `prev_seq` + 1.
    """

    prev_seq: int
    log_index: int
    trades: list[TradeRow]
    orders: list[OrderStatusRow]
