"""Converts FIX order messages to the exchange's order requests, and builds the FIX messages that reject them."""

from __future__ import annotations

from typing import Any, Final

from api.base.errors import ApiError, Refused
from api.base.schemas.trading import Units
from api.fix import instruments
from api.fix.messages import ID_MAX, InvalidMessage, Message, Reason, compose
from api.fix.reports import ORDER_STATUS, TIMES_IN_FORCE
from api.operations.responses.objects import order_id
from api.socket_backend import requests
from api.socket_backend.fix.reports import Execution
from node.exchange import rejects

CLOSE_LOTS_TAG: Final = "9077"
SIDES: Final[dict[str, Any]] = {"1": "BUY", "2": "SELL"}
PRICE_TYPES: Final[dict[str, Any]] = {"2": "LIMIT", "1": "MARKET", "K": "BEST"}
TIME_CONDITIONS: Final[dict[str, Any]] = {"0": "GFD", "1": "GTC", "2": "GFA", "3": "IOC", "4": "IOC", "6": "GTD"}
OFFSETS: Final[dict[str, Any]] = {"O": "OPEN", "C": "CLOSE"}
CLOSE_LOTS: Final[dict[str, Any]] = {"T": "CLOSETODAY", "Y": "CLOSEYESTERDAY"}
SELF_TRADE: Final[dict[str, Any]] = {"1": "cancel_taker", "2": "cancel_maker", "3": "cancel_both", "4": "reject"}
# Fields that change what an order means, so that they cannot be ignored.
UNSUPPORTED: Final = {
    "78": "NoAllocs",
    "99": "StopPx",
    "111": "MaxFloor",
    "126": "ExpireTime",
    "152": "CashOrderQty",
    "168": "EffectiveTime",
    "192": "OrderQty2",
    "201": "PutOrCall",
    "202": "StrikePrice",
    "210": "MaxShow",
    "211": "PegOffsetValue",
    "218": "Spread",
    "232": "NoStipulations",
    "236": "Yield",
    "388": "DiscretionInst",
    "389": "DiscretionOffsetValue",
    "516": "OrderPercent",
    "625": "TradingSessionSubID",
    "640": "Price2",
    "847": "TargetStrategy",
    "848": "TargetStrategyParameters",
    "849": "ParticipationRate",
}
# Fields of which only some values describe an order of this exchange: the name and those values.
RESTRICTED: Final = {"167": ("SecurityType", ("FUT", "CS", "NONE")), "423": ("PriceType", ("2",))}
_IGNORED_IF_ZERO: Final = frozenset(("78", "192", "202", "218", "232", "236", "389", "516", "640", "849"))
UNUSUAL_TAGS: Final = frozenset(
    (*UNSUPPORTED, *RESTRICTED, *instruments.NAMES, CLOSE_LOTS_TAG, "18", "110", "336", "386", "432", "1090", "2964")
)
_CONDITION_TAGS: Final = {
    "offset": CLOSE_LOTS_TAG,
    "post_only": "18",
    "volume_condition": "18",
    "min_volume": "110",
    "time_condition": "336",
    "self_trade": "2964",
}
ORDER_REJECT_REASONS: Final = {  # OrdRejReason (103)
    rejects.INSTRUMENT_NOT_FOUND.code: 1,
    **dict.fromkeys(
        (rejects.INSTRUMENT_NOT_TRADING.code, rejects.SESSION_CLOSED.code, rejects.SETTLEMENT_IN_PROGRESS.code), 2
    ),
    **dict.fromkeys(
        (rejects.INSUFFICIENT_FUNDS.code, rejects.POSITION_LIMIT.code, rejects.ORDER_AMOUNT_TOO_LARGE.code), 3
    ),
    rejects.ACCOUNT_RULE.code: 3,
    rejects.ORDER_NOT_FOUND.code: 5,
    rejects.REQUEST_ID_REUSED.code: 6,
    rejects.BAD_ORDER_PARAMETERS.code: 11,
    rejects.VOLUME_OUTSIDE_LIMITS.code: 13,
    rejects.ACCOUNT_NOT_FOUND.code: 15,
}
CANCEL_REJECT_REASONS: Final = {rejects.ORDER_NOT_FOUND.code: 1, rejects.REQUEST_ID_REUSED.code: 6}  # tag 102
OTHER: Final = 99
TOO_LATE: Final = 0
FINISHED: Final = "24C"  # values of OrdStatus


def unsupported(what: str) -> ApiError:
    return Refused(rejects.BAD_ORDER_PARAMETERS, what)


