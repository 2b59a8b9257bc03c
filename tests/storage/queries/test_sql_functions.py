"""SQL functions give the same result as DuckDB, which uses the same PostgreSQL names."""

from __future__ import annotations

import math
from decimal import Decimal
from typing import Any

import duckdb
import pytest

from tests.storage.queries.test_query import ask, trade, view

NOW = 1_800_000_000 * 10**9
PRICES = (50_000, 60_000, 80_000, 130_000, 130_000, 20_000, 70_000)
HISTORY = view(*(trade(NOW + n, "ab"[n % 2], price, n + 1, (-1) ** n) for n, price in enumerate(PRICES)))
OVER = "OVER (ORDER BY timestamp)"
ROLLING = "OVER (ORDER BY timestamp ROWS BETWEEN 2 PRECEDING AND CURRENT ROW)"

EXPRESSIONS = [
    "COUNT(*)", "COUNT(DISTINCT price)", "SUM(volume)", "SUM(turnover)", "SUM(timestamp)", "SUM(timestamp - 1)",
    "AVG(price)", "MIN(price)", "MAX(price)", "FIRST(price)", "LAST(price)", "MEDIAN(price)", "STDDEV(price)",
    "STDDEV_SAMP(price)", "STDDEV_POP(price)", "STDDEV_POP(price) FILTER (WHERE volume > 2)", "VARIANCE(price)",
    "VAR_SAMP(price)", "VAR_POP(price)", "VAR_POP(volume)", "QUANTILE(price, 0.3)", "QUANTILE_CONT(price, 0.3)",
    "QUANTILE_DISC(price, 0.8)", "MAX(ABS(price - 7))", "MAX(ROUND(price / 3, 2))", "MIN(FLOOR(price / 3))",
    "MAX(CEIL(price / 3))", "MAX(SQRT(price))", "MAX(LN(price))", "LOG10(1000)", "LOG(100)", "LOG(2, 8)", "LOG2(8)",
    "MAX(LOG(volume, price))", "MAX(EXP(volume))", "MAX(POW(volume, 2))", "MIN(SIGN(price - 7))",
    "COALESCE(NULL, MAX(price))", "MAX(NULLIF(price, 13))", "MAX(GREATEST(price, 7))", "MIN(LEAST(price, 7))",
    "MAX(LOWER(direction))", "MAX(UPPER(instrument_id))", "MAX(LENGTH(direction))", "MAX(SUBSTRING(direction, 2, 2))",
    "MAX(TRIM('  x '))", "MAX(CONCAT(instrument_id, direction))",
    "COUNT(*) FILTER (WHERE STARTS_WITH(direction, 'B'))", "COUNT(*) FILTER (WHERE ENDS_WITH(direction, 'LL'))",
    "TRY_CAST('x' AS INT)", "TRY_CAST('7' AS INT)", "EXTRACT(YEAR FROM CAST('2026-12-21' AS DATE))",
    "DATE_TRUNC('month', CAST('2026-12-21' AS TIMESTAMP))",
]  # fmt: skip
WINDOWS = [
    f"ROW_NUMBER() {OVER}", "RANK() OVER (ORDER BY price)", "DENSE_RANK() OVER (ORDER BY price)", f"LAG(price) {OVER}",
    f"LEAD(price) {OVER}", f"FIRST_VALUE(price) {OVER}", "VAR_POP(price) OVER (PARTITION BY instrument_id)",
    "STDDEV_POP(price) OVER (PARTITION BY instrument_id)",
    "LAST_VALUE(price) OVER (PARTITION BY instrument_id ORDER BY timestamp "
    "ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING)",
    f"SUM(turnover) {ROLLING}", f"MIN(turnover) {ROLLING}", f"MAX(turnover) {ROLLING}", f"AVG(price) {ROLLING}",
    f"STDDEV(price) {ROLLING}", f"VAR_POP(price) {ROLLING}", f"AVG(price) {OVER}", f"NTILE(3) {OVER}",
]  # fmt: skip


@pytest.fixture(scope="module")
def reference() -> duckdb.DuckDBPyConnection:
    """The same trades in DuckDB."""
    connection = duckdb.connect()
    connection.execute(
        "CREATE TABLE trades (timestamp BIGINT, instrument_id TEXT, price DOUBLE, volume BIGINT, "
        "turnover DECIMAL(38, 4), direction TEXT)"
    )
    rows = ask(HISTORY, {"query_type": {"Structured": {"from": "trades"}}, "order_by": [{"column": "timestamp"}]})
    names = ("timestamp", "instrument_id", "price", "volume", "turnover", "direction")
    connection.executemany(
        "INSERT INTO trades VALUES (?, ?, ?, ?, ?, ?)", [[row[name] for name in names] for row in rows]
    )
    return connection


def same(ours: Any, theirs: Any) -> bool:
    if isinstance(ours, int | float | Decimal) and isinstance(theirs, int | float | Decimal):
        exact = isinstance(ours, int | Decimal) and isinstance(theirs, int | Decimal)
        return ours == theirs if exact else math.isclose(ours, theirs, rel_tol=1e-9)
    return bool(ours == theirs)


@pytest.mark.parametrize("expression", [*EXPRESSIONS, *WINDOWS])
def test_function_results_match_duckdb(reference: duckdb.DuckDBPyConnection, expression: str) -> None:
    ordered = "(SELECT * FROM trades ORDER BY timestamp) AS t"
    text = f"SELECT {expression} AS x FROM {ordered}"
    if expression in WINDOWS:
        text = f"SELECT x FROM (SELECT timestamp, {expression} AS x FROM trades) AS w ORDER BY timestamp"
    ours = [row["x"] for row in ask(HISTORY, {"query_type": {"Sql": {"query": text}}})]
    theirs = [row[0] for row in reference.execute(text).fetchall()]
    assert len(ours) == len(theirs)
    assert all(map(same, ours, theirs, strict=False)), (ours, theirs)


def test_sums_of_timestamps_are_exact_in_every_query_type() -> None:
    total = sum(NOW + n for n in range(len(PRICES)))
    summed = {"agg_type": "Sum", "column": "timestamp", "alias": "x"}
    assert ask(HISTORY, {"query_type": {"Structured": {"from": "trades"}}, "aggregations": [summed]}) == [{"x": total}]
    (row,) = ask(HISTORY, {"query_type": {"TimeSeries": {"metrics": ["timestamp"]}}})
    assert row["timestamp_sum"] == total
