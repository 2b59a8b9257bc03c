"""Converts conditional orders between the DIFF protocol's format and the exchange's, which allows one price trigger and
one order.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from api.base.errors import Malformed
from api.base.schemas import trading as trading_schemas
from api.base.schemas.trading import day_number
from api.diff import requests as rq
from api.diff.errors import malformed
from api.diff.orders import units_of, whole
from api.socket_backend.interface import Backend
from api.socket_backend.queries import EndOfDay, Listed, LotsHeld, TradingDay
from api.socket_backend.values import Contract
from node.exchange.types import ConditionalState
from qaexchange.bodies.conditionals import ConditionalRow

_ABOVE: Final = {"G": True, "GE": True, "L": False, "LE": False}
_STATUS: Final = {
    ConditionalState.PENDING.name: "live",
    ConditionalState.TRIGGERED.name: "touched",
    ConditionalState.FAILED.name: "touched",
    ConditionalState.CANCELLED.name: "cancel",
    ConditionalState.EXPIRED.name: "discard",
}


def place(backend: Backend, account_id: str, pack: rq.InsertConditionOrder) -> trading_schemas.PlaceConditional:
    """Convert a DIFF conditional order to an exchange request. Raises ApiError naming any unsupported field."""
    if len(pack.condition_list) != 1 or len(pack.order_list) != 1:
        raise malformed("condition_list 和 order_list 必须各有且只有一项")
    (condition,), (order,) = pack.condition_list, pack.order_list
    name = f"{condition.exchange_id}.{condition.instrument_id}"
    instrument = backend.ask(Listed([name])).get(name)
    if instrument is None:
        raise malformed(f"condition_list[0] 的合约 {name!r} 未上市")
    if (order.exchange_id, order.instrument_id) != (condition.exchange_id, condition.instrument_id):
        raise malformed("order_list[0] 与触发条件必须是同一合约")
    if condition.contingent_type != "price" or condition.contingent_price is None:
        raise malformed(f"condition_list[0].contingent_type {condition.contingent_type!r} 无效，仅支持 price")
    above = _ABOVE.get(condition.price_relation)
    if above is None:
        raise malformed(
            f"condition_list[0].price_relation {condition.price_relation!r} 无效，应为 {'、'.join(_ABOVE)} 之一"
        )
    trigger = units_of(instrument, condition.contingent_price)
    if condition.price_relation in ("G", "L"):  # a strict comparison triggers one tick further
        trigger += instrument.terms.tick_units if above else -instrument.terms.tick_units
    fields = {
        "account_id": account_id,
        "instrument_id": name,
        "direction": order.direction,
        "offset": {"CLOSE": "CLOSEANY"}.get(order.offset, order.offset),
        "volume": _volume(backend, account_id, order),
        "close_all": order.volume_type == "CLOSE_ALL" and order.offset == "CLOSE",
        "cancel_resting_closes": order.offset != "OPEN"
        and bool(pack.is_cancel_origin_close_order or pack.is_cancel_ori_close_order),
        "close_today_first": _closes_today_first(order),
        "order_type": "MARKET" if order.price_type == "MARKET" else "LIMIT",
        "condition_type": "PRICE_TOUCH",
        "trigger_condition": "GE" if above else "LE",
        "valid_until_ns": _until(backend, name, pack),
        "client_order_id": pack.order_id,
        "trigger_price": 0,
    }
    try:
        body = msgspec.convert(fields, trading_schemas.PlaceConditional, dec_hook=trading_schemas.read_number)
    except msgspec.ValidationError as error:
        raise Malformed(str(error)) from None
    return msgspec.structs.replace(
        body, trigger_price=trading_schemas.Units(trigger), limit_price=_limit(instrument, order, trigger)
    )


def _closes_today_first(order: rq.ConditionOrder) -> bool:
    """Return True if `close_today_prior` is set and has an effect. Only SHFE and INE let an order choose its lots."""
    has_choice = order.exchange_id in ("SHFE", "INE") and order.offset == "CLOSE" and order.volume_type == "NUM"
    return has_choice and bool(order.close_today_prior)


def _limit(instrument: Contract, order: rq.ConditionOrder, trigger: int) -> trading_schemas.Units | None:
    if order.price_type == "MARKET":
        return None
    if order.price_type == "CONTINGENT":
        return trading_schemas.Units(trigger)
    if order.price_type == "LIMIT" and order.limit_price is not None:
        return trading_schemas.Units(units_of(instrument, order.limit_price))
    raise malformed(
        f"order_list[0].price_type {order.price_type!r} 无效，应为 LIMIT（须填 limit_price）、CONTINGENT 或 MARKET"
    )


def _volume(backend: Backend, account_id: str, order: rq.ConditionOrder) -> int:
    """Return the number of lots of a conditional order. For the volume type CLOSE_ALL this is the size of the current
    position, which is counted again when the order triggers.
    """
    if order.volume_type not in ("NUM", "CLOSE_ALL") or (order.volume_type, order.offset) == ("CLOSE_ALL", "OPEN"):
        raise malformed(f"order_list[0].volume_type {order.volume_type!r} 无效，应为 NUM 或 CLOSE_ALL（仅用于平仓）")
    if order.volume_type == "NUM":
        volume = whole(order.volume)
        if volume is None:
            raise malformed(f"order_list[0].volume {order.volume} 不是整数手数")
        return volume
    long, short = backend.ask(LotsHeld(account_id, f"{order.exchange_id}.{order.instrument_id}"))
    return long if order.direction == "SELL" else short


def _until(backend: Backend, name: str, pack: rq.InsertConditionOrder) -> int:
    """Return the conditional order's expiry time, or 0 if it is good until cancelled."""
    if pack.time_condition_type not in ("GFD", "GTC", "GTD"):
        raise malformed(f"time_condition_type {pack.time_condition_type!r} 无效，应为 GFD、GTC、GTD 之一")
    if pack.time_condition_type == "GTC":
        return 0
    day = day_number(pack.GTD_date) if pack.time_condition_type == "GTD" else backend.ask(TradingDay())
    if not day:
        if pack.time_condition_type == "GTD":
            raise malformed(f"GTD_date {pack.GTD_date!r} 不是有效日期，格式应如 20261221")
        return 0
    return backend.ask(EndOfDay(name, day))


