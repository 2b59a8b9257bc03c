"""Compact WebSocket messages that carry many order results or events at once.

Each result or event is an array of values, without field names.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Final

import msgspec

from api.bodies.orders import Fill
from api.bodies.receipts import Receipt

UNITS_PER_ONE: Final = 10_000  # in `PackedEvents`, prices and money are integers that count in steps of 0.0001

# The leading fields of `orders.Outcome`. A row never grows, so later fields get their defaults.
ResultRow = tuple[str, str, str, str, str, int, int, Decimal | None, str | None, list[Fill]]
# exchange_id, account_id, instrument_id, direction, offset, is_taker, trade_time_ns
TradeGroup = tuple[str, str, str, str, str, bool, int]
# index of the group, trade number, order number, price, volume, commission, close_profit
TradeRow = tuple[int, int, int, int, int, int, int]
# account_id, user_id, instrument_id, direction, offset, price_type, time_condition, volume_condition, min_volume,
# post_only, status, cancel_reason, update_time_ns, qifi_status, gtd_day, source
OrderGroup = tuple[str, str, str, str, str, str, str, str, int, bool, str, str | None, int, str, str | None, str]
# index of the group, order number, client_order_id, price, volume, volume_left, average_price, insert_time_ns
OrderStatusRow = tuple[int, int, str, int | None, int, int, int | None, int]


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
    trade_groups: list[TradeGroup]  # fields that several trades share
    trades: list[TradeRow]
    order_groups: list[OrderGroup]  # fields that several orders share
    orders: list[OrderStatusRow]
