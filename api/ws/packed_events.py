"""Builds the `packed_events` message of `/ws` (PROTOCOL.md). This module is compiled (`node.host.native`).

The orders or trades of one user in one log entry differ in few fields. The message lists the other fields once per
group, and sends ids, prices and money as integers, so the node formats and the client parses far fewer values.
"""

from __future__ import annotations

from typing import Any, Final

from librt.strings import BytesWriter, write_i32_le, write_i64_le

from api.operations.responses import fields
from api.socket_backend.publishing.saved_orders import OrderSaver, SavedOrders
from api.socket_backend.values import OrderChange, TradeSide
from qaexchange.bodies.packed import PackedEvents

_TRADE_SIDE: Final[Any] = TradeSide
_ORDER_CHANGE: Final[Any] = OrderChange


def packed_events(first: int, events: list[Any]) -> tuple[list[Any], int]:
    """Pack the trades and order changes at the start of one user's events from one log entry.

    `first` is the sequence number of the first event. Return the `PackedEvents` messages, usually one, and the number
    of events in them.
    """
    messages: list[Any] = []
    end = 0
    while end < len(events):
        start, trades = end, TradeRecords()
        while end < len(events) and type(events[end]) is _TRADE_SIDE:
            side = events[end]
            trades.add(side.trade, side.direction, side.contract, side.time_ns)
            end += 1
        orders = _orders_at(events, end)
        end += len(orders.client_order_ids)
        if end == start:
            break
        groups = [group.values() for group in orders.groups]
        messages.append(
            PackedEvents(
                first + start - 1, events[start].log_index, trades.groups, trades.records.getvalue(), groups,
                orders.client_order_ids, orders.records,
            )
        )  # fmt: skip
        if end < len(events) and not isinstance(events[end], SavedOrders):
            break
    return messages, end


def _orders_at(events: list[Any], place: int) -> SavedOrders:
    """Return the order changes that start at `events[place]`, which may be none.

    The node has saved them already. An API worker receives ordinary events, which are saved here.
    """
    if place < len(events) and isinstance(saved := events[place], SavedOrders):
        return saved
    orders = OrderSaver()
    while place < len(events) and type(events[place]) is _ORDER_CHANGE:
        orders.add_view(events[place].view)
        place += 1
    return orders.saved(0, 0)


class TradeRecords:
    """Collects the trades of a `packed_events` message, and the groups of fields that they share."""

    def __init__(self) -> None:
        self.groups: list[Any] = []
        self.records = BytesWriter()
        self._indexes: dict[int, int] = {}  # key -> group index, for the account and contract below
        self._account_id = ""
        self._contract: object = None
        self._tick_units = 0

    def add(self, trade: Any, direction: int, contract: Any, time_ns: object) -> None:
        """Add a trade from the point of view of its buyer (+1) or its seller (-1)."""
        number, account_id, offset, fee, profit = fields.own_side(trade, direction)
        if contract is not self._contract or account_id != self._account_id:
            self._account_id, self._contract, self._indexes = account_id, contract, {}
            self._tick_units = contract.terms.tick_units
        taker: int = trade.taker_direction
        key = offset * 16 + (direction + 1) * 4 + taker + 1
        index = self._indexes.get(key)
        if index is None:
            index = self._indexes[key] = len(self.groups)
            side, takes = "BUY" if direction > 0 else "SELL", taker == direction
            self.groups.append(
                (contract.exchange, account_id, trade.instrument_id, side, fields.OFFSETS[offset], takes, time_ns)
            )
        ticks: int = trade.price_ticks
        records = self.records
        write_i32_le(records, index)
        write_i64_le(records, trade.trade_id)
        write_i64_le(records, number)
        write_i64_le(records, ticks * self._tick_units)
        write_i32_le(records, trade.volume)
        write_i64_le(records, fee)
        write_i64_le(records, profit)
