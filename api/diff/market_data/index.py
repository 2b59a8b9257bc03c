"""Computes a futures product's price index: the mean price of its contracts, weighted by their open interest at the
previous settlement.

The index has one value after each log entry with a trade, rounded to the tick size of the main (most active) contract.
On a day that began without open interest, it equals that contract's price. `snapshot` computes the current value and
`points` defines the past ones, which `storage.queries.index_points` computes faster. All three must agree.
`imported_bars` covers days that have only imported history, and `approximate_bars` those whose trades are pruned.
"""

# ruff: noqa: S608 (instrument ids are quoted by `text`, and all other values are integers)

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from msgspec.structs import replace

from api.diff.market_data.continuous import Continuous, main_of_day, one_of
from api.socket_backend.interface import Backend
from api.socket_backend.queries import MarketSnapshotOf
from api.socket_backend.values import MarketSnapshot
from node.exchange.types import MONEY_SCALE


def snapshot(backend: Backend, source: Continuous) -> MarketSnapshot:
    """Compute the current market data of a product's index: the prices of its contracts averaged by open interest,
    rounded to the main contract's tick size.

    The snapshot has no order book, and no open, high or low price.
    """
    main = backend.ask(MarketSnapshotOf(source.main, 0))
    main = replace(main, day_open_ticks=0, day_high_ticks=0, day_low_ticks=0, settlement_ticks=0)
    months = [backend.ask(MarketSnapshotOf(name, 0)) for name in source.product.listed]
    weight = sum(month.pre_open_interest for month in months)
    if not weight:
        return main
    step = weight * main.terms.tick_units

    def mean(ticks: Callable[[MarketSnapshot], int]) -> int:
        total = sum(ticks(month) * month.terms.tick_units * month.pre_open_interest for month in months)
        return (2 * total + step) // (2 * step)

    return replace(
        main,
        last_ticks=mean(lambda month: month.last_ticks),
        pre_close_ticks=mean(lambda month: month.pre_close_ticks),
        pre_settlement_ticks=mean(lambda month: month.pre_settlement_ticks),
        lower_limit_ticks=mean(lambda month: month.lower_limit_ticks),
        upper_limit_ticks=mean(lambda month: month.upper_limit_ticks),
        pre_open_interest=weight,
        open_interest=sum(month.open_interest for month in months),
        day_volume=sum(month.day_volume for month in months),
        day_turnover_ticks=sum(month.day_turnover_units for month in months) // main.tick_value,
    )


def definition(backend: Backend, source: Continuous) -> dict[str, Any]:
    """Return the fields of a `storage.queries.index_points.Index`."""
    product = source.product
    return {
        "contracts": product.contracts,
        "listed": product.listed,
        "today": product.trading_day,
        "rolls": product.rolls,
        "tick_units": backend.ask(MarketSnapshotOf(source.main, 0)).terms.tick_units,
    }


def trades_of(source: Continuous) -> str:
    """Return the FROM and WHERE parts of a query whose `trades` become the points of an index."""
    return f"trades WHERE {one_of(source.product.contracts)}"


