"""Builds the responses, including dry runs, for cancelling (busting) a trade and correcting settlement prices."""

from __future__ import annotations

from collections.abc import Sequence
from heapq import nlargest
from typing import Any, Final

from api.operations.responses import objects as render
from api.operations.responses.objects import money
from node.exchange.admin.settlement_correction import CALLED_OFF, LISTED
from node.exchange.commands import BustTrade, CorrectSettlement
from node.exchange.events import Event, FillReversed, SettlementCorrected, StatementCorrected, TradeBusted

ACCOUNTS_MAX: Final = 100  # listed in a settlement correction; the `corrections` table has all of them
_LIQUIDATIONS: Final = {CALLED_OFF: "called_off", LISTED: "started"}


def bust(events: Sequence[Event], *, dry_run: bool = False) -> dict[str, Any]:
    busted = events[0]
    assert isinstance(busted, TradeBusted)
    return {
        "instrument_id": busted.instrument_id,
        "trade_id": render.trade_id(busted.trade_id),
        "dry_run": dry_run,
        "price": money(busted.price_units),
        "volume": busted.volume,
        "last_price": money(busted.last_units),
        "open_interest": busted.open_interest,
        "accounts": [_reversed_fill(event) for event in events if type(event) is FillReversed],
        "warning": None,  # the route may set it
    }


def _reversed_fill(event: FillReversed) -> dict[str, Any]:
    return {
        "account_id": event.account_id,
        "direction": render.DIRECTIONS[event.direction],
        "offset": render.OFFSETS[event.offset],
        "fee_refunded": money(event.fee_units),
        "close_profit_change": money(event.profit_units),
        "balance_change": money(event.change_units),
        "balance": money(event.balance_units),
        "margin": money(event.margin_units),
        "cancelled_orders": event.cancelled_orders,
    }


def settlement(events: Sequence[Event], *, dry_run: bool = False) -> dict[str, Any]:
    prices = [event for event in events if type(event) is SettlementCorrected]
    changes: dict[str, int] = {}
    accounts: dict[str, StatementCorrected] = {}
    for event in events:
        if type(event) is StatementCorrected:
            changes[event.account_id] = changes.get(event.account_id, 0) + event.profit_units
            accounts[event.account_id] = event
    shown = nlargest(ACCOUNTS_MAX, accounts.values(), lambda one: (one.liquidation > 0, abs(changes[one.account_id])))
    return {
        "trading_day": render.day(prices[0].trading_day),
        "dry_run": dry_run,
        "prices": [_corrected_price(event) for event in prices],
        "accounts": [_corrected_account(event, changes[event.account_id]) for event in shown],
        "accounts_total": len(accounts),
        "liquidations_called_off": sum(event.liquidation == CALLED_OFF for event in accounts.values()),
        "liquidations_started": sum(event.liquidation == LISTED for event in accounts.values()),
        "warning": None,  # the route may set it
    }


def _corrected_price(event: SettlementCorrected) -> dict[str, Any]:
    return {
        "instrument_id": event.instrument_id,
        "old_price": money(event.old_units),
        "settlement_price": money(event.price_units),
        "lower_limit": money(event.lower_limit_units),
        "upper_limit": money(event.upper_limit_units),
        "cancelled_orders": event.cancelled_orders,
    }


def _corrected_account(event: StatementCorrected, change: int) -> dict[str, Any]:
    return {
        "account_id": event.account_id,
        "balance_change": money(change),
        "balance": money(event.balance_units),
        "margin": money(event.margin_units),
        "liquidation": _LIQUIDATIONS.get(event.liquidation),
    }


def repeated(command: BustTrade | CorrectSettlement) -> dict[str, Any]:
    if isinstance(command, CorrectSettlement):
        return {"trading_day": render.day(command.trading_day), "repeated": True}
    return {"instrument_id": command.instrument_id, "trade_id": render.trade_id(command.trade_id), "repeated": True}