def _supported(message: Message, tag: str, name: str, choices: dict[str, Any], default: str = "") -> Any:
    """Look up a FIX field's value in `choices`. Raises ApiError if the exchange does not support that value."""
    value = message.get(tag, default)
    if value not in choices:
        raise unsupported(f"{name} ({tag}) is '{value[:ID_MAX]}'; use one of {', '.join(choices)}")
    return choices[value]


def new_order(message: Message) -> requests.SubmitOrder:
    """Convert a FIX NewOrderSingle message to an order request. Raises InvalidMessage or ApiError."""
    message.seconds("60")
    terms: dict[str, Any] = {
        "client_order_id": message.identifier("11"),
        "account_id": message.identifier("1") or None,
        "instrument_id": message.identifier("55"),
        "direction": message.choice("54", SIDES),
        "volume": message.lots("38"),
        "price": Units(message.units("44")) if "44" in message else None,
        "offset": _supported(message, "77", "PositionEffect", OFFSETS, "O"),
        "price_type": _supported(message, "40", "OrdType", PRICE_TYPES),
        "time_condition": _supported(message, "59", "TimeInForce", TIME_CONDITIONS, "0"),
    }
    if message.get("59") == "4":
        terms["volume_condition"] = "ALL"
    if message.get("59") == "6" and "432" not in message:
        raise unsupported("TimeInForce (59) 6 needs ExpireDate (432)")
    if not UNUSUAL_TAGS.isdisjoint(message):
        _add_conditions(message, terms)
    return requests.SubmitOrder(**terms)


def _check_supported(message: Message) -> None:
    for tag, name in UNSUPPORTED.items():
        found = message.get(tag) or next((one[tag] for one in message.groups.get("386", ()) if tag in one), None)
        if found is not None and not (tag in _IGNORED_IF_ZERO and not found.strip("0.")):
            raise unsupported(f"{name} ({tag}) is not supported")
    for tag, (name, values) in RESTRICTED.items():
        _supported(message, tag, name, dict.fromkeys(values), values[0])


def _add_conditions(message: Message, terms: dict[str, Any]) -> None:
    _check_supported(message)
    if CLOSE_LOTS_TAG in message:
        if terms["offset"] != "CLOSE":
            raise unsupported(f"tag {CLOSE_LOTS_TAG} needs PositionEffect (77) C")
        terms["offset"] = message.choice(CLOSE_LOTS_TAG, CLOSE_LOTS)
    if "110" in message:
        terms["min_volume"] = message.lots("110")
        terms.setdefault("volume_condition", "MIN")
    for instruction in message.get("18", "").split():
        if instruction == "6":
            terms["post_only"] = True
        elif instruction == "G":
            terms["volume_condition"] = "ALL"
        else:
            raise unsupported(f"ExecInst (18) has '{instruction[:ID_MAX]}'; use 6 (post only) or G (all or none)")
    if "432" in message:
        if len(message["432"]) != len("YYYYMMDD"):
            raise InvalidMessage(Reason.WRONG_FORMAT, "432", "ExpireDate (432) must be a date like 20270115")
        terms["gtd_day"] = message.number("432")
    if "1090" in message:
        if terms["price_type"] != "BEST":
            raise unsupported("MaxPriceLevels (1090) needs OrdType (40) K")
        terms["price_type"] = _supported(message, "1090", "MaxPriceLevels", {"1": "BEST", "5": "FIVELEVEL"})
    if "2964" in message:
        terms["self_trade"] = message.choice("2964", SELF_TRADE)
    for entry in message.groups.get("386") or ([message] if "336" in message else []):
        if entry["336"] != "CURRENT" or message.get("59", "0") != "0":
            raise unsupported("TradingSessionID (336) must be CURRENT, with TimeInForce (59) 0")
        terms["time_condition"] = "GFS"


def change(message: Message, found: Execution | None) -> requests.CancelOrder | requests.ModifyOrder:
    """Convert a FIX cancel or replace message to a request for the order `found`. Raises InvalidMessage or ApiError."""
    message.seconds("60")
    request_id, symbol, side = message.identifier("11"), message.identifier("55"), message.choice("54", SIDES)
    if found is None:
        raise Refused(rejects.ORDER_NOT_FOUND, f"OrigClOrdID {message['41']}")
    order = found.order
    if (side == "BUY") != (order.direction > 0):
        raise unsupported("Side (54) must match the original order")
    full = order.instrument_id.casefold()
    code = full.partition(".")[2]
    if symbol.casefold() not in (full, code, code.rstrip("0123456789"), full.rstrip("0123456789")):
        raise unsupported(f"Symbol (55) must match the original order, which is for {order.instrument_id}")
    if message["35"] == "F":
        return requests.CancelOrder(account_id=order.account_id, order_id=order.order_id, request_id=request_id)
    _check_supported(message)
    if message["40"] != "2":
        raise unsupported("a replace request must have OrdType (40) 2 (limit)")
    same = {
        "59": TIMES_IN_FORCE[order.time_condition][0],
        "77": "C" if order.offset else "O",
        "432": str(order.gtd_day),
    }
    for tag, value in same.items():
        if message.get(tag, value) != value:
            raise unsupported(f"tag {tag} must match the original order; only Price and OrderQty can change")
    return requests.ModifyOrder(
        account_id=order.account_id,
        order_id=order.order_id,
        price=Units(message.units("44")) if "44" in message else None,
        volume=message.lots("38"),
        request_id=request_id,
    )


