"""Rewrites a QIFI document for QUANTAXIS's own loader, `QIFI_Account.reload`, which departs from the QIFI repository.

The loader never marks to market. It measures profits from the opening prices, and computes the balance as
`static_balance + deposit - withdraw + close_profit + float_profit`. It also fills every order that has lots left, and
takes frozen lots for lots that are not held. So this dialect has neither.
"""

from __future__ import annotations

from datetime import date
from typing import Any

from node.exchange.machine import Machine


def rewrite(machine: Machine, document: dict[str, Any]) -> None:
    """Rewrite a document's day, funds and positions in place. The caller must leave out the orders with lots left."""
    if document["trading_day"]:
        document["trading_day"] = date.fromisoformat(document["trading_day"]).isoformat()
    funds = document["accounts"]
    settled_profit = funds["float_profit"] - funds["position_profit"]  # of the lots that are still held
    funds["pre_balance"] -= settled_profit
    funds["static_balance"] = funds["pre_balance"]
    funds["position_profit"] = funds["float_profit"]
    funds["close_profit"] -= funds["commission"]
    for instrument_id, position in document["positions"].items():
        _rewrite_sides(position)
        position |= {
            "code": position["instrument_id"],
            "name": position["instrument_id"],
            "position_id": f"{document['account_cookie']}.{instrument_id}",
            "account_cookie": document["account_cookie"],
            "portfolio_cookie": document["portfolio"],
            "username": document["account_cookie"],
            "market_type": None,  # the loader sets this attribute only if it is None
            "moneypreset": funds["available"] + position["margin"],
            "moneypresetLeft": funds["available"],
            "frozen": {},
            "orders": {},
            "trades": [],
            "unit_table": machine.instruments[instrument_id].terms.volume_multiple,
        }


def _rewrite_sides(position: dict[str, Any]) -> None:
    position["position_profit"] = position["float_profit"]
    for side in ("long", "short"):
        position[f"position_price_{side}"] = position[f"open_price_{side}"]
        position[f"position_cost_{side}"] = position[f"open_cost_{side}"]
        position[f"position_profit_{side}"] = position[f"float_profit_{side}"]
        for age in ("", "_today", "_his"):
            position[f"volume_{side}_frozen{age}"] = 0
