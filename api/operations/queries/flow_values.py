"""Revalues the balance at each cash flow that was made between a mistake and its correction.

A return is cut into periods at each deposit and withdrawal, by the balance recorded with it. That balance includes any
trade that was busted later, and values the positions at the last price, which a busted trade or a wrong settlement
price may have set. Returns must be those of an exchange on which the mistake never happened, so this module works out
the difference from the history. A day's result changes only with another correction, and is cached.
"""

# ruff: noqa: S608 (no user input enters these queries)

from __future__ import annotations

from bisect import bisect_left
from collections import defaultdict
from decimal import Decimal
from operator import itemgetter
from typing import Final, NamedTuple

from api.access.limits.chunking import render_in_chunks
from api.context.parts import ApiContext
from api.operations.queries.busts import without_busts
from api.operations.queries.history_pages import Row, run_select, select, select_all, text
from node.exchange.funds.cash_flows import flows
from node.exchange.funds.ledger import Account
from node.exchange.funds.returns import Revaluations, signed_amount
from node.exchange.types import MONEY_SCALE, SETTLEMENTS_KEPT

Yuan = int | Decimal
Moment = tuple[int, int]  # a log index, and an event's number in that entry
CACHED_DAYS: Final = 1_000

# The last correction and the first cash flow of each trading day.
_ACTIVITY: Final = """SELECT 'correction' AS kind, trading_day, MAX(log_index) AS log_index
    FROM market_corrections GROUP BY trading_day
    UNION ALL
    SELECT 'flow' AS kind, trading_day, MIN(log_index) AS log_index FROM funds GROUP BY trading_day"""

# One row for each cash flow and each corrected instrument that its account has used. `lots` is the net position at that
# moment without busted trades, and `settled_price` the previous settlement price as first published.
_HOLDINGS: Final = """WITH
    corrected AS (SELECT instrument_id, trade_id, kind FROM market_corrections WHERE {today}),
    every_change AS (
        SELECT account_id, instrument_id, log_index, seq, 0 AS settled_price,
            CASE WHEN kind = 'TRADE_BUST' THEN 0 WHEN direction = 'BUY' THEN volume ELSE -volume END AS lots
        FROM (SELECT account_id, instrument_id, log_index, seq, trade_id, direction, volume FROM fills WHERE {today})
            AS filled LEFT JOIN corrected USING (instrument_id, trade_id)
        UNION ALL
        SELECT account_id, instrument_id, log_index, seq, settlement_price AS settled_price,
            CASE WHEN side = 'LONG' THEN volume ELSE -volume END AS lots
        FROM positions WHERE trading_day = {eve} AND NOT expired),
    changes AS (SELECT * FROM every_change SEMI JOIN corrected USING (instrument_id)),
    merged AS (
        SELECT *, 0 AS balance, 0 AS is_flow FROM changes
        UNION ALL
        SELECT account_id, instrument_id, log_index, seq, 0 AS settled_price, 0 AS lots, balance, 1 AS is_flow
        FROM (SELECT account_id, log_index, seq, balance FROM funds WHERE {today}) AS moved
        JOIN (SELECT DISTINCT account_id, instrument_id FROM changes) AS used USING (account_id)),
    running AS (
        SELECT account_id, instrument_id, log_index, seq, balance, is_flow,
            SUM(lots) OVER (PARTITION BY account_id, instrument_id ORDER BY log_index, seq) AS lots,
            SUM(1 - is_flow) OVER (PARTITION BY account_id, instrument_id ORDER BY log_index, seq) AS earlier,
            MAX(settled_price) OVER (PARTITION BY account_id, instrument_id) AS settled_price
        FROM merged)
    SELECT * FROM running WHERE is_flow = 1 AND earlier > 0"""

