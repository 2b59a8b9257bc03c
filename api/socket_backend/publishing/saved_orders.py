"""Compact copies of the orders that a log entry changed, from which their private events are built on demand.

Every node keeps these copies for clients that resume, so they are stored as bytes and not as one object per order. The
bytes are the `ORDER` records of a `packed_events` message, which the leader sends as they are. This module is compiled
(`node.host.native`).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from librt.strings import BytesWriter, read_i32_le, read_i64_le, write_i32_le, write_i64_le
from msgspec.structs import astuple
from mypy_extensions import mypyc_attr

from api.operations.responses import fields
from api.operations.responses.fields import OrderFields
from api.operations.responses.objects import OrderView
from api.socket_backend.publishing.saved_accounts import SavedAccount
from api.socket_backend.values import OrderChange
from node.exchange.execution.orders import Order

ORDERS_MAX: Final = 1_024  # per `SavedOrders`, which stays in memory until its last event is evicted
_BITS: Final = 6  # enough for every enum value in the key of a group

# The size of an `qaexchange.bodies.packed.ORDER` record, and the offsets of the fields that follow its group
RECORD_BYTES: Final = 44
NUMBER_AT: Final = 4
PRICE_AT: Final = 12
VOLUME_AT: Final = 20
LEFT_AT: Final = 24
FILLED_COST_AT: Final = 28
INSERT_TIME_AT: Final = 36

# account_id, user_id, instrument_id, tick_units, min_volume, gtd_day, update_ns
Scope = tuple[str, str, str, int, int, int, int]
# direction, offset, price_type, time_condition, volume_condition, post_only, source, state, cancel_reason
Codes = tuple[int, int, int, int, int, bool, int, int, int]


@mypyc_attr(acyclic=True)  # the garbage collector need not scan it
class OrderGroup:
    """The fields that several saved orders share."""

    def __init__(self, scope: Scope, codes: Codes, key: int) -> None:
        self.scope = scope
        self.codes = codes
        self.key = key  # `codes` as one number

    def values(self) -> Any:
        """Return the group as it appears in a `packed_events` message."""
        account_id, user_id, instrument_id, tick_units, min_volume, gtd_day, update_ns = self.scope
        direction, offset, price_type, time_condition, volume_condition, post_only, source, state, reason = self.codes
        return (
            account_id, user_id, instrument_id, "BUY" if direction > 0 else "SELL", fields.OFFSETS[offset],
            fields.PRICE_TYPES[price_type], fields.TIME_CONDITIONS[time_condition],
            fields.VOLUME_CONDITIONS[volume_condition], min_volume, post_only, fields.STATES[state],
            fields.CANCEL_REASONS.get(reason), update_ns, "ALIVE" if state <= fields.ALIVE_MAX else "FINISHED",
            fields.day(gtd_day), fields.SOURCES[source], tick_units,
        )  # fmt: skip


@mypyc_attr(acyclic=True)
class SavedOrders:
    """The states of some of a user's orders after log entry `log_index`. Each is one private event, and `first` is the
    sequence number of the first. A list of events holds this object once for each of them.
    """

    def __init__(self, first: int, log_index: int, groups: list[OrderGroup], ids: list[str], records: bytes) -> None:
        self.first = first
        self.log_index = log_index
        self.groups = groups
        self.client_order_ids = ids
        self.records = records

    def _read(self, seq: int) -> OrderFields:
        index = seq - self.first
        records, at = self.records, index * RECORD_BYTES
        group = self.groups[read_i32_le(records, at)]
        account_id, user_id, instrument_id, tick_units, min_volume, gtd_day, update_ns = group.scope
        direction, offset, price_type, time_condition, volume_condition, post_only, source, state, reason = group.codes
        return (
            int(read_i64_le(records, at + NUMBER_AT)), self.client_order_ids[index], account_id, user_id, instrument_id,
            tick_units, direction, offset, price_type, int(read_i64_le(records, at + PRICE_AT)),
            int(read_i32_le(records, at + VOLUME_AT)), int(read_i32_le(records, at + LEFT_AT)),
            int(read_i64_le(records, at + FILLED_COST_AT)), time_condition, volume_condition, min_volume, post_only,
            gtd_day, source, state, reason, int(read_i64_le(records, at + INSERT_TIME_AT)), update_ns,
        )  # fmt: skip

    def change(self, seq: int) -> OrderChange:
        """Build the private event with sequence number `seq`."""
        return OrderChange(OrderView(*self._read(seq)), self.log_index)

    def values(self, seq: int) -> Any:
        """Return the API field values of the order in event `seq`, in the same form as `fields.order_fields`."""
        return fields.order_values(self._read(seq))

    def order_of(self, seq: int) -> tuple[str, int]:
        """Return the account id and the order id of event `seq`."""
        at = (seq - self.first) * RECORD_BYTES
        return self.groups[read_i32_le(self.records, at)].scope[0], int(read_i64_le(self.records, at + NUMBER_AT))


@mypyc_attr(acyclic=True)
class OrderSaver:
    """Builds one `SavedOrders`."""

    def __init__(self) -> None:
        self.count = 0
        self._groups: list[OrderGroup] = []
        self._scope_begins = 0  # the groups from this index on have the same scope
        self._client_order_ids: list[str] = []
        self._records = BytesWriter()

    def add_order(self, order: Order) -> None:
        account, instrument = order.account, order.instrument
        self._add(
            (
                order.order_id, order.client_order_id, account.account_id, account.user.user_id,
                instrument.instrument_id, instrument.tick_units, order.direction, order.offset, order.price_type,
                order.price_ticks, order.volume, order.left, order.filled_cost, order.time_condition,
                order.volume_condition, order.min_volume, order.post_only, order.gtd_day, order.source, order.state,
                order.cancel_reason, order.insert_ns, order.update_ns,
            )
        )  # fmt: skip

    def add_view(self, view: Any) -> None:
        self._add(astuple(view))

    def _add(self, order: OrderFields) -> None:
        (
            number, client_order_id, account_id, user_id, instrument_id, tick_units, direction, offset, price_type,
            price_ticks, volume, left, filled_cost, time_condition, volume_condition, min_volume, post_only, gtd_day,
            source, state, reason, insert_ns, update_ns,
        ) = order  # fmt: skip
        groups = self._groups
        scope = account_id, user_id, instrument_id, tick_units, min_volume, gtd_day, update_ns
        if groups and groups[-1].scope != scope:
            self._scope_begins = len(groups)
        key = ((source << _BITS | price_type) << _BITS | volume_condition) << _BITS | reason
        key = (((key << _BITS | time_condition) << _BITS | state) << _BITS | offset) << 2
        key |= (2 if direction > 0 else 0) | (1 if post_only else 0)
        index = self._scope_begins
        while index < len(groups) and groups[index].key != key:
            index += 1
        if index == len(groups):
            codes = direction, offset, price_type, time_condition, volume_condition, post_only, source, state, reason
            groups.append(OrderGroup(scope, codes, key))
        records = self._records
        write_i32_le(records, index)
        write_i64_le(records, number)
        write_i64_le(records, price_ticks)
        write_i32_le(records, volume)
        write_i32_le(records, left)
        write_i64_le(records, filled_cost)
        write_i64_le(records, insert_ns)
        self._client_order_ids.append(client_order_id)
        self.count += 1

    def saved(self, first: int, log_index: int) -> SavedOrders:
        return SavedOrders(first, log_index, self._groups, self._client_order_ids, self._records.getvalue())


def plain_events(first: int, events: Iterable[Any]) -> list[Any]:
    """Replace the saved orders and accounts among consecutive private events with ordinary events. `first` is the
    sequence number of the first event.
    """
    return [_plain_event(one, seq) for seq, one in enumerate(events, first)]


def _plain_event(event: object, seq: int) -> object:
    if isinstance(event, SavedOrders):
        return event.change(seq)
    return event.change() if isinstance(event, SavedAccount) else event
