"""Measures history queries through the query worker, and the archiving and scanning of a day.

    python -m benchmarks.history [--rows N] [--json]

The first query includes starting the worker and decoding every row.
"""

from __future__ import annotations

import argparse
import random
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import trio

from benchmarks.report import Figure, percentile, show
from node.exchange.machine import Machine
from node.history.query_pool import QueryLimits, QueryPool
from node.history.store import History
from node.views.candles import Candles
from node.views.quotes import Quotes
from storage.archive import Day
from storage.engine.lsm import Lsm
from storage.history import BY_NAME, TRADES
from storage.keys import tail
from storage.queries.jobs import Export

DAY = 20261123
INSTRUMENTS = 10
ENTRY_ROWS = 100
TRADE_GAP_NS = 20_000_000
REPEATS = 9
ALL: dict[str, Any] = dict.fromkeys(BY_NAME)

FIRST_ROWS = "SELECT * FROM trades ORDER BY log_index, seq LIMIT 100"
AGGREGATE = (
    "SELECT instrument_id, SUM(volume) AS v, SUM(turnover) AS t, AVG(price) AS p FROM trades GROUP BY instrument_id"
)
BARS = {"TimeSeries": {"metrics": ["price", "volume"], "dimensions": ["instrument_id"], "granularity": 60}}


def sql(text: str) -> dict[str, Any]:
    return {"Sql": {"query": text}}


def fill(lsm: Lsm, rows: int) -> None:
    """Write `rows` trades in a few instruments, in log order."""
    rng = random.Random(1)
    names = [f"SHFE.cu{number}" for number in range(INSTRUMENTS)]
    prefixes = {name: TRADES.prefix(DAY, name) for name in names}
    for index in range(1, rows // ENTRY_ROWS + 1):
        made = []
        for n in range(ENTRY_ROWS):
            name, price, volume = rng.choice(names), rng.randint(60_000, 70_000) * 10_000, rng.randint(1, 9)
            time_ns = (index * ENTRY_ROWS + n) * TRADE_GAP_NS
            values = (DAY, index, n, time_ns, name, n, price, volume, price * volume * 5, 1, 0)
            made.append((prefixes[name] + tail(index, n), TRADES.encode(values)))
        lsm.apply(index, made)
        if lsm.needs_flush():
            lsm.flush(rotate=False)


async def queries_over(rows: int) -> list[Figure]:
    figures: list[Figure] = []
    for count in (100, rows):
        with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
            machine = Machine()
            history = History(Path(folder) / "history", machine, Candles(), Quotes())
            history.open()
            queries = QueryPool(machine, history, QueryLimits(seconds=300))
            try:
                fill(history.lsm, count)
                figures += await _asked(queries, count)
                if count > 100:
                    figures.append(await _with_two_threads(machine, history, count))
                    figures += await _archived(history, queries, count)
            finally:
                await queries.close()
                history.close()
    return figures


async def _timed(queries: QueryPool, query_type: dict[str, Any]) -> list[float]:
    request = msgspec.json.encode({"query_type": query_type})
    return [(await queries.ask(request, ALL)).elapsed_ms for _ in range(REPEATS)]


async def _asked(queries: QueryPool, count: int) -> list[Figure]:
    shown = f"{count:,} rows"
    first, *others = await _timed(queries, sql(FIRST_ROWS))
    figures = [
        Figure(f"{shown}: first query", first, "ms", note="starts the process, decodes"),
        Figure(f"{shown}: SQL for 100 rows p50", percentile(sorted(others), 50), "ms"),
    ]
    if count > 100:
        aggregate, bars = await _timed(queries, sql(AGGREGATE)), await _timed(queries, BARS)
        figures += [
            Figure(f"{shown}: SQL aggregate p50", percentile(sorted(aggregate[1:]), 50), "ms"),
            Figure(f"{shown}: one-minute bars p50", percentile(sorted(bars[1:]), 50), "ms"),
        ]
    return figures


async def _with_two_threads(machine: Machine, history: History, count: int) -> Figure:
    queries = QueryPool(machine, history, QueryLimits(seconds=300, threads=2))
    try:
        _, *warm = await _timed(queries, sql(AGGREGATE))
    finally:
        await queries.close()
    name = f"{count:,} rows: SQL aggregate with two threads p50"
    return Figure(name, percentile(sorted(warm), 50), "ms")


async def archive(history: History, queries: QueryPool) -> float:
    """Export the day's trades to Parquet, where queries then read them. Return the seconds that the export took."""
    path = history.archive.path("trades", DAY)
    history.lsm.flush()
    began = time.perf_counter()
    async with queries.exporter() as export:
        header = await export(Export(table="trades", trading_day=DAY, path=str(path)))
    took = time.perf_counter() - began
    day = Day(header.row_count, header.file_bytes, header.file_digest, header.first_index, header.last_index)
    history.archive.add("trades", DAY, day)
    return took


async def _archived(history: History, queries: QueryPool, count: int) -> list[Figure]:
    """Measure exporting the rows to Parquet and scanning the file."""
    import polars as pl
    import pyarrow.parquet as pq

    path = history.archive.path("trades", DAY)
    took = await archive(history, queries)
    columns = ["price", "volume", "turnover"]
    with pq.ParquetFile(path) as file:
        groups = [file.metadata.row_group(n) for n in range(file.metadata.num_row_groups)]
        places = [file.schema_arrow.get_field_index(name) for name in columns]
        size = sum(group.column(place).total_uncompressed_size for group in groups for place in places)
        stored = sum(group.column(place).total_compressed_size for group in groups for place in places)
    scan = pl.scan_parquet(path).select(pl.col(columns).sum())

    def seconds(run: Callable[[], object]) -> float:
        began = time.perf_counter()
        run()
        return time.perf_counter() - began

    best = sorted(seconds(scan.collect) for _ in range(REPEATS))[0]
    memory = count * (16 + 8 + 16)
    return [
        *await _on_an_archived_day(queries, count),
        _in_duckdb(path, count),
        Figure("export of a day", count / took, "rows/s", note=f"{path.stat().st_size / count:.1f} bytes per row"),
        Figure(
            "Parquet scan of three columns",
            memory / best / 1e9,
            "GB/s",
            note=f"as decoded; {size / 1e6:.1f} MB encoded, {stored / 1e6:.1f} MB stored",
        ),
    ]


async def _on_an_archived_day(queries: QueryPool, count: int) -> list[Figure]:
    figures = []
    for name, text in (("SQL for 100 rows", FIRST_ROWS), ("SQL aggregate", AGGREGATE)):
        _, *warm = await _timed(queries, sql(text))
        figures.append(Figure(f"an archived day of {count:,} rows: {name} p50", percentile(sorted(warm), 50), "ms"))
    return figures


def _in_duckdb(path: Path, count: int) -> Figure:
    """Time the aggregate on the same rows, after loading them into DuckDB's memory. It also gets one thread."""
    import duckdb

    times = []
    with duckdb.connect(config={"threads": 1}) as database:
        database.execute("CREATE TABLE trades AS SELECT * FROM read_parquet(?)", [str(path)])
        for _ in range(REPEATS):
            began = time.perf_counter()
            database.execute(AGGREGATE).fetchall()
            times.append((time.perf_counter() - began) * 1000)
    return Figure(f"{count:,} rows in DuckDB: its aggregate p50", percentile(sorted(times[1:]), 50), "ms")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rows", type=int, default=1_000_000)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    show("Queries over the history", trio.run(queries_over, options.rows), options.json, compiled=False)


if __name__ == "__main__":
    main()
