"""Builds the responses to administrators' corrections, such as cash adjustments, and to their dry runs."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from api.operations.responses import admin as admin_views
from api.operations.responses import objects as render
from node.exchange.commands import AdjustCash, CallOffLiquidation, CancelByAdministrator, RelistInstrument
from node.exchange.events import CancelledByAdministrator, CashAdjusted, InstrumentRelisted, LiquidationCalledOff

COMMANDS: Final = (CancelByAdministrator, AdjustCash, RelistInstrument, CallOffLiquidation)


def _cancelled(event: CancelledByAdministrator) -> dict[str, Any]:
    return {
        "account_id": event.account_id,
        "order_ids": [render.order_id(number) for number in event.order_ids],
        "conditional_order_ids": [render.conditional_id(number) for number in event.conditional_ids],
    }


def _adjusted(event: CashAdjusted) -> dict[str, Any]:
    return {
        "account_id": event.account_id,
        "amount": render.money(event.amount_units),
        "corrects": event.corrects_index or None,
        "balance_before": render.money(event.balance_units - event.amount_units),
        "balance": render.money(event.balance_units),
        "available": render.money(event.available_units),
        "debt": render.money(event.debt_units),
        "warning": None,  # the route may set it
        "risk_level": admin_views.LEVELS[event.level],
        "order_ids": [render.order_id(number) for number in event.order_ids],
    }


def _relisted(event: InstrumentRelisted) -> dict[str, Any]:
    return {
        "instrument_id": event.instrument_id,
        "status": render.INSTRUMENT_STATUSES[event.status],
        "pre_settlement": render.money(event.pre_settlement_units),
        "lower_limit": render.money(event.lower_limit_units),
        "upper_limit": render.money(event.upper_limit_units),
    }


def _called_off(event: LiquidationCalledOff) -> dict[str, Any]:
    return {
        "account_id": event.account_id,
        "liquidation_id": admin_views.liquidation_id(event.liquidation_id),
        "closed_volume": event.lots,
        "order_ids": [render.order_id(number) for number in event.order_ids],
    }


BY_EVENT: Final[dict[type, Callable[[Any], dict[str, Any]]]] = {
    CancelledByAdministrator: _cancelled,
    CashAdjusted: _adjusted,
    InstrumentRelisted: _relisted,
    LiquidationCalledOff: _called_off,
}


def result(event: Any, *, dry_run: bool = False) -> dict[str, Any]:
    """Render the result of an administrator's correction from the first event that it produced."""
    return BY_EVENT[type(event)](event) | {"reason": event.reason, "dry_run": dry_run, "repeated": False}


def repeated(command: CancelByAdministrator | AdjustCash | RelistInstrument | CallOffLiquidation) -> dict[str, Any]:
    """Render the response to a retry of an administrator's correction whose `request_id` was already executed."""
    data: dict[str, Any] = {"reason": command.reason, "dry_run": False, "repeated": True}
    if isinstance(command, RelistInstrument):
        return {"instrument_id": command.instrument_id, **data}
    if isinstance(command, AdjustCash):
        data["amount"] = render.money(command.amount_units)
    return {"account_id": command.account_id, **data}
