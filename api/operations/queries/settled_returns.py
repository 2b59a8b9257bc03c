"""Computes every account's time-weighted return over its settled days, for rankings.

This is the SQL version of `node.exchange.funds.returns`, because the history may hold millions of statements. Only the
few days with revalued cash flows (`api.operations.queries.flow_values`) are multiplied out here.
"""

# ruff: noqa: S608 (no user input enters these queries)

from __future__ import annotations

from itertools import groupby
from operator import itemgetter
from typing import Final

from api.base.ports import Scope, SettledScope
from api.context.parts import ApiContext
from api.operations.queries.history_pages import Row, by_account, select_all
from node.exchange.funds.returns import ONE, Revaluations, compound
from node.exchange.types import MONEY_SCALE

# The daily statements, with later corrections of their settlement prices applied.
CORRECTED: Final = """changes AS (
        SELECT account_id, corrected_day AS trading_day, SUM(profit_change) AS change FROM corrections
        WHERE kind = 'SETTLEMENT_PRICE' GROUP BY account_id, corrected_day),
    corrected AS (
        SELECT account_id, trading_day, log_index, seq, timestamp, pre_balance, deposit, withdraw,
            balance + COALESCE(change, 0) AS balance,
            close_profit + position_profit - fee + COALESCE(change, 0) AS profit
        FROM statements LEFT JOIN changes USING (account_id, trading_day))"""

# Capital grows from `base` to `balance - flow` in each step, which ends with a cash flow or a statement. A flow belongs
# to the next settlement, since its own trading day may have become a holiday. Flows from before the oldest statements
# count only for accounts that were empty until then; the others' statements have been pruned.
_STEPS: Final = f"""WITH
    {CORRECTED},
    balances AS (
        SELECT account_id, log_index, seq, balance, trading_day AS open_day, 99999999 AS settled_day,
            CASE WHEN kind IN ('DEPOSIT', 'BANK_IN') THEN amount ELSE -amount END AS flow FROM funds
        UNION ALL
        SELECT account_id, log_index, seq, balance, trading_day AS open_day, trading_day AS settled_day, 0 AS flow
        FROM corrected WHERE deposit > 0 OR withdraw > 0),
    dated AS (SELECT *, MIN(settled_day) OVER (ORDER BY log_index DESC, seq DESC) AS trading_day FROM balances),
    days AS (
        SELECT account_id, trading_day, timestamp, pre_balance, first_day
        FROM (SELECT *, MIN(trading_day) OVER () AS first_day FROM statements) AS every_day
        WHERE deposit > 0 OR withdraw > 0),
    matched AS (
        SELECT * FROM dated JOIN days USING (account_id, trading_day)
        WHERE open_day >= first_day OR (trading_day = first_day AND pre_balance = 0)),
    steps AS (
        SELECT account_id, trading_day, timestamp, log_index, seq, balance, flow,
            COALESCE(LAG(balance) OVER (PARTITION BY account_id, trading_day ORDER BY log_index, seq), pre_balance)
            AS base FROM matched
        UNION ALL
        SELECT account_id, trading_day, timestamp, log_index, seq, balance, 0 AS flow, pre_balance AS base
        FROM corrected WHERE deposit = 0 AND withdraw = 0)"""

_GROWTH: Final = f"""{_STEPS}
    SELECT account_id, EXP(SUM(LN(GREATEST(CAST(balance - flow AS DOUBLE), 0) / CAST(base AS DOUBLE)))) AS growth
    FROM steps WHERE base > 0"""


async def growths(
    context: ApiContext, condition: str, revalued: dict[int, Revaluations], visible: SettledScope | None
) -> dict[str, float]:
    """Return the growth factor of each account that had capital, over the statements that meet an SQL condition on
    `timestamp` and `trading_day`. `visible` limits them to those that the caller may see. Raises ApiError.
    """
    found = await _growths(context, condition, _scope(None, visible))
    if not revalued:
        return found
    account_ids = sorted({account_id for changes in revalued.values() for account_id, _, _ in changes})
    scope = _scope(account_ids, visible)
    days = ", ".join(map(str, revalued))
    for account_id in account_ids:
        found.pop(account_id, None)
    found |= await _growths(context, f"{condition} AND trading_day NOT IN ({days})", scope)
    steps = await select_all(
        context,
        f"{_STEPS} SELECT * FROM steps WHERE {condition} AND trading_day IN ({days}) "
        "ORDER BY account_id, log_index, seq",
        scope,
    )
    for (account_id, day), own in groupby(steps, itemgetter("account_id", "trading_day")):
        growth = _of_day(list(own), revalued[day])
        if growth is not None:
            found[account_id] = found.get(account_id, 1.0) * growth / ONE
    return found


def _scope(account_ids: list[str] | None, visible: SettledScope | None) -> Scope:
    statements = account_ids if visible is None else SettledScope(visible.until, visible.own, account_ids)
    return {"statements": statements, "corrections": account_ids, "funds": account_ids}


async def _growths(context: ApiContext, condition: str, scope: Scope) -> dict[str, float]:
    rows = await by_account(context, f"{_GROWTH} AND {condition} GROUP BY account_id", scope)
    return {account_id: float(row["growth"]) for account_id, row in rows.items()}


def _of_day(steps: list[Row], changes: Revaluations) -> int | None:
    balances = []
    for step in steps:
        after = int(step["balance"] * MONEY_SCALE)
        after += changes.get((step["account_id"], step["log_index"], after), 0)
        balances.append((after - int(step["flow"] * MONEY_SCALE), after))
    return compound(int(steps[0]["base"] * MONEY_SCALE), balances)
