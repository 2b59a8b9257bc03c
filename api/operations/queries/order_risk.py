"""Estimates an account's risk after an opening order, for the order's dry run."""

from __future__ import annotations

from typing import Any

from api.operations.responses import objects as render
from api.operations.responses.admin import LEVELS
from node.exchange.codes import OPEN
from node.exchange.commands import PlaceOrder
from node.exchange.execution import risk
from node.exchange.funds import clearing
from node.exchange.funds.risk_monitor import CRITICAL, level_of
from node.exchange.machine import Machine
from node.exchange.types import PriceType


def after_fill(machine: Machine, order: PlaceOrder, limit_ticks: int) -> dict[str, Any]:
    """Return the `risk_ratio` and `risk_level` once an order and the account's working orders are filled, and a
    `warning` if that is critical. All are None for a closing order. Positions keep their current value.
    """
    if order.offset != OPEN:
        return {"risk_ratio": None, "risk_level": None, "warning": None}
    account, instrument = machine.accounts[order.account_id], machine.instruments[order.instrument_id]
    # A market order reserves funds at the price limit, but it trades near the best quote.
    quote_ticks = risk.effective_price(instrument, order.direction, int(PriceType.BEST), account)
    is_marketable = quote_ticks > 0 and (limit_ticks - quote_ticks) * order.direction >= 0
    price_ticks = quote_ticks if is_marketable else limit_ticks
    added, fee = clearing.opening_reserve(instrument, order.direction, price_ticks, order.volume)
    if (product := account.products.get(instrument.margin_group)) is not None:
        added = product.needs(order.direction, added)
    margin = account.margin + account.frozen_margin + added
    balance = account.marked_balance() - account.frozen_fee - fee
    if is_marketable and account.entrant is not None and instrument.contested and instrument.played is not None:
        # The fill does not move the contest's mark, so the new lots lose their distance from it at once.
        balance -= (price_ticks - instrument.mark_ticks) * order.direction * order.volume * instrument.tick_value
    level, warning = level_of(machine.risk, margin, balance), None
    if level >= CRITICAL:
        warning = (
            f"after this order, the risk ratio is at least {machine.risk.critical_percent}%, which is critical; "
            f"the exchange liquidates the account at {machine.risk.liquidation_percent}%"
        )
    return {"risk_ratio": render.risk_ratio(margin, balance), "risk_level": LEVELS[level], "warning": warning}
