"""Compact WebSocket messages that carry many order requests, results or events at once (api/ws/PROTOCOL.md).

Each of them is a record of little-endian integers. Its first integer is the index of a group, which holds the
fields that it shares with other records. JSON carries the records in base64.

Released clients accept exactly these groups and records, so never add a value to one. A new field needs a new key.
"""

from __future__ import annotations

from struct import Struct
from typing import Annotated, Final, Literal

import msgspec
from msgspec import Meta

from qaexchange.bodies.receipts import Receipt

UNITS_PER_ONE: Final = 10_000  # prices and money are integers that count in steps of 0.0001
REQUEST_GROUPS_MAX: Final = 1_000

# The client shares this module and does not import `api.base.schemas`, which has the same limits.
PackedId = Annotated[int, Meta(ge=0, le=2**52)]
Name = Annotated[str, Meta(min_length=1, max_length=64)]
Key = Annotated[str, Meta(max_length=64)]

# group, volume (0 for a cancel), price or the number of the order to cancel
REQUEST: Final = Struct("<iiq")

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


class OrderRequestGroup(msgspec.Struct, gc=False, array_like=True, forbid_unknown_fields=True, tag="O"):
    """The fields that limit orders in a `packed_records` message share."""

    account_id: Name
    instrument_id: Name
    direction: Literal["BUY", "SELL"]
    offset: Literal["OPEN", "CLOSE", "CLOSETODAY", "CLOSEYESTERDAY"]
    time_condition: Literal["GFD", "IOC", "GTC", "GTD", "GFS", "GFA"]


class CancelRequestGroup(msgspec.Struct, gc=False, array_like=True, forbid_unknown_fields=True, tag="C"):
    """The account that cancels in a `packed_records` message share."""

    account_id: Name


class PackedRecords(msgspec.Struct, gc=False, forbid_unknown_fields=True, tag_field="type", tag="packed_records"):
    """A batch of limit orders and cancels, with a binary record for each. Their request ids count up from `id`."""

    id: PackedId
    groups: Annotated[list[OrderRequestGroup | CancelRequestGroup], Meta(min_length=1, max_length=REQUEST_GROUPS_MAX)]
    keys: Annotated[list[Key], Meta(min_length=1)]  # each request's `client_order_id` or `request_id`
    records: bytes  # `REQUEST` records


class PackedResults(msgspec.Struct, gc=False, tag_field="type", tag="packed_results"):
    """One reply to consecutive successful requests of a packed message, with a binary record for each. `id` is the
    request id of the first.
    """

    id: int
    receipt: Receipt
    groups: list[ResultGroup]
    client_order_ids: list[str]  # one per result
    results: bytes  # `RESULT` records
    fills: bytes  # `FILL` records: the trades of all results, in order

    @property
    def count(self) -> int:
        """The number of results."""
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
