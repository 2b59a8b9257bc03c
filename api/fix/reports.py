"""Encodes the reports of `api.socket_backend.fix.reports` as FIX messages. This module is compiled
(`node.host.native`).
"""

from __future__ import annotations

from typing import Any, Final

from msgspec.structs import astuple

from api.fix.framing import SOH, frame
from api.fix.messages import compose, decimal, plain, timestamp
from api.operations.responses.fields import CANCEL_REASONS, OFFSETS, SOURCES, order_id, trade_id
from api.socket_backend.fix.reports import RESTATED, STATUS, TRADE, Execution, OrderTerms, Reply, Report, Resent
from node.exchange.codes import ALL, CLOSE, PARTIALLY_FILLED
from node.exchange.types import half_even

ORDER_STATUS: Final = "0124C"  # OrdStatus (39) by types.OrderState
ORDER_TYPES: Final = "21KK"  # OrdType (40) by types.PriceType
TIMES_IN_FORCE: Final = ("0", "3", "1", "6", "0\x01336=CURRENT", "2")  # TimeInForce (59) by types.TimeCondition
CACHED_MAX: Final = 4_096  # encoded parts of each kind; many orders share their terms and prices

_EXECUTION: Final[Any] = Execution
_STATUS: Final[str] = STATUS
_TRADE: Final[str] = TRADE
_CL_ORD_ID: Final = "\x0111="
_MAKER: Final = "\x01851=1"
_TAKER: Final = "\x01851=2"
_astuple: Final[Any] = astuple
_terms_cache: Final[dict[Any, tuple[str, str, str, bool]]] = {}
_progress_cache: Final[dict[Any, str]] = {}
_trade_cache: Final[dict[Any, str]] = {}
_time_cache: Final[dict[Any, str]] = {}


def frame_message(message: str, header: str, number: int) -> bytes:
    """Return the bytes of an outgoing message. `header` has the fields between MsgType (35) and MsgSeqNum (34)."""
    kind, _, body = message.partition(SOH)
    return frame(f"35={kind}\x01{header}34={number}\x01{body}")


def frame_report(report: Report, header: str, number: int, is_copy: bool) -> bytes:
    """Return the bytes of an execution report, a reply stored in the Raft log, or a notice of lost reports."""
    stored: Any = report
    if type(stored) is _EXECUTION:
        return frame(_execution(stored, f"35=8\x01{header}34={number}\x01", "", "", "797=Y\x01" if is_copy else ""))
    if isinstance(stored, Resent):
        return frame_report(stored.report, f"{header}97=Y\x01", number, is_copy)
    message = stored.message if isinstance(stored, Reply) else reports_lost(f"{stored.count} reports")
    return frame_message(message, header, number)


def frame_consecutive(
    reports: list[Report], numbers: list[int], number: int, header: str, is_copy: bool, room: int
) -> list[bytes]:
    """Encode execution reports as FIX messages, for as long as their sequence `numbers` count up from `number`.

    Stop at the first gap, or once the messages fill `room` bytes.
    """
    frames: list[bytes] = []
    for index, report in enumerate(reports):
        if room <= 0 or numbers[index] != number + index:
            break
        data = frame_report(report, header, number + index, is_copy)
        frames.append(data)
        room -= len(data)
    return frames


def reports_lost(which: str) -> str:
    """Build the FIX News message (type B) that tells a client that some of its execution reports are no longer kept."""
    text = f"{which} are no longer kept; send OrderMassStatusRequest and RequestForPositions, or read /api/trades"
    return compose("B", (148, "Execution reports were lost"), (33, 1), (58, text))


def execution_report(report: Execution, *, exec_id: str = "", text: str = "") -> str:
    """Build a FIX ExecutionReport (type 8). `exec_id` and `text` override the default ExecID and Text fields."""
    return _execution(report, "8\x01", exec_id, text, "")


