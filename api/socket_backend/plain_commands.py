"""Fast builders of exchange commands for the two most common WebSocket requests: a simple limit order and a cancel.

They return the encoded command, or None for anything unusual or invalid. The general code (`handlers.TO_COMMAND`) then
builds the command or the error. Both give the same command for the same request. This module is compiled
(`node.host.native`).
"""

from __future__ import annotations

from typing import Any, Final

from msgspec.structs import asdict, astuple

from api.operations.commands.trading import SELF_TRADE
from api.operations.responses.fields import ID_DIGITS
from api.socket_backend import requests as rq
from api.socket_backend.plain_encoding import (
    DIRECTION_CODES,
    OFFSET_CODES,
    TIME_CONDITION_CODES,
    encode_cancel,
    encode_order,
)
from api.socket_backend.records import Record
from node.exchange.commands import PlaceOrder
from node.exchange.identity.users import User
from node.exchange.state import State
from node.exchange.types import PRICE_TICKS_MAX, TEXT_MAX, VOLUME_MAX

_SELF_TRADE: Final[dict[str, Any]] = dict(SELF_TRADE)
_place_order: Final[Any] = PlaceOrder
_astuple: Final[Any] = astuple
_ROW_REQUESTS: Final[dict[Any, Any]] = rq.ROW_REQUESTS


def request_of(row: Any) -> Any:
    """Convert a packed order (a row of `packed_orders` or a record of `packed_records`) to the equivalent ordinary
    request, without a message id.
    """
    if isinstance(row, Record):
        row = row.row()
    kind: Any = type(row)
    if kind is not rq.OrderRow:
        return _ROW_REQUESTS[kind](**asdict(row))
    return rq.SubmitOrder(
        instrument_id=row.instrument_id, direction=row.direction, offset=row.offset, volume=row.volume, price=row.price,
        time_condition=row.time_condition, client_order_id=row.client_order_id, account_id=row.account_id,
    )  # fmt: skip


def place_order(state: State, user: User, request: Any) -> Any:
    """Encode the command for a plain limit order. Return None if the request needs full validation."""
    fields: tuple[Any, Any, Any, Any, Any, Any, Any, Any, str, int, Any, bool, Any, Any, Any, Any, Any, Any, Any]
    fields = _astuple(request)
    (
        instrument_id, direction, offset, volume, units, price_type, order_type, time_condition, volume_condition,
        min_volume, gtd_day, post_only, self_trade, name, deadline_ns, account_id, user_id, _, _,
    ) = fields  # fmt: skip
    if (
        units is None
        or account_id is None
        or (price_type is not None and price_type != "LIMIT")
        or volume_condition != "ANY"
        or user_id is not None
        or order_type is not None
        or gtd_day is not None
        or min_volume
        or post_only
    ):
        return None
    return _limit_order(
        state, user, account_id, instrument_id, direction, offset, volume, units, time_condition, name,
        _SELF_TRADE[self_trade], deadline_ns, True,
    )  # fmt: skip


def place_row(state: State, user: User, row: Any, encoded: bool = True) -> Any:
    """Encode the command for a limit order that was sent as an array of field values. Return None if it needs full
    validation. If `encoded` is False, return the command object instead of its bytes.
    """
    fields: tuple[str, str, str, str, int, int, str, str] = _astuple(row)
    account_id, instrument_id, direction, offset, volume, units, time_condition, name = fields
    return _limit_order(
        state, user, account_id, instrument_id, direction, offset, volume, units, time_condition, name, 0, 0, encoded
    )


def _limit_order(
    state: State,
    user: User,
    account_id: str,
    instrument_id: str,
    direction: str,
    offset: str,
    volume: int,
    units: int,
    time_condition: str,
    client_order_id: str,
    self_trade: int,
    deadline_ns: int,
    encoded: bool,
) -> Any:
    account, instrument = user.accounts.get(account_id), state.resolve(instrument_id)
    time_code = TIME_CONDITION_CODES.get(time_condition)
    if account is None or instrument is None or time_code is None or len(client_order_id) > TEXT_MAX or deadline_ns < 0:
        return None
    tick = instrument.tick_units
    ticks = units // tick
    if ticks * tick != units or not (1 <= ticks <= PRICE_TICKS_MAX and 1 <= volume <= VOLUME_MAX):
        return None
    account_id, instrument_id = account.account_id, instrument.instrument_id
    sign, code = DIRECTION_CODES[direction], OFFSET_CODES[offset]
    if encoded:
        return encode_order(
            account_id, instrument_id, sign, code, volume, ticks, time_code, self_trade, client_order_id, deadline_ns
        )
    return _place_order(
        account_id, instrument_id, sign, code, volume, 0, ticks, time_code, 0, 0, False, self_trade, client_order_id,
        deadline_ns, 0,
    )  # fmt: skip


def cancel_order(user: User, request: Any) -> Any:
    """Encode the command that cancels one of the user's orders. Return None if the request needs full validation."""
    return cancel_row(user, request) if request.user_id is None else None


def cancel_row(user: User, row: Any) -> Any:
    """Encode the command for a cancel request that was sent as an array of field values. Return None if it needs full
    validation.
    """
    account, text = user.accounts.get(row.account_id or ""), row.order_id
    request_id: str = row.request_id
    if account is None or not isinstance(text, str) or len(request_id) > TEXT_MAX:
        return None
    number: Any = _order_number(text)
    # `live` is checked first because it is smaller and usually has the order.
    if number not in account.live and number not in account.orders:
        return None
    return encode_cancel(account.account_id, number, request_id)


def _order_number(text: str) -> int:
    """Return the number in an order id such as `O0000000042`, or 0 if the id has another form."""
    if len(text) != 1 + ID_DIGITS or not text.startswith("O"):
        return 0
    number = 0
    for index in range(1, 1 + ID_DIGITS):
        digit = ord(text[index]) - ord("0")
        if not 0 <= digit <= 9:
            return 0
        number = number * 10 + digit
    return number
