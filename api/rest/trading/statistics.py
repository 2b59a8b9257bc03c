"""Routes for trade, profit, risk and position statistics. Past days come from the history, the current day from memory.

Trade statistics (wins, losses and their sums) compare the closing price with the opening price, regardless of
settlements in between. Daily and account profit is marked to market: closing profit against the previous settlement
price, plus what each settlement credited to positions. Its sums are therefore money that actually moved.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping
from datetime import date
from decimal import ROUND_HALF_EVEN, Decimal
from functools import partial
from typing import Any, Final, Literal

from api.access.identity import actions
from api.access.identity.permissions import P, any_of
from api.access.limits import request_cost
from api.access.limits.chunking import render_in_chunks
from api.base.ports import Scope
from api.base.schemas import trading as trading_schemas
from api.base.schemas.trading import INT64_MAX, Nanoseconds, ReadQuery
from api.operations.queries import order_fees
from api.operations.queries import state as queries_state
from api.operations.queries.busts import without_busts
from api.operations.queries.history_pages import Row, gaps, omission_notes, plain, select, text
from api.operations.responses import admin as admin_views
from api.operations.responses import objects as render
from api.rest.data import scope_of
from api.rest.route import Call, Result, Route, read
from node.exchange import queries
from node.exchange.funds.positions import Position

OWN: Final = any_of(P.VIEW_OWN_TRADES, P.VIEW_STATISTICS)
ALL: Final = any_of(P.VIEW_STATISTICS)
_FOUR_DECIMALS: Final = Decimal("0.0001")
_HOUR: Final = 3_600 * 10**9
# Every fill, and every position that expired with its instrument, with its profit since opening. Rows written before
# rules level 3 have only the profit since the last settlement. `opened` is negative for lots that were closed. It
# counts expired lots by their position, because older rules wrote no fill for them.
_CLOSINGS: Final = f"""(
    SELECT trading_day, timestamp, instrument_id, 1 AS trades, volume, turnover, fee,
        COALESCE(close_profit_by_trade, close_profit) AS earned,
        CASE WHEN "offset" = 'OPEN' THEN volume WHEN source = 'EXPIRY' THEN 0 ELSE -volume END AS opened,
        ("offset" = 'OPEN') = (direction = 'BUY') AS is_long FROM {without_busts("fills")} AS kept
    UNION ALL
    SELECT trading_day, timestamp, instrument_id, 0 AS trades, 0 AS volume, 0 AS turnover, 0 AS fee,
        COALESCE(position_profit_by_trade, position_profit) AS earned,
        -volume AS opened, side = 'LONG' AS is_long FROM positions WHERE expired)"""
_SUMS: Final = """SUM(trades) AS trades, SUM(volume) AS volume, SUM(turnover) AS turnover, SUM(fee) AS fee,
    SUM(earned) AS profit,
    SUM(CASE WHEN earned > 0 THEN 1 ELSE 0 END) AS wins,
    SUM(CASE WHEN earned < 0 THEN 1 ELSE 0 END) AS losses,
    SUM(CASE WHEN earned > 0 THEN earned ELSE 0 END) AS won,
    SUM(CASE WHEN earned < 0 THEN earned ELSE 0 END) AS lost,
    SUM(CASE WHEN is_long THEN opened ELSE 0 END) AS long_change,
    SUM(CASE WHEN is_long THEN 0 ELSE opened END) AS short_change,
    MAX(earned) AS best, MIN(earned) AS worst"""
# If a busted trade's lots had been closed, those closes take the next lots instead, which changes their profit.
_RECOSTED: Final = """(
    SELECT * FROM (SELECT * FROM corrections WHERE kind = 'TRADE_BUST' AND profit_change <> 0) AS busts
    SEMI JOIN (SELECT account_id, instrument_id, trade_id FROM fills WHERE "offset" = 'OPEN') AS opened
    USING (account_id, instrument_id, trade_id))"""
_RECOSTED_NOTE: Final = (
    "busted trades changed the cost of lots that were already closed; the profit totals include this, "
    "but wins and losses count each close as first booked"
)


class TimesQuery(ReadQuery, frozen=True, kw_only=True):
    start_ns: Nanoseconds = 0
    end_ns: Nanoseconds = INT64_MAX


class TradeStatisticsQuery(TimesQuery, frozen=True, kw_only=True):
    account_id: trading_schemas.Text = ""  # Only this account's trades; by default all that the caller may see.
    instrument_id: trading_schemas.Text = ""  # Only the trades in this contract.
    group_by: Literal["hour", "day", "week", "month"] = "day"  # The length of the periods in `by_period`.


class PnlQuery(ReadQuery, frozen=True, kw_only=True):
    account_id: trading_schemas.Id


def _scope(call: Call, account_id: str) -> Scope:
    """Return the accounts and days of history that the caller's statistics may cover.

    Raises Refused (404) if the caller asks for an account that they may not see.
    """
    if not account_id:
        return scope_of(call.context.machine, call.principal)
    found = call.principal.account_of(call.context.machine, account_id, P.VIEW_STATISTICS)
    return scope_of(call.context.machine, call.principal, found.account_id)


def within(query: TimesQuery) -> str:
    return f"timestamp BETWEEN {query.start_ns} AND {query.end_ns}"


async def trades(call: Call) -> Result:
    """Get trade statistics for one account, or for all accounts that you may see.

    A trade counts twice if you may see both its buyer and its seller. Wins and losses compare the closing price with
    the opening price. Positions that expired with their instrument count too.

    An analyst gets other users' trades only for settled days. `notes` then says what is left out.
    """
    query: TradeStatisticsQuery = call.query
    accounts = _scope(call, query.account_id)["fills"]
    scope = {"fills": accounts, "positions": accounts, "corrections": accounts, "market_corrections": None}
    where = [within(query)]
    instrument_id = ""
    if query.instrument_id:
        instrument_id = queries_state.instrument(call.context.machine, query.instrument_id).instrument_id
        where.append(f"instrument_id = {text(instrument_id)}")
    hour = f"timestamp - timestamp % {_HOUR}" if query.group_by == "hour" else "0"
    rows = await select(
        call.context,
        f"SELECT trading_day, {hour} AS hour, instrument_id, {_SUMS} FROM {_CLOSINGS} AS closings "
        f"WHERE {' AND '.join(where)} "
        "GROUP BY trading_day, hour, instrument_id ORDER BY trading_day, hour, instrument_id",
        scope,
    )
    recosted = []
    if call.context.machine.busted_day:  # 0: no trade was ever busted
        recosted = await select(
            call.context,
            f"SELECT trading_day, {hour} AS hour, instrument_id, SUM(profit_change) AS profit, 0 AS best, 0 AS worst "
            f"FROM {_RECOSTED} AS recosted WHERE {' AND '.join(where)} GROUP BY trading_day, hour, instrument_id",
            scope,
        )
    rows += [_nothing() | row for row in recosted]
    notes = [_RECOSTED_NOTE] if recosted else []
    total = _nothing()
    await render_in_chunks(rows, partial(_add, total))
    wins, losses = total["wins"], total["losses"]
    return Result(
        {
            "total_trades": total["trades"],
            "total_volume": total["volume"],
            "total_turnover": total["turnover"],
            "total_commission": total["fee"],
            "total_profit": total["profit"],
            "win_count": wins,
            "loss_count": losses,
            "win_rate": _ratio(wins, wins + losses),
            "avg_profit": _ratio(total["won"], wins),
            "avg_loss": _ratio(total["lost"], losses),
            "profit_factor": _ratio(total["won"], -total["lost"]),
            "max_profit": max((row["best"] for row in rows if row["best"] > 0), default=None),
            "max_loss": min((row["worst"] for row in rows if row["worst"] < 0), default=None),
            "by_period": await _grouped(rows, "period", lambda row: _period(row, query.group_by)),
            "by_instrument": await _grouped(rows, "instrument_id", lambda row: row["instrument_id"]),
            "order_fees": await _order_fees(call, instrument_id),
            "notes": omission_notes() + notes,
        },
        headers=gaps(call.context),
    )


async def _order_fees(call: Call, instrument_id: str) -> int | Decimal | None:
    """Return the order fees of the account in the query, or None if it names none whose funds the caller may see."""
    query: TradeStatisticsQuery = call.query
    if not query.account_id:
        return None
    principal = call.principal
    account = principal.account_of(call.context.machine, query.account_id, P.VIEW_STATISTICS)
    is_own = account.user is principal.user and principal.may(P.VIEW_OWN_ACCOUNT)
    if not is_own and not principal.may(P.VIEW_ALL_ACCOUNTS):
        return None
    return await order_fees.total(
        call.context, account, start_ns=query.start_ns, end_ns=query.end_ns, instrument_id=instrument_id
    )


def _nothing() -> Row:
    sums = ("trades", "volume", "turnover", "fee", "profit", "wins", "losses", "won", "lost")
    return dict.fromkeys((*sums, "long_change", "short_change"), 0)


def _add(total: Row, row: Row) -> None:
    for name in total:
        total[name] += row[name] or 0


async def _grouped(rows: list[Row], name: str, key: Callable[[Row], Any]) -> list[Row]:
    totals: defaultdict[Any, Row] = defaultdict(_nothing)
    await render_in_chunks(rows, lambda row: _add(totals[key(row)], row))

    def body(group: Any) -> Row:
        total = totals[group]
        return {
            name: group,
            "trade_count": total["trades"],
            "volume": total["volume"],
            "turnover": total["turnover"],
            "commission": total["fee"],
            "profit": total["profit"],
            "long_change": total["long_change"],
            "short_change": total["short_change"],
        }

    return await render_in_chunks(sorted(totals, key=str), body)


def _period(row: Row, group_by: str) -> Any:
    """Return the time period under which a trade is counted in the statistics.

    That is the start of its hour in nanoseconds, or the ISO 8601 day, week or month of its trading day.
    """
    if group_by == "hour":
        return row["hour"]
    number = row["trading_day"]
    if not number:
        return None  # an exchange without a calendar, before its first settlement
    day = date(number // 10_000, number // 100 % 100, number % 100)
    if group_by == "week":
        year, week, _ = day.isocalendar()
        return f"{year}-W{week:02d}"
    return day.isoformat()[: 7 if group_by == "month" else 10]


def _ratio(part: Any, whole: Any) -> int | Decimal | None:
    """Return part / whole, rounded half to even to four decimals; None unless `whole` is positive."""
    return plain((Decimal(part) / Decimal(whole)).quantize(_FOUR_DECIMALS, ROUND_HALF_EVEN)) if whole > 0 else None


async def pnl(call: Call) -> Result:
    """Get an account's profit and loss for its settled days, and for the current day at the last prices.

    A caller who may view other users' statistics but not their positions gets only the settled days.
    """
    query: PnlQuery = call.query
    found = call.principal.account_of(call.context.machine, query.account_id, P.VIEW_STATISTICS)
    scope = _scope(call, found.account_id)
    days = await select(
        call.context,
        "SELECT trading_day, SUM(profit) AS profit, SUM(fee) AS fee FROM ("
        "SELECT trading_day, close_profit + position_profit AS profit, fee FROM statements UNION ALL "
        "SELECT corrected_day AS trading_day, profit_change AS profit, "
        "fee_change AS fee FROM corrections WHERE kind = 'SETTLEMENT_PRICE') AS days "
        "GROUP BY trading_day ORDER BY trading_day",
        scope,
        fixed=True,
    )
    closed = await select(
        call.context,
        "SELECT instrument_id, SUM(profit) AS profit, SUM(fee) AS fee FROM ("
        "SELECT instrument_id, close_profit AS profit, fee FROM fills UNION ALL "
        "SELECT instrument_id, 0 AS profit, fee FROM order_fees UNION ALL "
        "SELECT instrument_id, profit_change AS profit, fee_change AS fee FROM corrections WHERE kind = 'TRADE_BUST'"
        ") AS booked GROUP BY instrument_id",
        scope,
        fixed=True,
    )
    marked = await select(
        call.context,
        "SELECT instrument_id, SUM(profit) AS profit FROM ("
        "SELECT instrument_id, position_profit AS profit FROM positions UNION ALL "
        "SELECT instrument_id, profit_change AS profit FROM corrections WHERE kind = 'SETTLEMENT_PRICE'"
        ") AS marked GROUP BY instrument_id",
        scope,
        fixed=True,
    )
    daily = [_day(render.day(row["trading_day"]), row["profit"], row["fee"]) for row in days]
    principal = call.principal
    live = found.user is principal.user or principal.may(P.VIEW_ALL_POSITIONS)
    today = render.money(found.close_profit)
    commission = render.money(found.commission)
    if live and not found.idle:
        daily.append(_day(render.day(call.context.machine.trading_day), today, commission))
    realized, fees = sum(day["pnl"] for day in daily), sum(day["commission"] for day in daily)
    unrealized = render.money(found.position_profit()) if live else 0
    return Result(
        {
            "account_id": found.account_id,
            "realized_pnl": realized,
            "unrealized_pnl": unrealized,
            "total_pnl": realized + unrealized,
            "commission": fees,
            "net_pnl": realized + unrealized - fees,
            "daily_pnl": daily,
            "instrument_pnl": _by_instrument(found.positions if live else {}, closed, marked),
            "notes": omission_notes(),
        },
        headers=gaps(call.context),
    )


def _day(day: str | None, profit: Any, fee: Any) -> dict[str, Any]:
    return {"date": day, "pnl": profit, "commission": fee, "net_pnl": profit - fee}


def _by_instrument(positions: Mapping[str, Position], closed: list[Row], marked: list[Row]) -> list[dict[str, Any]]:
    profits: dict[str, Any] = {row["instrument_id"]: row["profit"] for row in closed}
    fees = {row["instrument_id"]: row["fee"] for row in closed}
    for row in marked:
        profits[row["instrument_id"]] = profits.get(row["instrument_id"], 0) + row["profit"]
    unrealized: dict[str, Any] = {}
    for instrument_id, position in positions.items():
        figures = queries.position_figures(position)
        unrealized[instrument_id] = render.money(figures.long.position_profit + figures.short.position_profit)
    return [
        {
            "instrument_id": instrument_id,
            "realized_pnl": profits.get(instrument_id, 0),
            "unrealized_pnl": unrealized.get(instrument_id, 0),
            "commission": fees.get(instrument_id, 0),
        }
        for instrument_id in sorted({*profits, *unrealized})
    ]


async def risk(call: Call) -> Result:
    """Summarize the risk of all open accounts at the last prices. With the ViewRisk permission, also list the
    riskiest.
    """
    machine = call.context.machine
    census = await call.services.scanner.census()
    summary = admin_views.margin_summary(machine, census.levels)
    levels = summary["by_level"]
    # traders must not learn who is about to be liquidated
    near = census.near if call.principal.may(P.VIEW_RISK) else ()
    return Result(
        {
            "total_accounts": summary["total_accounts"],
            "high_risk_count": levels["high"] + levels["critical"] + levels["liquidation"],
            "medium_risk_count": levels["elevated"],
            "low_risk_count": levels["normal"],
            "total_margin": summary["total_margin_used"],
            "total_balance": summary["total_balance"],
            "avg_risk_ratio": summary["risk_ratio"],
            "high_risk_accounts": [
                admin_views.risk_row(machine.risk, account)
                | {"payment_needed": admin_views.payment_needed(machine, account)}
                for *_, account in near
            ],
        }
    )


async def position_analysis(call: Call) -> Result:
    """Analyze an account's positions: each one's share of the margin, and the concentration by exchange.

    The total and the concentration have the margin that is charged. Each position has its own, before any offsetting.
    """
    machine = call.context.machine
    found = call.principal.account_of(machine, call.path["account_id"], P.VIEW_ALL_POSITIONS)
    request_cost.count(request_cost.POSITION * len(found.positions))
    sides = [
        (position.instrument, direction, side)
        for position in found.positions.values()
        for figures in [queries.position_figures(position)]
        for direction, side in (("LONG", figures.long), ("SHORT", figures.short))
        if side.volume
    ]
    margin = sum(side.margin for _, _, side in sides)
    rows, exchanges = [], dict[str, int]()
    value = profit = 0
    for instrument, direction, side in sides:
        worth = instrument.last_ticks * side.volume * instrument.tick_value
        paid = side.open_cost_ticks * instrument.tick_value
        value += worth
        profit += side.float_profit
        exchanges[instrument.exchange] = 0
        rows.append(
            {
                "instrument_id": instrument.instrument_id,
                "exchange_id": instrument.exchange,
                "direction": direction,
                "volume": side.volume,
                "avg_price": render.average(instrument, side.open_cost_ticks, side.volume),
                "current_price": render.price(instrument, instrument.last_ticks),
                "margin": render.money(side.margin),
                "pnl": render.money(side.float_profit),
                "pnl_ratio": render.ratio(side.float_profit, paid),
                "weight": render.ratio(side.margin, margin),
            }
        )
    charged = {one.product: one.product_units for one in queries.margin_figures(found) if one.product_units}
    for product, units in charged.items():
        exchanges[product.partition(".")[0]] += units
    return Result(
        {
            "account_id": found.account_id,
            "total_margin": render.money(found.margin),
            "total_value": render.money(value),
            "total_pnl": render.money(profit),
            "risk_ratio": render.risk_ratio(found.margin, found.balance()),
            "positions": rows,
            "concentration": [
                {
                    "category": "exchange",
                    "name": name,
                    "margin": render.money(used),
                    "weight": render.ratio(used, found.margin),
                }
                for name, used in exchanges.items()
            ],
        }
    )


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/data/statistics/trades", OWN, trades, query=TradeStatisticsQuery),
    read("/api/data/statistics/pnl", OWN, pnl, query=PnlQuery),
    read("/api/data/statistics/risk", ALL, risk),
    read(
        "/api/data/analysis/position/<account_id>",
        actions.VIEW_POSITIONS,
        position_analysis,
    ),
)
