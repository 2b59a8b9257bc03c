"""Writes a user's trade and order events as JSON text, without building a message object for each.

The text is the same as that of `private_events.to_broadcast`. The field names and the enum values come from templates,
which are ordinary messages encoded with a placeholder for every other value. This module is compiled
(`node.host.native`).
"""

from __future__ import annotations

from types import FunctionType
from typing import Any, Final, cast

from librt.strings import BytesWriter, read_i32_le, read_i64_le
from msgspec import Raw
from msgspec.structs import replace
from mypy_extensions import i64, u8

from api.base.frame_encoding import Broadcast
from api.base.schemas.encoding import encode
from api.operations.responses import fields
from api.socket_backend.publishing.saved_orders import (
    FILLED_COST_AT,
    INSERT_TIME_AT,
    LEFT_AT,
    NUMBER_AT,
    PRICE_AT,
    RECORD_BYTES,
    VOLUME_AT,
    SavedOrders,
    Scope,
)
from api.socket_backend.values import PrivateEvents, TradeSide
from api.ws.private_events import message
from node.exchange.codes import MARKET
from node.exchange.types import MONEY_SCALE, half_even

Template = list[bytes]  # the text before the first placeholder, and after each

TEMPLATES_MAX: Final = 4_096
_PLACEHOLDER: Final = b"\0"  # never occurs in JSON
_ORDER_VALUES: Final = (
    "order_id", "client_order_id", "account_id", "user_id", "instrument_id", "price", "volume", "volume_left",
    "filled_volume", "average_price", "min_volume", "insert_time_ns", "update_time_ns", "gtd_day", "event_seq",
    "prev_seq", "log_index",
)  # fmt: skip
_TRADE_VALUES: Final = (
    "trade_id", "exchange_id", "order_id", "account_id", "instrument_id", "price", "volume", "commission",
    "close_profit", "trade_time_ns", "log_index", "event_seq", "prev_seq",
)  # fmt: skip
_MONEY_DECIMALS: Final = 4
_order_templates: Final[dict[int, Template]] = {}
_trade_templates: Final[dict[int, Template]] = {}
_TRADE_SIDE: Final[Any] = TradeSide
_encode: Final[Any] = encode


def to_json_array(update: PrivateEvents) -> Broadcast:
    """Convert a user's events from one log entry to `/ws` messages that may only be encoded as one JSON array.

    The leading trades and order changes become a single item, which holds their text separated by commas.
    """
    first: int = update.first
    events = list(update.events)
    writer = EventWriter()
    index = 0
    while index < len(events) - 1:  # the last event stays a separate item, so that there is an array
        event = events[index]
        if isinstance(event, SavedOrders):
            writer.add_order(event, first + index)
        elif type(event) is _TRADE_SIDE:
            writer.add_trade(event, first + index)
        else:
            break
        index += 1
    others = [message(events[later], first + later) for later in range(index, len(events))]
    return Broadcast(Raw(writer.text()), *others) if index else Broadcast(*others)


def _new_template(cache: dict[int, Template], key: int, example: Any, names: tuple[str, ...]) -> Template:
    """Make and cache the template of the message `example`, with placeholders for the fields `names`."""
    if len(cache) >= TEMPLATES_MAX:
        cache.clear()
    text: bytes = _encode(replace(example, **dict.fromkeys(names, Raw(_PLACEHOLDER))))
    template = cache[key] = text.split(_PLACEHOLDER)
    return template