def check_conditions_kept(message: Message, current: dict[str, Any]) -> None:
    """Raise ApiError if a replace request asks for other conditions than the order has (`FixGateway.conditions`)."""
    asked: dict[str, Any] = {"offset": "OPEN" if current["offset"] == "OPEN" else "CLOSE", "price_type": "LIMIT"}
    _add_conditions(message, asked)
    if CLOSE_LOTS_TAG not in message:
        del asked["offset"]
    if asked.get("volume_condition") == "MIN":  # `min_volume` decides
        del asked["volume_condition"]
    for name, tag in _CONDITION_TAGS.items():
        if asked.get(name, current[name]) != current[name]:
            raise unsupported(f"tag {tag} must match the original order; only Price and OrderQty can change")


def mass_cancel_symbol(message: Message) -> str:
    """Return the Symbol of an OrderMassCancelRequest, or "" for all orders. Raises InvalidMessage or ApiError."""
    message.seconds("60")
    kind = message.choice("530", {kind: kind for kind in "1234567"})
    if kind not in "17" or "54" in message:
        raise unsupported("MassCancelRequestType (530) must be 1 (one Symbol) or 7 (all orders), without Side (54)")
    _check_supported(message)
    if kind == "7":
        return ""
    message.required("55")
    return message.identifier("55")


# Replies


def text_of(error: ApiError) -> str:
    """Return the Text (58) of a FIX rejection, with the same error code, name and message as the REST API."""
    body = error.body
    retry_ms = body.details.get("retry_after_ms")
    return f"{body.code} {body.name}: {body.message}" + (f" (retry_after_ms={retry_ms})" if retry_ms else "")


def _echo(message: Message, *tags: int) -> list[tuple[int, object]]:
    return [(tag, message.get(str(tag), "")[:ID_MAX]) for tag in tags]


def order_reject(message: Message, error: ApiError, exec_id: str, now: str, kind: str = "8") -> str:
    """Return the ExecutionReport for a rejected order. With `kind` "I" (order status), it reports an unknown order."""
    return compose(
        "8",
        (37, "NONE"),
        *_echo(message, 11, 790, 1, 55, 54),
        (38, message.lots("38") if kind == "8" else None),
        *((17, exec_id), (150, kind), (39, 8), (103, ORDER_REJECT_REASONS.get(error.body.code, OTHER))),
        *((151, 0), (14, 0), (6, 0), (60, now), (58, text_of(error))),
    )


def cancel_reject(message: Message, error: ApiError, found: Execution | None) -> str:
    """Build the FIX message that rejects a cancel or replace request (OrderCancelReject, type 9).

    `found` is the current state of the order.
    """
    status = "8" if found is None else ORDER_STATUS[found.state]
    return compose(
        "9",
        (37, "NONE" if found is None else order_id(found.order.order_id)),
        *_echo(message, 11, 41),
        (39, status),
        (434, 1 if message["35"] == "F" else 2),
        (102, CANCEL_REJECT_REASONS.get(error.body.code, TOO_LATE if status in FINISHED else OTHER)),
        (58, text_of(error)),
    )


def mass_cancel_report(message: Message, report_id: str, count: int, error: ApiError | None) -> str:
    """Build the FIX reply to a mass cancel request (OrderMassCancelReport, type r).

    Even if there is an `error`, the orders of some accounts may have been cancelled.
    """
    reason = None
    if error is not None:
        reason = {rejects.INSTRUMENT_NOT_FOUND.code: 1, rejects.BAD_ORDER_PARAMETERS.code: 0}.get(
            error.body.code, OTHER
        )
    return compose(
        "r",
        (37, report_id),
        *_echo(message, 11, 530, 55),
        (531, message["530"] if error is None else 0),
        (532, reason),
        (533, count),
        (58, error and text_of(error)),
    )
