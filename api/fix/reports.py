"""Encodes the reports of `api.backend.fix_reports` as FIX messages. This is a hot path."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final

from msgspec.structs import astuple

from api.backend.fix_reports import STATUS, TRADE, Execution, OrderTerms, Reply, Report
from api.fix.messages import compose, decimal, plain, timestamp
from api.render.objects import CANCEL_REASONS, OFFSETS, SOURCES, order_id, trade_id
from node.exchange.types import Offset, OrderState, VolumeCondition, half_even

ORDER_STATUS: Final = "0124C"  # OrdStatus (39) by types.OrderState
ORDER_TYPES: Final = "21KK"  # OrdType (40) by types.PriceType
TIMES_IN_FORCE: Final = ("0", "3", "1", "6", "0\x01336=CURRENT", "2")  # TimeInForce (59) by types.TimeCondition
CACHED_MAX: Final = 4_096  # encoded parts of each kind; many orders share their terms and prices
ALL: Final = int(VolumeCondition.ALL)
CLOSE: Final = int(Offset.CLOSE)
PARTIALLY_FILLED: Final = int(OrderState.PARTIALLY_FILLED)


def encode(report: Report) -> str:
    """Encode an execution report, a reply stored in the Raft log, or a notice of lost reports as a FIX message."""
    if type(report) is Execution:
        return execution_report(report)
    if isinstance(report, Reply):
        return report.message
    return reports_lost(f"{report.count} reports")  # type: ignore[union-attr]


def reports_lost(which: str) -> str:
    """Build the FIX News message (type B) that tells a client that some of its execution reports are no longer kept."""
    text = f"{which} are no longer kept; send OrderMassStatusRequest and RequestForPositions, or read /api/trades"
    return compose("B", (148, "Execution reports were lost"), (33, 1), (58, text))


def execution_report(report: Execution, *, exec_id: str = "", text: str = "") -> str:
    """Build a FIX ExecutionReport (type 8). `exec_id` and `text` override the default ExecID and Text fields."""
    order, kind, filled = report.order, report.kind, report.filled
    number, name, volume = order.order_id, order.client_order_id, order.volume
    terms, exchange, side = _terms(astuple(order)[2:])
    if not (name.isascii() and name.isprintable()):
        name = plain(name)
    optional = f"11={name}\x01" if name else ""
    if report.trade_id:
        trade = _trade_id(report.trade_id)
        exec_id = f"{exchange}-{trade}-{side}"
        last = _last_trade(report.last_volume, report.last_price_units, report.fee_units)
        if kind == TRADE:
            optional = f"{optional}527={trade}\x01{last}851={'2' if report.is_taker else '1'}\x01"
        else:
            optional = f"{optional}527={trade}\x01{last}19={exec_id}\x01"
            exec_id += "-BUST"
    elif not exec_id:
        exec_id = "0" if kind == STATUS else f"{report.log_index}-{report.position}"
    if report.previous_id:
        optional += f"41={plain(report.previous_id)}\x01"
    if text or report.cancel_reason or order.source or order.offset > CLOSE or number < 0:
        optional += f"58={plain(text or _remarks(report))}\x01"
    return (
        f"8\x0137={_order_id(number)}\x0117={exec_id}\x01150={kind}\x01{terms}"
        f"{_progress(report.state, volume, filled, report.cost_units)}60={timestamp(report.time_ns)}\x01{optional}"
    )


@lru_cache(maxsize=CACHED_MAX)
def _order_id(number: int) -> str:
    return order_id(number) if number else "NONE"


_trade_id: Final = lru_cache(maxsize=CACHED_MAX)(trade_id)  # both sides and their drop copies need it


@lru_cache(maxsize=CACHED_MAX)
def _terms(values: tuple[Any, ...]) -> tuple[str, str, str]:
    """Encode an order's account, symbol, side, quantity, type and price as FIX fields. Also return its exchange and
    side.

    `values` are the fields of `OrderTerms` without its two ids.
    """
    order = OrderTerms(0, "", *values)
    side = "1" if order.direction > 0 else "2"
    lasts = "4" if order.volume_condition == ALL else TIMES_IN_FORCE[order.time_condition]
    fields = (
        f"1={order.account_id}\x0155={order.instrument_id}\x0154={side}\x0138={order.volume}\x01"
        f"40={ORDER_TYPES[order.price_type]}\x0159={lasts}\x0177={'C' if order.offset else 'O'}\x01"
    )
    if order.price_units:
        fields += f"44={decimal(order.price_units)}\x01"
    if order.gtd_day:
        fields += f"432={order.gtd_day}\x01"
    return fields, order.instrument_id.partition(".")[0], side


@lru_cache(maxsize=CACHED_MAX)
def _progress(state: int, volume: int, filled: int, cost_units: int) -> str:
    left = volume - filled if state <= PARTIALLY_FILLED else 0
    average = decimal(half_even(cost_units, filled)) if filled else 0
    return f"39={ORDER_STATUS[state]}\x01151={left}\x0114={filled}\x016={average}\x01"


@lru_cache(maxsize=CACHED_MAX)
def _last_trade(volume: int, price_units: int, fee_units: int) -> str:
    return f"32={volume}\x0131={decimal(price_units)}\x0112={decimal(fee_units)}\x0113=3\x01"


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
    return " ".join(f"{name}={value}" for name, value in remarks.items() if value)
