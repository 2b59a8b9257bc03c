"""Encodes plain limit orders and cancels without building a command object first.

The bytes equal those of `codec.encode_command`, and `node.exchange.execution.plain_reader` reads them.
This module is compiled (`node.host.native`).
"""

from __future__ import annotations

from typing import Any, Final

from librt.strings import BytesWriter

from api.operations.commands.trading import DIRECTION, OFFSET
from node.exchange.execution.plain_reader import CANCEL, FALSE, MINUS_ONE, PLACE, SHORT_TEXT, SMALL_MAX, TEXT, UINT8
from node.exchange.types import TimeCondition

DIRECTION_CODES: Final[dict[str, Any]] = dict(DIRECTION)
OFFSET_CODES: Final[dict[str, Any]] = dict(OFFSET)
TIME_CONDITION_CODES: Final[dict[str, Any]] = {  # those that a plain order may have
    one.name: int(one) for one in (TimeCondition.GFD, TimeCondition.IOC, TimeCondition.GTC)
}
_NO_CONDITIONS: Final = bytes((0, 0, FALSE))  # volume_condition, min_volume, post_only


def encode_order(
    account_id: str,
    instrument_id: str,
    direction: int,
    offset: int,
    volume: int,
    price_ticks: int,
    time_condition: int,
    self_trade: int,
    client_order_id: str,
    deadline_ns: int,
) -> bytes:
    """Encode a `PlaceOrder` command for a limit order. Numbers must not be negative, except for the direction."""
    out = BytesWriter()
    _head(out, account_id, instrument_id, direction, offset)
    _rest(out, volume, price_ticks, time_condition, self_trade, client_order_id, deadline_ns)
    return out.getvalue()


def order_head(account_id: str, instrument_id: str, direction: int, offset: int) -> bytes:
    """Encode the first fields of a `PlaceOrder` command, for use with `encode_order_after`."""
    out = BytesWriter()
    _head(out, account_id, instrument_id, direction, offset)
    return out.getvalue()


def encode_order_after(head: bytes, volume: int, price_ticks: int, time_condition: int, client_order_id: str) -> bytes:
    """Encode a limit order that starts with an `order_head`, and has the default self-trade mode and no deadline."""
    out = BytesWriter()
    out.write(head)
    _rest(out, volume, price_ticks, time_condition, 0, client_order_id, 0)
    return out.getvalue()


def _head(out: BytesWriter, account_id: str, instrument_id: str, direction: int, offset: int) -> None:
    out.write(PLACE)
    _text(out, account_id)
    _text(out, instrument_id)
    out.append(1 if direction > 0 else MINUS_ONE)
    out.append(offset)


def _rest(
    out: BytesWriter,
    volume: int,
    price_ticks: int,
    time_condition: int,
    self_trade: int,
    client_order_id: str,
    deadline_ns: int,
) -> None:
    _number(out, volume)
    out.append(0)  # price_type
    _number(out, price_ticks)
    out.append(time_condition)
    out.write(_NO_CONDITIONS)
    out.append(self_trade)
    _text(out, client_order_id)
    _number(out, deadline_ns)
    out.append(0)  # gtd_day


def encode_cancel(account_id: str, order_id: int, request_id: str) -> bytes:
    """Encode a `CancelOrder` command that names its order by id."""
    out = BytesWriter()
    out.write(CANCEL)
    _text(out, account_id)
    _number(out, order_id)
    out.append(SHORT_TEXT)  # no client_order_id
    _text(out, request_id)
    return out.getvalue()


def _number(out: BytesWriter, number: int) -> None:
    if number <= SMALL_MAX:
        out.append(number)
        return
    size = 0 if number < 1 << 8 else 1 if number < 1 << 16 else 2 if number < 1 << 32 else 3
    out.append(UINT8 + size)
    for byte in range((1 << size) - 1, -1, -1):
        out.append(number >> 8 * byte & 0xFF)


def _text(out: BytesWriter, text: str) -> None:
    """Write a string of less than 64 kB."""
    encoded = text.encode()
    length = len(encoded)
    if length < 32:
        out.append(SHORT_TEXT + length)
    elif length < 256:
        out.append(TEXT)
        out.append(length)
    else:
        out.append(TEXT + 1)
        out.append(length >> 8)
        out.append(length & 0xFF)
    out.write(encoded)