def render_conditional(conditional: ConditionalRow) -> dict[str, Any]:
    exchange_id, _, code = conditional.instrument_id.partition(".")
    about = {"exchange_id": exchange_id, "instrument_id": code}
    limit = conditional.order_type == "LIMIT"
    return {
        "order_id": conditional.client_order_id or conditional.conditional_order_id,
        "conditional_order_id": conditional.conditional_order_id,
        "insert_date_time": conditional.created_at_ns // 10**9,
        "status": _STATUS[conditional.status],
        "touched_time": (conditional.ended_at_ns or 0) // 10**9,
        "conditions_logic_operator": "AND",
        "is_cancel_origin_close_order": conditional.cancel_resting_closes,
        "condition_list": [
            about
            | {
                "contingent_type": "price",
                "contingent_price": conditional.trigger_price,
                "price_relation": conditional.trigger_condition,
                "is_touched": conditional.result_order_id is not None,
            }
        ],
        "order_list": [
            about
            | {
                "direction": conditional.direction,
                "offset": "OPEN" if conditional.offset == "OPEN" else "CLOSE",
                "volume_type": "CLOSE_ALL" if conditional.close_all else "NUM",
                "close_today_prior": conditional.close_today_first,
                "volume": conditional.volume,
                "price_type": "LIMIT" if limit else "MARKET",
                "limit_price": conditional.limit_price if limit else 0,
            }
        ],
    }
