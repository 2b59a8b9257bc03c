"""The request messages of the DIFF protocol, which calls them "packs". The field `aid` gives a message's type. Unknown
fields are ignored, since clients keep adding them. Every field of DIFF that changes an order's meaning is therefore
declared here, so that it can be honoured or rejected.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Annotated, Any, Final

import msgspec

from api.base.schemas.trading import read_decimal

Text = Annotated[str, msgspec.Meta(max_length=512)]
UserName = Annotated[str, msgspec.Meta(max_length=1_024)]  # TqSdk's `TqKq` sends its whole ticket as its name
Number = int | float | Decimal


class Pack(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Base class of DIFF requests."""


class Login(Pack, frozen=True, kw_only=True):
    user_name: UserName
    password: Annotated[str, msgspec.Meta(max_length=4_096)]
    bid: Text = ""


class InsertOrder(Pack, frozen=True, kw_only=True):
    order_id: Text
    exchange_id: Text
    instrument_id: Text
    direction: Text
    volume: Number
    user_id: UserName = ""
    offset: Text = "OPEN"
    price_type: Text = "LIMIT"
    limit_price: Number | None = None
    time_condition: Text = "GFD"
    volume_condition: Text = "ANY"
    # Any type is read, so that a bad value finishes the order like any other rejection.
    account_id: Any = None  # sent by clients of qaexchange-rs
    min_volume: Any = None
    hedge_flag: Any = None
    contingent_condition: Any = None


class CancelOrder(Pack, frozen=True, kw_only=True):
    order_id: Text
    user_id: UserName = ""
    account_id: Any = None


class SubscribeQuote(Pack, frozen=True, kw_only=True):
    ins_list: str = ""


class SetChart(Pack, frozen=True, kw_only=True):
    """A chart request for the latest bars, or for bars selected by time, by starting id or by trading days."""

    chart_id: Text
    ins_list: str = ""
    duration: int = 0  # ns; 0 requests ticks
    view_width: int | None = None
    focus_datetime: int | None = None  # ns
    focus_position: int = 0  # number of bars before `focus_datetime`
    left_kline_id: int | None = None
    trading_day_start: int | None = None  # ns
    trading_day_count: int | None = None  # ns


class InsQuery(Pack, frozen=True, kw_only=True):
    query_id: Text
    query: str = ""
    variables: dict[str, Any] | None = None


class SettlementInfo(Pack, frozen=True, kw_only=True):
    trading_day: int | Text = 0
    user_name: UserName = ""


class Transfer(Pack, frozen=True, kw_only=True):
    bank_id: Text
    amount: Number
    currency: Text = "CNY"
    future_account: Any = None


class ChangePassword(Pack, frozen=True, kw_only=True):
    old_password: Text
    new_password: Text


class Condition(Pack, frozen=True, kw_only=True):
    contingent_type: Text
    exchange_id: Text
    instrument_id: Text
    contingent_price: Number | None = None
    price_relation: Text = ""


class ConditionOrder(Pack, frozen=True, kw_only=True):
    exchange_id: Text
    instrument_id: Text
    direction: Text
    offset: Text
    volume: Number = 0
    volume_type: Text = "NUM"
    price_type: Text = "LIMIT"
    limit_price: Number | None = None
    close_today_prior: bool | None = None


class InsertConditionOrder(Pack, frozen=True, kw_only=True):
    """A conditional order in the format of the DIFF trade gateway."""

    order_id: Text = ""
    condition_list: list[Condition]
    order_list: list[ConditionOrder]
    time_condition_type: Text = "GFD"
    GTD_date: int | Text = 0
    user_id: UserName = ""
    account_id: Any = None
    is_cancel_origin_close_order: bool | None = None
    is_cancel_ori_close_order: bool | None = None  # another spelling of the same flag


_decode: Final = msgspec.json.Decoder(float_hook=read_decimal).decode


def read(payload: bytes | bytearray | memoryview) -> dict[str, Any] | None:
    """Decode a DIFF request, which is a JSON object with a string `aid`.

    Return None for any other payload, so that a stray message does not close the connection.
    """
    try:
        pack = _decode(payload)
    except msgspec.DecodeError, ValueError, RecursionError:
        return None
    return pack if isinstance(pack, dict) and isinstance(pack.get("aid"), str) else None


def convert(pack: dict[str, Any], kind: type[Pack]) -> Any:
    """Validate a decoded DIFF request and convert it to the struct type `kind`. Raises msgspec.ValidationError naming
    the invalid field.
    """
    return msgspec.convert(pack, kind, strict=False)
