"""Names the effects of a wrong settlement price that its correction does not undo.

The administrator can repair most of them only until the next settlement, so the preview and the result both warn.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from api.render.objects import price
from node.exchange.admin import settlement_correction
from node.exchange.commands import CorrectSettlement
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus

NAMED_MAX: Final = 10


def about(machine: Machine, command: CorrectSettlement, response: dict[str, Any]) -> Iterator[str]:
    """Yield the warnings for a correction or its preview."""
    corrected = {one["instrument_id"] for one in response.get("prices", ())}
    if corrected:  # the response to a retry has no prices
        yield from _about_skipped_months(machine, command, corrected)
        yield from _about_forced_trades(machine, corrected)


def _about_skipped_months(machine: Machine, command: CorrectSettlement, corrected: set[str]) -> Iterator[str]:
    """Yield a warning for each month whose price may come from a wrong one, and cannot follow its correction."""
    given = dict(command.prices)
    products = {machine.instruments[name].product_key for name in corrected}
    for name, month in machine.instruments.items():
        is_listed = month.status < InstrumentStatus.DELISTED
        if is_listed and not month.settled_day and month.product_key in products:
            yield (
                f"{name} is new, and keeps its reference price {price(month, month.pre_settlement_ticks)}. If that is "
                "wrong too, suspend it, set its settlement price, and resume it after the next settlement"
            )
        benchmark = month.settled_benchmark
        if benchmark not in given or name in corrected or month.settled_day != command.trading_day:
            continue
        ticks = settlement_correction.derived_ticks(month, machine.instruments[benchmark], given[benchmark])
        if ticks == month.pre_settlement_ticks:
            continue
        remedy = "Bust its trades since the settlement, then correct its price"
        if not is_listed:
            remedy = "It is no longer listed, so any holders need cash adjustments"
        yield (
            f"{name} keeps the price {price(month, month.pre_settlement_ticks)} that was derived from {benchmark}, "
            f"instead of {price(month, ticks)}. {remedy}"
        )


def _about_forced_trades(machine: Machine, corrected: set[str]) -> Iterator[str]:
    """Yield a warning if the exchange has liquidated a holder's other positions since the settlement."""
    settled_ns = min(machine.instruments[name].settled_ns for name in corrected)
    closed = set()
    for liquidation in (*machine.liquidations.finished, *machine.liquidations.running.values()):
        account = liquidation.account
        if liquidation.everything or liquidation.started_ns < settled_ns or corrected.isdisjoint(account.positions):
            continue
        for order_id in liquidation.order_ids:
            order = machine.orders.get(order_id)
            if order is not None and order.filled_cost and order.instrument.instrument_id not in corrected:
                closed.add(f"{order.instrument.instrument_id} of {account.account_id}")
    if not closed:
        return
    named = ", ".join(sorted(closed)[:NAMED_MAX])
    if len(closed) > NAMED_MAX:
        named += f" and {len(closed) - NAMED_MAX} more"
    yield f"liquidations also closed lots in {named}. Those trades stay unless you bust them before the next settlement"