# Of an instrument's trades that stand, the last one before each cash flow.
_LAST_TRADES: Final = """WITH
    merged AS (
        SELECT log_index, seq, price, 0 AS is_flow FROM {trades} AS kept WHERE {today} AND instrument_id = {name}
        UNION ALL
        SELECT log_index, seq, 0 AS price, 1 AS is_flow FROM funds WHERE {today}),
    paired AS (SELECT *, LEAD(is_flow) OVER (ORDER BY log_index, seq) AS precedes_flow FROM merged)
    SELECT log_index, seq, price FROM paired WHERE is_flow = 0 AND precedes_flow = 1 ORDER BY log_index, seq"""

_BUSTED: Final = """SELECT * FROM (
        SELECT account_id, trade_id, log_index, seq, direction, price, volume, fee FROM fills
        WHERE {today} AND instrument_id = {name}) AS filled
    JOIN (
        SELECT trade_id, log_index AS bust_index, seq AS bust_seq FROM market_corrections
        WHERE {today} AND instrument_id = {name}) AS busts USING (trade_id)"""


class CorrectedDay(NamedTuple):
    """The events that set one instrument's last price on a day with corrections."""

    trades: list[Row]  # `_LAST_TRADES`
    busted: dict[str, list[Row]]  # `_BUSTED`, by account id
    newest_wrong: list[tuple[Moment, Row | None]]  # `_newest_wrong`
    new_prices: list[Row]  # the corrections of the previous settlement price, oldest first
    multiplier: int
    knows_prices: bool  # False if a played market's trades have been pruned

    def change(self, flow: Row) -> Yuan:
        """Return what the later corrections add to the balance of a row of `_HOLDINGS`."""
        now = _moment(flow)
        right_price = seen_price = flow["settled_price"]
        for correction in self.new_prices:
            right_price = correction["price"]
            if _moment(correction) < now:
                seen_price = right_price
        _, wrong = self.newest_wrong[bisect_left(self.newest_wrong, now, key=itemgetter(0)) - 1]
        seen_trades = [wrong] if wrong else []
        if count := bisect_left(self.trades, now, key=_moment):
            right_price = self.trades[count - 1]["price"]
            seen_trades.append(self.trades[count - 1])
        if seen_trades:
            seen_price = max(seen_trades, key=_moment)["price"]

        change: Yuan = 0
        if self.knows_prices:
            change = flow["lots"] * (right_price - seen_price) * self.multiplier
        for fill in self.busted.get(flow["account_id"], ()):
            if _moment(fill) < now < _busted_at(fill):
                lots = fill["volume"] if fill["direction"] == "BUY" else -fill["volume"]
                change += fill["fee"] - lots * (seen_price - fill["price"]) * self.multiplier
        return change


def _moment(row: Row) -> Moment:
    return row["log_index"], row["seq"]


def _busted_at(fill: Row) -> Moment:
    return fill["bust_index"], fill["bust_seq"]


def _newest_wrong(busted: list[Row]) -> list[tuple[Moment, Row | None]]:
    """List each wrong fill's and each bust's moment, with the newest wrong fill that was not busted by then."""
    made = {_moment(fill): fill for fill in busted}
    timeline: list[tuple[Moment, Row | None]] = [((0, 0), None)]
    standing: list[Row] = []
    for now in sorted({*made, *map(_busted_at, busted)}):
        if now in made:
            standing.append(made[now])
        while standing and _busted_at(standing[-1]) <= now:
            standing.pop()
        timeline.append((now, standing[-1] if standing else None))
    return timeline


async def of_account(context: ApiContext, account: Account) -> Revaluations:
    """Return revaluations that include all of an account's. Raises ApiError."""
    paid_in = 0
    for flow in flows(account):
        paid_in += signed_amount(flow.moved)
        if flow.moved.balance_units != paid_in:
            return merged(await by_day(context, [account.account_id]))
    return {}  # like most accounts, it was funded before it had any fee or profit


def merged(days: dict[int, Revaluations]) -> Revaluations:
    return {key: change for changes in days.values() for key, change in changes.items()}


