"""Names the effects of a wrong settlement price that its correction does not undo.

The administrator can repair most of them only until the next settlement, so the preview and the result both warn.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from api.base.errors import ApiError
from api.context.parts import ApiContext
from api.operations.queries.busts import without_busts
from api.operations.queries.history_pages import select
from api.operations.responses.objects import price
from node.exchange.admin import settlement_correction
from node.exchange.admin.trade_bust import busted_today
from node.exchange.commands import CorrectSettlement
from node.exchange.machine import Machine
from node.exchange.types import InstrumentStatus

NAMED_MAX: Final = 10


async def about(context: ApiContext, command: CorrectSettlement, response: dict[str, Any]) -> list[str]:
    """Return the warnings for a correction or its preview."""
    corrected = {one["instrument_id"] for one in response.get("prices", ())}
    if not corrected:  # the response to a retry has no prices
        return []
    warnings = list(_about_skipped_months(context.machine, command, corrected))
    positions = await _not_restored(context, _liquidated_positions(context.machine, corrected))
    if positions:
        warnings.append(_about_forced_trades(positions))
    return warnings


def _about_skipped_months(machine: Machine, command: CorrectSettlement, corrected: set[str]) -> Iterator[str]:
    """Yield a warning for each month whose price may come from a wrong one, and cannot follow its correction."""
    given = dict(command.prices)
    products = {machine.instruments[name].product_key for name in corrected}
    for name, month in machine.instruments.items():
        is_listed = month.status < InstrumentStatus.DELISTED
        if is_listed and not month.settled_day and month.product_key in products:
            yield (
                f"{name} is new, and keeps its reference price {price(month, month.pre_settlement_ticks)}. If that is "
                "wrong too, suspend it, set its settlement price as near to the right one as its price limits allow, "
                "and resume it after the next settlement"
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


def _liquidated_positions(machine: Machine, corrected: set[str]) -> set[tuple[str, str]]:
    """Return the instrument and account of the holders' other positions that were liquidated since the settlement."""
    settled_ns = min(machine.instruments[name].settled_ns for name in corrected)
    closed = set()
    for liquidation in (*machine.liquidations.finished, *machine.liquidations.running.values()):
        account = liquidation.account
        if liquidation.everything or liquidation.started_ns < settled_ns or corrected.isdisjoint(account.positions):
            continue
        for order_id in liquidation.order_ids:
            order = machine.orders.get(order_id)
            if order is not None and order.filled_cost and order.instrument.instrument_id not in corrected:
                closed.add((order.instrument.instrument_id, account.account_id))
    return closed


async def _not_restored(context: ApiContext, positions: set[tuple[str, str]]) -> set[tuple[str, str]]:
    """Return the positions with a forced trade that has not been busted, or all if the history cannot tell."""
    if not positions or not busted_today(context.machine) or context.history.gaps():
        return positions
    sql = f"""SELECT DISTINCT instrument_id, account_id FROM {without_busts("fills")} AS kept
        WHERE trading_day = {context.machine.trading_day} AND source = 'LIQUIDATION'"""  # noqa: S608 (no user input)
    try:
        rows = await select(context, sql, {"fills": None, "market_corrections": None}, fixed=True)
    except ApiError:  # the correction may have been made, so its request must not fail
        return positions
    return positions & {(row["instrument_id"], row["account_id"]) for row in rows}


def _about_forced_trades(positions: set[tuple[str, str]]) -> str:
    named = ", ".join(f"{name} of {account_id}" for name, account_id in sorted(positions)[:NAMED_MAX])
    if len(positions) > NAMED_MAX:
        named += f" and {len(positions) - NAMED_MAX} more"
    return (
        f"liquidations also closed lots in {named}. Those trades stay unless you bust them before the next settlement. "
        "If you bust them after the correction, check for liquidations that are still running"
    )
