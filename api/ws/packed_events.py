"""Builds the `packed_events` message of `/ws` (PROTOCOL.md). This module is compiled (`node.native`).

The orders or trades of one user in one log entry differ in few fields. The message lists the other fields once per
group, and sends ids, prices and money as integers, so the node formats and the client parses far fewer values.
"""

from __future__ import annotations

from typing import Any, Final

from msgspec.structs import astuple

from api.backend.saved_orders import SavedOrder
from api.backend.values import OrderChange, TradeSide
from api.bodies.packed import PackedEvents
from api.render import fields
from node.exchange.types import half_even

_TRADE_SIDE: Final[Any] = TradeSide
_ORDER_CHANGE: Final[Any] = OrderChange
_astuple: Final[Any] = astuple
_BASE: Final = 64  # greater than every enum value in the key of a group


def packed_events(first: int, events: list[Any]) -> tuple[Any, int]:
    """Pack the trades and order changes at the start of one user's events from one log entry.

    `first` is the sequence number of the first event. Return the `PackedEvents` message and the number of events in it.
    """
    trades, orders = TradeRows(), OrderRows()
    for event in events:
        if isinstance(event, SavedOrder):
            order = event.order
            orders.add(
                order.order_id, order.client_order_id, order.account.account_id, event.user_id,
                order.instrument.instrument_id, event.terms.tick_units, order.direction, order.offset, order.price_type,
                event.price_ticks, event.volume, event.left, event.filled_cost, order.time_condition,
                order.volume_condition, order.min_volume, order.post_only, order.gtd_day, order.source, event.state,
                event.cancel_reason, order.insert_ns, event.update_ns,
            )  # fmt: skip
        elif type(event) is _TRADE_SIDE and not orders.rows:
            trades.add(event.trade, event.direction, event.contract, event.time_ns)
        elif type(event) is _ORDER_CHANGE:
            orders.add(*_astuple(event.view))
        else:
            break
    message = PackedEvents(first - 1, events[0].log_index, trades.groups, trades.rows, orders.groups, orders.rows)
    return message, len(trades.rows) + len(orders.rows)


class TradeRows:
    """Collects the trades of a `packed_events` message, and the groups of fields that they share."""

    def __init__(self) -> None:
        self.groups: list[Any] = []
        self.rows: list[Any] = []
        self._indexes: dict[object, object] = {}  # key -> group index, for the account and contract below
        self._account_id = ""
        self._contract: object = None
        self._tick_units = 0

    def add(self, trade: Any, direction: int, contract: Any, time_ns: object) -> None:
        """Add a trade from the point of view of its buyer (+1) or its seller (-1)."""
        account_id: str
        offset: int
        if direction > 0:
            number, account_id, offset = trade.buy_order_id, trade.buy_account_id, trade.buy_offset
            fee, profit = trade.buy_fee_units, trade.buy_close_profit_units
        else:
            number, account_id, offset = trade.sell_order_id, trade.sell_account_id, trade.sell_offset
            fee, profit = trade.sell_fee_units, trade.sell_close_profit_units
        if contract is not self._contract or account_id != self._account_id:
            self._account_id, self._contract, self._indexes = account_id, contract, {}
            self._tick_units = contract.terms.tick_units
        taker: int = trade.taker_direction
        key = (offset * _BASE + direction) * _BASE + taker
        index = self._indexes.get(key)
        if index is None:
            index = self._indexes[key] = len(self.groups)
            side, takes = "BUY" if direction > 0 else "SELL", taker == direction
            self.groups.append(
                (contract.exchange, account_id, trade.instrument_id, side, fields.OFFSETS[offset], takes, time_ns)
            )
        ticks: int = trade.price_ticks
        self.rows.append((index, trade.trade_id, number, ticks * self._tick_units, trade.volume, fee, profit))


class OrderRows:
    """Collects the order changes of a `packed_events` message, and the groups of fields that they share."""

    def __init__(self) -> None:
        self.groups: list[Any] = []
        self.rows: list[Any] = []
        self._indexes: dict[object, object] = {}  # key -> group index, for the field values below
        self._account_id = ""
        self._instrument_id = ""
        self._min_volume = 0
        self._gtd_day = 0
        self._update_ns = 0

    def add(
        self,
        number: int,
        client_order_id: str,
        account_id: str,
        user_id: str,
        instrument_id: str,
        tick_units: int,
        direction: int,
        offset: int,
        price_type: int,
        price_ticks: int,
        volume: int,
        left: int,
        filled_cost: int,
        time_condition: int,
        volume_condition: int,
        min_volume: int,
        post_only: bool,
        gtd_day: int,
        source: int,
        state: int,
        cancel_reason: int,
        insert_ns: int,
        update_ns: int,
    ) -> None:
        """Add an order, given as the fields of an `OrderView`."""
        if (
            update_ns != self._update_ns
            or account_id != self._account_id
            or instrument_id != self._instrument_id
            or min_volume != self._min_volume
            or gtd_day != self._gtd_day
        ):
            self._account_id, self._instrument_id, self._update_ns = account_id, instrument_id, update_ns
            self._min_volume, self._gtd_day, self._indexes = min_volume, gtd_day, {}
        key = (((source * _BASE + price_type) * _BASE + volume_condition) * 2 + post_only) * _BASE + cancel_reason
        key = (((key * _BASE + time_condition) * _BASE + state) * _BASE + offset) * 2 + (direction > 0)
        index = self._indexes.get(key)
        if index is None:
            index = self._indexes[key] = len(self.groups)
            self.groups.append(
                (
                    account_id, user_id, instrument_id, "BUY" if direction > 0 else "SELL", fields.OFFSETS[offset],
                    fields.PRICE_TYPES[price_type], fields.TIME_CONDITIONS[time_condition],
                    fields.VOLUME_CONDITIONS[volume_condition], min_volume, post_only, fields.STATES[state],
                    fields.CANCEL_REASONS.get(cancel_reason), update_ns,
                    "ALIVE" if state <= fields.ALIVE_MAX else "FINISHED", fields.day(gtd_day), fields.SOURCES[source],
                )
            )  # fmt: skip
        price = None if price_type == fields.MARKET else price_ticks * tick_units
        average = half_even(filled_cost * tick_units, volume - left) if volume != left else None
        self.rows.append((index, number, client_order_id, price, volume, left, average, insert_ns))