def points(backend: Backend, source: Continuous) -> str:
    """Return the SQL subqueries, for a WITH clause, that compute the past values of a futures product's price index.

    The last table, `points`, has one row per Raft log entry with a trade. It has the columns of `trades` that bars are
    built from, and the running daily totals `day_volume` and `day_turnover`.
    """
    product, today = source.product, source.product.trading_day
    tick = backend.ask(MarketSnapshotOf(source.main, 0)).terms.tick_units
    settled = f"FROM settlements WHERE trading_day < {today}"
    by_month = "OVER (PARTITION BY instrument_id ORDER BY day)"
    by_month_and_day = "OVER (PARTITION BY instrument_id, day ORDER BY log_index)"
    so_far = "OVER (PARTITION BY day ORDER BY log_index)"
    doubled = f"(2 * (base + SUM(moved) {so_far}) + total * {tick})"
    tables = {
        # A contract with open interest has a row at the next settlement too, unless it has expired.
        "settled": f"SELECT instrument_id, {_whole('trading_day')} AS day, {_whole('open_interest')} AS lots, "
        f"{_units('settlement_price')} AS units {settled} AND {one_of(product.contracts)} UNION ALL "
        f"SELECT DISTINCT instrument_id, {_whole(today)} AS day, {_whole(0)} AS lots, {_whole(0)} AS units "
        f"{settled} AND {one_of(product.listed)}",
        "weights": f"SELECT instrument_id, day, COALESCE(LAG(lots) {by_month}, 0) AS held, "
        f"COALESCE(LAG(units) {by_month}, 0) AS first_units FROM settled",
        "totals": "SELECT day, SUM(held) AS all_held, SUM(held * first_units) AS all_units FROM weights GROUP BY day",
        "entries": f"SELECT instrument_id, {_whole('trading_day')} AS day, log_index, MAX(timestamp) AS timestamp, "
        f"{_units('LAST(price)')} AS units, SUM(volume) AS volume, SUM(turnover) AS turnover, "
        f"LAST(open_interest) AS lots FROM (SELECT * FROM trades WHERE {one_of(product.contracts)} "
        f"AND trading_day <= {today} AND imported IS NULL ORDER BY log_index, seq) AS ordered "
        "GROUP BY instrument_id, trading_day, log_index",
        "joined": "SELECT instrument_id, day, day AS trading_day, log_index, timestamp, units, volume, turnover, lots, "
        "COALESCE(held, 0) AS held, COALESCE(first_units, 0) AS first_units, COALESCE(all_held, 0) AS all_held, "
        "COALESCE(all_units, 0) AS base FROM entries LEFT JOIN weights USING (instrument_id, day) "
        "LEFT JOIN totals USING (day)",
        "moves": "SELECT day, log_index, timestamp, volume, turnover, all_held, base, "
        f"CASE WHEN all_held > 0 THEN held * (units - COALESCE(LAG(units) {by_month_and_day}, first_units)) "
        f"ELSE units - COALESCE(LAG(units) {by_month_and_day}, 0) END AS moved, "
        f"lots - COALESCE(LAG(lots) {by_month_and_day}, held) AS opened "
        f"FROM joined WHERE all_held > 0 OR instrument_id = {main_of_day(source)}",
        "steps": "SELECT day, log_index, MAX(timestamp) AS timestamp, SUM(volume) AS volume, "
        "SUM(turnover) AS turnover, SUM(moved) AS moved, SUM(opened) AS opened, MAX(base) AS base, "
        "MAX(all_held) AS held, GREATEST(MAX(all_held), 1) AS total FROM moves GROUP BY day, log_index",
        "sums": f"SELECT day, log_index, timestamp, volume, total, {doubled} AS doubled, "
        f"held + SUM(opened) {so_far} AS open_interest, SUM(volume) {so_far} AS day_volume, "
        f"SUM(turnover) {so_far} AS day_turnover FROM steps",
        "points": "SELECT day AS trading_day, log_index, 0 AS seq, timestamp, volume, open_interest, day_volume, "
        f"day_turnover, CAST((doubled - doubled % (2 * total * {tick})) / (2 * total) AS DECIMAL(38, 4)) "
        f"/ {MONEY_SCALE} AS price FROM sums",
    }
    return ", ".join(f"{name} AS ({select})" for name, select in tables.items())


def imported_bars(backend: Backend, source: Continuous, period: int) -> str:
    """Return an SQL SELECT that computes a product's index bars from the imported bars of its contracts, for the days
    before the product was first traded on this exchange.
    """
    return _mean_bars(backend, source, period, _is_past(source))


def approximate_bars(backend: Backend, source: Continuous, period: int) -> str:
    """Return an SQL SELECT like that of `imported_bars`, which also uses the exchange's own bars. In a chart's query,
    `storage.queries.index_bars` has already combined those.
    """
    return _mean_bars(backend, source, period, f"imported IS NULL OR ({_is_past(source)})")


def _is_past(source: Continuous) -> str:
    """Return an SQL condition for the imported bars that an index uses."""
    product = source.product
    days = f"trading_day < {product.own_history_day}"
    if product.early_months:
        days += f" OR (trading_day = {product.own_history_day} AND {one_of(product.early_months)})"
    return f"imported IS NOT NULL AND (imported = 'RECORDED' OR {one_of([source.past_month])}) AND ({days})"


def _mean_bars(backend: Backend, source: Continuous, period: int, condition: str) -> str:
    """Return an SQL SELECT of index bars from those bars of a product's contracts that meet `condition`.

    Each price is the mean over the contracts that have a bar at that time, weighted by their open interest.
    """
    tick = backend.ask(MarketSnapshotOf(source.main, 0)).terms.tick_units
    weight = "GREATEST(open_interest, 1)"
    prices = ", ".join(
        f"CAST({_whole(f'ROUND(SUM({name} * {weight}) / SUM({weight}) * {MONEY_SCALE} / {tick})')} * {tick} "
        f"AS DECIMAL(38, 4)) / {MONEY_SCALE} AS {name}"
        for name in ("open", "high", "low", "close")
    )
    return (
        f"SELECT trading_day, {_whole(0)} AS place, timestamp, {prices}, SUM(volume) AS volume, "
        f"SUM(open_interest) AS open_interest FROM klines WHERE {one_of(source.product.contracts)} "
        f"AND period = {period} AND ({condition}) GROUP BY trading_day, timestamp ORDER BY timestamp"
    )


def _whole(value: str | int) -> str:
    return f"CAST({value} AS BIGINT)"


def _units(price: str) -> str:
    return _whole(f"{price} * {MONEY_SCALE}")