def _write_digits(out: BytesWriter, number: i64, width: i64) -> None:
    """Write a number that is not negative, padded with zeros to at least `width` digits."""
    if number >= 10 or width > 1:
        _write_digits(out, number // 10, width - 1)
    out.append(u8(ord("0") + number % 10))


# Interpreted, this module is slower than `to_broadcast`.
IS_COMPILED: Final = not isinstance(cast(Any, _write_digits), FunctionType)


class EventWriter:
    """Fills in one template after another. Values must be written in the order of the message's fields."""

    def __init__(self) -> None:
        self._out = BytesWriter()
        self._template: Template = []
        self._place = 0  # in `_template`
        self._texts: dict[object, bytes] = {}  # the encoded values that many trades share
        self._scope: Scope = ("", "", "", 0, 0, 0, 0)  # of the last order
        self._scope_texts = (b"", b"", b"", b"", b"")
        self._contract: object = None  # of the last trade
        self._tick_units = 0

    def text(self) -> bytes:
        return self._out.getvalue()

    def add_order(self, orders: SavedOrders, seq: int) -> None:
        index = seq - orders.first
        records, at = orders.records, index * RECORD_BYTES
        group = orders.groups[read_i32_le(records, at)]
        account_id, user_id, instrument_id, tick_units, min_volume, gtd_day, update_ns = group.scope
        if group.scope != self._scope:
            self._scope = group.scope
            self._scope_texts = (
                _encode(account_id), _encode(user_id), _encode(instrument_id), _encode(fields.day(gtd_day)),
                _encode(update_ns),
            )  # fmt: skip
        account, user, instrument, last_day, updated = self._scope_texts
        volume, left = int(read_i32_le(records, at + VOLUME_AT)), int(read_i32_le(records, at + LEFT_AT))
        insert_ns = int(read_i64_le(records, at + INSERT_TIME_AT))
        template = _order_templates.get(group.key)
        if template is None:
            template = _new_template(_order_templates, group.key, message(orders, seq), _ORDER_VALUES)
        self._begin(template)
        self._id(b'"O', int(read_i64_le(records, at + NUMBER_AT)))
        self._encoded(_encode(orders.client_order_ids[index]))
        self._encoded(account)
        self._encoded(user)
        self._encoded(instrument)
        if group.codes[2] == MARKET:
            self._encoded(b"null")
        else:
            self._money(int(read_i64_le(records, at + PRICE_AT)) * tick_units)
        self._count(volume)
        self._count(left)
        self._count(volume - left)
        if volume == left:
            self._encoded(b"null")
        else:
            self._money(half_even(int(read_i64_le(records, at + FILLED_COST_AT)) * tick_units, volume - left))
        self._count(min_volume)
        self._encoded(updated if insert_ns == update_ns else _encode(insert_ns))
        self._encoded(updated)
        self._encoded(last_day)
        self._count(seq)
        self._count(seq - 1)
        self._count(orders.log_index)

    def add_trade(self, side: Any, seq: int) -> None:
        trade, contract = side.trade, side.contract
        direction: int = side.direction
        number, account_id, offset, fee, profit = fields.own_side(trade, direction)
        if contract is not self._contract:
            self._contract, self._tick_units = contract, contract.terms.tick_units
        taker: int = trade.taker_direction
        ticks: int = trade.price_ticks
        key = offset * 16 + (direction + 1) * 4 + taker + 1
        template = _trade_templates.get(key)
        if template is None:
            template = _new_template(_trade_templates, key, message(side, seq), _TRADE_VALUES)
        self._begin(template)
        self._id(b'"T', trade.trade_id)
        self._shared(contract.exchange)
        self._id(b'"O', number)
        self._shared(account_id)
        self._shared(trade.instrument_id)
        self._money(ticks * self._tick_units)
        self._count(trade.volume)
        self._money(fee)
        self._money(profit)
        self._shared(side.time_ns)
        self._count(side.log_index)
        self._count(seq)
        self._count(seq - 1)

    def _begin(self, template: Template) -> None:
        if self._place:
            self._out.append(ord(","))
        self._template, self._place = template, 0
        self._advance()

    def _advance(self) -> None:
        """Write the template's text up to its next placeholder."""
        self._out.write(self._template[self._place])
        self._place += 1

    def _encoded(self, text: bytes) -> None:
        self._out.write(text)
        self._advance()

    def _shared(self, value: object) -> None:
        text = self._texts.get(value)
        if text is None:
            text = self._texts[value] = _encode(value)
        self._encoded(text)

    def _count(self, number: int) -> None:
        _write_digits(self._out, number, 1)
        self._advance()

    def _id(self, start: bytes, number: int) -> None:
        self._out.write(start)
        _write_digits(self._out, number, fields.ID_DIGITS)
        self._out.append(ord('"'))
        self._advance()

    def _money(self, units: int) -> None:
        out = self._out
        if units < 0:
            out.append(ord("-"))
            units = -units
        _write_digits(out, units // MONEY_SCALE, 1)
        fraction, decimals = units % MONEY_SCALE, _MONEY_DECIMALS
        if fraction:
            while not fraction % 10:
                fraction, decimals = fraction // 10, decimals - 1
            out.append(ord("."))
            _write_digits(out, fraction, decimals)
        self._advance()
