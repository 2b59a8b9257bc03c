"""The limit orders and cancels of a `packed_records` message (api/ws/PROTOCOL.md), and their exchange commands.

A record means the same as a row of `packed_orders`, but the fields that its group holds are looked up and encoded only
once. Anything unusual is converted to a row. This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from typing import Any, Final

from librt.strings import read_i32_le, read_i64_le
from mypy_extensions import i64, mypyc_attr

from api.base.errors import Malformed
from api.base.schemas import trading as trading_schemas
from api.operations.responses.fields import order_id
from api.socket_backend import requests as rq
from api.socket_backend.plain_encoding import (
    DIRECTION_CODES,
    OFFSET_CODES,
    TIME_CONDITION_CODES,
    encode_cancel,
    encode_order_after,
    order_head,
)
from node.exchange.identity.users import User
from node.exchange.state import State
from node.exchange.types import PRICE_TICKS_MAX, VOLUME_MAX
from qaexchange.bodies import packed

# The size of a `packed.REQUEST` record, and the offsets of the fields that follow its group
RECORD_BYTES: Final = 16
VOLUME_AT: Final = 4
VALUE_AT: Final = 8  # the price, or the number of the order to cancel

_UNITS_MAX: Final[int] = trading_schemas.UNITS_MAX
_ORDER_GROUP: Final[Any] = packed.OrderRequestGroup


@mypyc_attr(acyclic=True)
class Group:
    """The fields that several requests of one message share. `resolve` sets the other attributes of an order group."""

    def __init__(self, fields: Any) -> None:
        self.fields = fields
        self.is_order = type(fields) is _ORDER_GROUP
        self.account_id: str = fields.account_id
        self.is_resolved = False
        self.head = b""  # the first bytes of each order's command
        self.time_condition = 0
        self.tick_units = 0  # 0 if the orders need full validation

    def resolve(self, state: State, user: User) -> None:
        fields, self.is_resolved = self.fields, True
        account, instrument = user.accounts.get(self.account_id), state.resolve(fields.instrument_id)
        time_code = TIME_CONDITION_CODES.get(fields.time_condition)
        if account is not None and instrument is not None and time_code is not None:
            sign, offset = DIRECTION_CODES[fields.direction], OFFSET_CODES[fields.offset]
            self.head = order_head(account.account_id, instrument.instrument_id, sign, offset)
            self.time_condition, self.tick_units = time_code, instrument.tick_units


@mypyc_attr(acyclic=True)
class Record:
    """One request of a `packed_records` message. `value` is an order's price, or the number of the order to cancel."""

    def __init__(self, group: Group, volume: int, value: int, key: str) -> None:
        self.group = group
        self.volume = volume
        self.value = value
        self.key = key

    @property
    def id(self) -> None:
        """A record has no message id, because its position identifies it."""

    def row(self) -> Any:
        """Return the same request as a row of a `packed_orders` message."""
        fields = self.group.fields
        if not self.group.is_order:
            return rq.CancelRow(fields.account_id, order_id(self.value), self.key)
        return rq.OrderRow(
            fields.account_id, fields.instrument_id, fields.direction, fields.offset, self.volume,
            trading_schemas.Units(self.value), fields.time_condition, self.key,
        )  # fmt: skip


@mypyc_attr(acyclic=True)
class OrderRecord(Record):
    def command(self, state: State, user: User) -> bytes | None:
        """Encode the order's command. Return None if the request needs full validation."""
        group = self.group
        if not group.is_resolved:
            group.resolve(state, user)
        tick = group.tick_units
        ticks = self.value // tick if tick else 0
        if ticks * tick != self.value or not (1 <= ticks <= PRICE_TICKS_MAX and 1 <= self.volume <= VOLUME_MAX):
            return None
        return encode_order_after(group.head, self.volume, ticks, group.time_condition, self.key)


@mypyc_attr(acyclic=True)
class CancelRecord(Record):
    def command(self, user: User) -> bytes | None:
        """Encode the cancel's command. Return None if the request needs full validation."""
        account = user.accounts.get(self.group.account_id)
        number: Any = self.value
        if account is None or (number not in account.live and number not in account.orders):
            return None
        return encode_cancel(account.account_id, self.value, self.key)


# The ordinary request that each kind of row or record stands for.
PACKED_REQUESTS: Final[dict[Any, Any]] = {**rq.ROW_REQUESTS, OrderRecord: rq.SubmitOrder, CancelRecord: rq.CancelOrder}


def records_of(message: Any) -> list[Record]:
    """Return the requests of a `packed_records` message. Raises Malformed if its parts do not fit together."""
    data: bytes = message.records
    keys: list[str] = message.keys
    if len(data) != len(keys) * RECORD_BYTES:
        raise Malformed(f"records has {len(data)} bytes; expected {RECORD_BYTES} for each of the {len(keys)} keys")
    shared: list[Any] = message.groups
    groups = [Group(fields) for fields in shared]
    records: list[Record] = []
    at: i64 = 0
    for key in keys:
        index, volume, value = (
            int(read_i32_le(data, at)),
            int(read_i32_le(data, at + VOLUME_AT)),
            int(read_i64_le(data, at + VALUE_AT)),
        )
        if not 0 <= index < len(groups):
            raise Malformed(f"record {len(records)} has the group {index}; it must be from 0 to {len(groups) - 1}")
        group = groups[index]
        if group.is_order:
            if abs(value) > _UNITS_MAX:
                raise Malformed(f"record {len(records)} has the price {value}; it must be within ±{_UNITS_MAX}")
            records.append(OrderRecord(group, volume, value, key))
        elif volume or value < 0:
            raise Malformed(
                f"record {len(records)} has the volume {volume} and the order number {value}; a cancel's volume must "
                "be 0, and its order number must not be negative"
            )
        else:
            records.append(CancelRecord(group, volume, value, key))
        at += RECORD_BYTES
    return records
