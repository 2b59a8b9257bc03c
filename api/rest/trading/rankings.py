"""The route that ranks accounts by profit or trading activity.

Results of past trading days come from the history database, and those of the current day from memory. A caller
who may not see all accounts gets other users' figures only for whole settled days, since finer ones reveal trades.
"""

from __future__ import annotations

from decimal import Decimal
from typing import Annotated, Any, Final, Literal

from msgspec import Meta

from api.access.identity.permissions import P, any_of
from api.access.limits.chunking import chunks
from api.base.ports import SettledScope
from api.base.schemas.trading import Day, day_number
from api.context.parts import ApiContext
from api.operations.queries import flow_values, settled_returns
from api.operations.queries.all_accounts import BATCH_SIZE
from api.operations.queries.busts import without_busts
from api.operations.queries.history_pages import Row, by_account, gaps, select
from api.operations.queries.settled_returns import CORRECTED
from api.operations.responses import objects as render
from api.rest.route import Call, Result, Route, read
from api.rest.trading.statistics import TimesQuery, within
from node.exchange.funds.ledger import Account
from node.exchange.funds.returns import ONE, Revaluations, of_open_day

VIEW: Final = any_of(P.VIEW_STATISTICS, P.VIEW_MARKET_DATA)


class RankingQuery(TimesQuery, frozen=True, kw_only=True):
    # Rank by profit, return, lots traded or the number of trades.
    rank_by: Literal["pnl", "pnl_ratio", "volume", "trade_count"] = "pnl"
    limit: Annotated[int, Meta(ge=1, le=200)] = 10  # The most accounts to return.
    first_day: Day | None = None  # The first trading day to count, with its night session.
    last_day: Day | None = None  # The last trading day to count.


async def rankings(call: Call) -> Result:
    """Rank accounts by profit, return, volume or number of trades in a range of trading days or times.

    Profits are net of fees. Accounts with no trade and no profit or loss in the range come last.

    `pnl_ratio` is the time-weighted return, so deposits and withdrawals do not affect it. `commission` includes the
    order fees of settled days. Lots that expired count in the profit, but not in `volume` or `trade_count`.

    Unless you may see all accounts, other users' figures cover the whole trading days that were settled in the range.
    """
    query: RankingQuery = call.query
    context = call.context
    machine = context.machine
    first_day = day_number(query.first_day or 0)
    last_day = day_number(query.last_day or 9999_12_31)
    days = f"trading_day BETWEEN {first_day} AND {last_day}"
    inside = f"{within(query)} AND {days}"
    last_settled = next(reversed(machine.settlements.results), 0)
    own = call.principal.user.accounts
    sees_all = call.principal.may(P.VIEW_ALL_ACCOUNTS)
    if sees_all:
        statements = None
        traded = await _traded(context, inside, None)
    else:
        statements = SettledScope(last_settled, list(own))
        whole_days = await _settled_days(context, query, last_settled)
        traded = await _traded(context, f"{whole_days} AND {days}", None)
        for account_id in statements.own:
            traded.pop(account_id, None)
        traded |= await _traded(context, inside, statements.own)
    settled = await by_account(
        context,
        f"WITH {CORRECTED} SELECT account_id, SUM(profit) AS profit FROM corrected WHERE {inside} GROUP BY account_id",
        {"statements": statements, "corrections": None},
    )
    order_fees = await by_account(
        context,
        f"SELECT account_id, SUM(fee) AS fee FROM order_fees WHERE {inside} GROUP BY account_id",
        {"order_fees": statements},
    )
    revalued = await flow_values.by_day(context)
    grown = await settled_returns.growths(context, inside, revalued, statements)
    revalued_today = revalued.get(machine.trading_day)
    now = query.end_ns >= machine.time_ns and first_day <= machine.trading_day <= last_day
    holders: dict[str, Row] = {}  # their positions gain or lose today, even if the range has no row of theirs
    if now and (query.start_ns or first_day):
        sql = f"SELECT account_id FROM positions WHERE trading_day = {last_settled} GROUP BY account_id"
        holders = await by_account(context, sql, {"positions": None if sees_all else list(own)})
    sees_names = call.principal.may(P.VIEW_USERS)
    total = 0
    ranked: list[dict[str, Any]] = []  # the best so far

    def rank(account_ids: list[str]) -> None:
        nonlocal total
        for account_id in account_ids:
            account, row = machine.accounts.get(account_id), traded.get(account_id, {})
            if account is None:  # closed and evicted from memory
                continue
            total += 1
            profit = settled.get(account_id, {}).get("profit", 0)
            is_live = sees_all or account_id in own
            if now and is_live:
                profit += render.money(account.close_profit + account.position_profit() - account.commission)
            ranked.append(
                {
                    "account_id": account_id,
                    "balance": render.money(account.balance() if is_live else account.pre_balance),
                    "pnl": profit,
                    "pnl_ratio": _return(grown.get(account_id), account if now and is_live else None, revalued_today),
                    "trade_count": row.get("trades", 0),
                    "volume": row.get("volume", 0),
                    "commission": row.get("fee", 0) + order_fees.get(account_id, {}).get("fee", 0),
                    "username": account.user.username if sees_names else None,
                    "real_name": (account.user.real_name or None) if sees_names else None,
                }
            )
        ranked.sort(key=lambda row: _place(row, query.rank_by))
        del ranked[query.limit :]

    await call.services.scanner.scan(chunks(traded | settled | holders, BATCH_SIZE), rank)
    best = [{"rank": place, **one} for place, one in enumerate(ranked, 1)]
    if not call.principal.may(P.VIEW_STATISTICS):
        for one in best:
            if one["account_id"] not in own:
                one |= {"account_id": None, "balance": None}
    data = {"rank_by": query.rank_by, "total": total, "rankings": best}
    return Result(data, headers=gaps(context))


