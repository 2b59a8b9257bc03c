"""Compact WebSocket messages that carry many order results or events at once (api/ws/PROTOCOL.md).

Each result or event is a record of little-endian integers. Its first integer is the index of a group, which holds the
fields that it shares with other records. JSON carries the records in base64.
"""

from __future__ import annotations

from struct import Struct
from typing import Final

import msgspec

from api.bodies.receipts import Receipt

UNITS_PER_ONE: Final = 10_000  # prices and money are integers that count in steps of 0.0001

# account_id, instrument_id, exchange_id, status, cancel_reason
ResultGroup = tuple[str, str, str, str, str | None]
# group, order number, filled_volume, volume_left, average_price, number of trades
RESULT: Final = Struct("<iqiiqi")
# trade number, price, volume
FILL: Final = Struct("<qqi")

# exchange_id, account_id, instrument_id, direction, offset, is_taker, trade_time_ns
TradeGroup = tuple[str, str, str, str, str, bool, int]
# group, trade number, order number, price, volume, commission, close_profit
TRADE: Final = Struct("<iqqqiqq")

# account_id, user_id, instrument_id, direction, offset, price_type, time_condition, volume_condition, min_volume,
# post_only, status, cancel_reason, update_time_ns, qifi_status, gtd_day, source, price_tick
OrderGroup = tuple[str, str, str, str, str, str, str, str, int, bool, str, str | None, int, str, str | None, str, int]
# group, order number, price in ticks, volume, volume_left, sum of ticks * lots over the fills, insert_time_ns
ORDER: Final = Struct("<iqqiiqq")


class PackedResults(msgspec.Struct, gc=False, tag_field="type", tag="packed_results"):
    """One reply to consecutive successful requests of a `packed_orders` message, with a binary record for each. `id` is
    the request id of the first.
    """

    id: int
    receipt: Receipt
    groups: list[ResultGroup]
    client_order_ids: list[str]  # one per result
    results: bytes  # `RESULT` records
    fills: bytes  # `FILL` records: the trades of all results, in order

    @property
    def count(self) -> int:
        return len(self.client_order_ids)


class PackedEvents(msgspec.Struct, gc=False, tag_field="type", tag="packed_events"):
    """Consecutive `trade` events and then `order_status` events of one log entry, each as a binary record. Their event
    numbers start at `prev_seq` + 1.
    """

    prev_seq: int
    log_index: int
    trade_groups: list[TradeGroup]
    trades: bytes  # `TRADE` records
    order_groups: list[OrderGroup]
    client_order_ids: list[str]  # one per order
    orders: bytes  # `ORDER` records