async def by_day(context: ApiContext, account_ids: list[str] | None = None) -> dict[int, Revaluations]:
    """Return the revaluations of each trading day on which these accounts may have any. Raises ApiError."""
    found = {}
    cache = context.history.revaluations
    for eve, day, last_index in await _days_to_check(context, account_ids):
        version = last_index, tuple(context.history.gaps())  # a gap may be filled later, or never
        cached_version, changes = cache.get(day, (None, {}))
        if cached_version != version:
            changes = await _of_day(context, eve, day, last_index)
            cache[day] = version, changes
            if len(cache) > CACHED_DAYS:
                del cache[min(cache)]
        if changes:
            found[day] = changes
    return found


async def _days_to_check(context: ApiContext, account_ids: list[str] | None) -> list[tuple[int, int, int]]:
    """Find the days with a cash flow before a correction. Return the previous settled day, the day itself, and the log
    index of its last correction. Rows of an open day that became a holiday belong to the next day.
    """
    rows = await select(context, _ACTIVITY, {"market_corrections": None, "funds": account_ids}, fixed=True)
    settled = set(context.machine.settlements.results)
    if len(settled) == SETTLEMENTS_KEPT:  # memory may lack older days
        older = await select(context, "SELECT DISTINCT trading_day FROM settlements", {"settlements": None}, fixed=True)
        settled.update(row["trading_day"] for row in older)
    days = sorted({0, *settled, context.machine.trading_day})
    indexes: dict[tuple[str, int], list[int]] = defaultdict(list)
    for row in rows:
        indexes[row["kind"], bisect_left(days, row["trading_day"])].append(row["log_index"])
    found = []
    for place in range(1, len(days)):
        last_index = max(indexes["correction", place], default=0)
        if any(index <= last_index for index in indexes["flow", place]):
            found.append((days[place - 1], days[place], last_index))
    return found


async def _of_day(context: ApiContext, eve: int, day: int, last_index: int) -> Revaluations:
    today = f"trading_day > {eve} AND trading_day <= {day} AND log_index <= {last_index}"
    scope = dict.fromkeys(("market_corrections", "fills", "positions", "funds"))
    holdings = await select_all(context, _HOLDINGS.format(today=today, eve=eve), scope)
    names = {row["instrument_id"] for row in holdings}
    instruments = {name: await _corrected_day(context, name, today) for name in names}
    changes: dict[tuple[str, int, int], int] = defaultdict(int)

    def add(flow: Row) -> None:
        if change := instruments[flow["instrument_id"]].change(flow):
            key = flow["account_id"], flow["log_index"], int(flow["balance"] * MONEY_SCALE)
            changes[key] += int(change * MONEY_SCALE)

    # Flows of one log entry that leave the same balance share their key.
    distinct = {(row["account_id"], row["instrument_id"], row["log_index"], row["balance"]): row for row in holdings}
    await render_in_chunks(distinct.values(), add)
    return dict(changes)


async def _corrected_day(context: ApiContext, instrument_id: str, today: str) -> CorrectedDay:
    instrument, name = context.machine.instruments[instrument_id], text(instrument_id)
    scope = dict.fromkeys(("market_corrections", "fills", "trades", "funds"))
    sql = _LAST_TRADES.format(trades=without_busts("trades"), today=today, name=name)
    trades = await select_all(context, sql, scope)
    is_pruned = False
    if not trades:
        is_pruned = bool((await run_select(context, f"SELECT seq FROM trades WHERE {today} LIMIT 1", scope)).pruned)
    if is_pruned:  # users' trades are also in `fills`, which is kept for longer
        sql = _LAST_TRADES.format(trades=without_busts("fills"), today=today, name=name)
        trades = await select_all(context, sql, scope)
    busted = await select_all(context, _BUSTED.format(today=today, name=name), scope)
    sql = f"SELECT * FROM market_corrections WHERE {today} AND instrument_id = {name} AND kind = 'SETTLEMENT_PRICE'"
    new_prices = sorted(await select_all(context, sql, scope), key=_moment)
    knows_prices = not is_pruned or instrument.played is None
    by_account = defaultdict(list)
    for fill in busted:
        by_account[fill["account_id"]].append(fill)
    multiplier = instrument.terms.volume_multiple
    return CorrectedDay(trades, by_account, _newest_wrong(busted), new_prices, multiplier, knows_prices)