def _place(row: dict[str, Any], rank_by: str) -> tuple[Any, ...]:
    """Return the sort key of an account's row, the best first."""
    is_idle = not row["trade_count"] and not row["pnl"]
    return is_idle, row[rank_by] is None, -(row[rank_by] or 0), row["account_id"]


async def _traded(context: ApiContext, condition: str, account_ids: list[str] | None) -> dict[str, Row]:
    """Sum the trades that meet an SQL condition, for the given accounts or for all."""
    return await by_account(
        context,
        "SELECT account_id, COUNT(*) AS trades, SUM(volume) AS volume, SUM(fee) AS fee "
        f"FROM {without_busts('fills')} AS kept WHERE {condition} AND source <> 'EXPIRY' GROUP BY account_id",
        {"fills": account_ids, "market_corrections": None},
    )


async def _settled_days(context: ApiContext, query: TimesQuery, last_settled: int) -> str:
    """Return an SQL condition for the rows of the trading days that were settled in the query's range."""
    (days,) = await select(
        context,
        f"SELECT COALESCE(MAX(CASE WHEN timestamp < {query.start_ns} THEN trading_day END), -1) AS day_before, "
        f"COALESCE(MAX(CASE WHEN timestamp <= {query.end_ns} THEN trading_day END), -1) AS last_day "
        f"FROM statements WHERE trading_day <= {last_settled}",
        {"statements": None},
    )
    return f"trading_day > {days['day_before']} AND trading_day <= {days['last_day']}"


def _return(settled: float | None, account: Account | None, revalued: Revaluations | None) -> Any:
    """Return an account's compound return over the settled days, including the current day if `account` is given.

    Return None if the account had no capital.
    """
    today = of_open_day(account, revalued) if account is not None else None
    if settled is None:
        return None if today is None else render.earned(today - ONE)
    return render.earned(round(Decimal(settled) * (ONE if today is None else today)) - ONE)


ROUTES: Final[tuple[Route, ...]] = (read("/api/data/statistics/rankings", VIEW, rankings, query=RankingQuery),)