def _execution(report: Any, head: str, exec_id: str, text: str, tail: str) -> str:
    """Encode an execution report as FIX fields, with the encoded fields `head` before them and `tail` after."""
    fields: tuple[str, Any, Any, Any, Any, Any, int, int, str, int, int, Any, Any, Any, bool] = _astuple(report)
    (
        kind, order, state, filled, cost_units, time_ns, log_index, position, previous_id, cancel_reason, trade_number,
        last_volume, last_price_units, fee_units, is_taker,
    ) = fields  # fmt: skip
    values: tuple[Any, ...] = _astuple(order)
    number: int = values[0]
    name: str = values[1]
    volume = values[6]
    terms, exchange, side, is_unusual = _terms(values[2:])
    if trade_number:
        trade, last = trade_id(trade_number), _last_trade((last_volume, last_price_units, fee_units))
        if kind == _TRADE:
            ids = f"{exchange}{trade}{side}\x01527={trade}{last}{_TAKER if is_taker else _MAKER}"
        else:
            ids = f"{exchange}{trade}{side}-BUST\x01527={trade}{last}\x0119={exchange}{trade}{side}"
    else:
        ids = exec_id or ("0" if kind == _STATUS else f"{log_index}-{position}")
    if previous_id:
        tail = f"41={_printable(previous_id)}\x01{tail}"
    if text or cancel_reason or is_unusual or number < 0:
        tail = f"58={plain(text or _remarks(report))}\x01{tail}"
    progress = _progress((kind, state, volume, filled, cost_units))
    return (
        f"{head}37={order_id(number) if number else 'NONE'}{_CL_ORD_ID if name else ''}{_printable(name)}\x0117={ids}"
        f"{progress}{terms}{_time(time_ns)}{tail}"
    )


def _printable(name: str) -> str:
    """Return a client order id as printable ASCII. One from another protocol may contain any character."""
    for index in range(len(name)):
        if not 32 <= ord(name[index]) < 127:
            return plain(name)
    return name


def _remember(cache: dict[Any, Any], key: object, value: Any) -> Any:
    if len(cache) >= CACHED_MAX:
        cache.clear()
    cache[key] = value
    return value


def _terms(values: Any) -> tuple[str, str, str, bool]:
    """Encode an order's account, symbol, side, quantity, type and price as FIX fields.

    Also return the prefix and suffix of its trades' ExecIDs, and whether the order has details that FIX has no field
    for, which go in Text (58). `values` are the fields of `OrderTerms` without its two ids.
    """
    known = _terms_cache.get(values)
    if known is not None:
        return known
    order = OrderTerms(0, "", *values)
    side = "1" if order.direction > 0 else "2"
    time_in_force = "4" if order.volume_condition == ALL else TIMES_IN_FORCE[order.time_condition]
    fields = (
        f"1={order.account_id}\x0155={order.instrument_id}\x0154={side}\x0138={order.volume}\x01"
        f"40={ORDER_TYPES[order.price_type]}\x0159={time_in_force}\x0177={'C' if order.offset else 'O'}\x01"
    )
    if order.price_units:
        fields += f"44={decimal(order.price_units)}\x01"
    if order.gtd_day:
        fields += f"432={order.gtd_day}\x01"
    exchange, is_unusual = order.instrument_id.partition(".")[0], bool(order.source or order.offset > CLOSE)
    return _remember(_terms_cache, values, (fields, f"{exchange}-", f"-{side}", is_unusual))


def _progress(values: Any) -> str:
    known = _progress_cache.get(values)
    if known is not None:
        return known
    kind, state, volume, filled, cost_units = values
    left = volume - filled if state <= PARTIALLY_FILLED else 0
    average = decimal(half_even(cost_units, filled)) if filled else "0"
    fields = f"\x01150={kind}\x0139={ORDER_STATUS[state]}\x01151={left}\x0114={filled}\x016={average}\x01"
    if kind == RESTATED:
        fields += "378=99\x01"  # ExecRestatementReason: other
    return _remember(_progress_cache, values, fields)


def _last_trade(values: Any) -> str:
    known = _trade_cache.get(values)
    if known is not None:
        return known
    volume, price_units, fee_units = values
    fields = f"\x0132={volume}\x0131={decimal(price_units)}\x0112={decimal(fee_units)}\x0113=3"
    return _remember(_trade_cache, values, fields)


def _time(time_ns: Any) -> str:
    return _time_cache.get(time_ns) or _remember(_time_cache, time_ns, f"60={timestamp(time_ns)}\x01")


def _remarks(report: Execution) -> str:
    """Return the order details that have no FIX 4.4 field, such as the cancel reason, as `name=value` pairs.

    The names are those of the REST API.
    """
    order = report.order
    remarks = {
        "offset": OFFSETS[order.offset] if order.offset > CLOSE else "",
        "source": "expiry" if order.order_id < 0 else SOURCES[order.source] if order.source else "",
        "cancel_reason": CANCEL_REASONS.get(report.cancel_reason, ""),
    }
    return " ".join([f"{name}={value}" for name, value in remarks.items() if value])
