"""Adds up an account's fees for orders and cancels (RULES.md, order-fees). No fill shows them."""

from __future__ import annotations

from decimal import Decimal

from api.context.parts import ApiContext
from api.operations.queries.history_pages import plain, select, text
from api.operations.responses import objects as render
from node.exchange.funds.ledger import Account


async def total(
    context: ApiContext, account: Account, *, start_ns: int, end_ns: int, instrument_id: str
) -> int | Decimal:
    """Return the order fees of the trading days that overlap a time range, including those not yet charged.

    An empty `instrument_id` means all instruments. Raises ApiError.
    """
    if end_ns < account.created_ns:
        return 0
    # Read before the query, so that a settlement in between shows in its result.
    open_day = context.machine.trading_day
    due_units = sum(held.order_fee() for name, held in account.positions.items() if instrument_id in ("", name))
    if not account.statements and not account.pre_balance:  # never settled, like most accounts of a class
        return render.money(due_units)
    where = f"WHERE instrument_id = {text(instrument_id)}" if instrument_id else ""
    days = await select(
        context,
        "SELECT trading_day, MAX(timestamp) AS settled_ns, SUM(fee) AS fee FROM ("
        f"SELECT trading_day, timestamp, fee FROM order_fees {where} UNION ALL "
        "SELECT trading_day, timestamp, 0 AS fee FROM statements) AS days GROUP BY trading_day",
        {"order_fees": [account.account_id], "statements": [account.account_id]},
        fixed=True,
    )
    fees = {open_day: render.money(due_units)}
    fees |= {day["trading_day"]: day["fee"] for day in days if day["settled_ns"] >= start_ns}
    last_day = min((day["trading_day"] for day in days if day["settled_ns"] > end_ns), default=open_day)
    return plain(Decimal(sum(fee for day, fee in fees.items() if day <= last_day)))
