"""Measures queries on a six-week-old exchange, beside a four-hour-old one and beside DuckDB.

    python -m benchmarks.old_exchange [--directory DIR] [--days 42] [--json]

Building the exchanges takes a quarter of an hour and 12 GB. With `--directory`, they are kept for the next run.
"""

from __future__ import annotations

import argparse
import os
import statistics
import tempfile
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Final

import duckdb
import trio

from benchmarks.environment import process_tree, tree_cpu_seconds
from benchmarks.old_exchange.build import build
from benchmarks.old_exchange.clients import Running, chart, running
from benchmarks.report import Figure, show
from storage.archive import Archive, digest_of
from storage.schema import is_import_part

REPEATS: Final = 5
SUM: Final = "SELECT instrument_id, SUM(volume) AS lots FROM trades WHERE trading_day BETWEEN {} AND {} GROUP BY 1"
SPREAD: Final = (
    "SELECT AVG(ask_prices[1] - bid_prices[1]) FROM books WHERE trading_day = {day} AND instrument_id = '{name}'"
)


async def cpu_ms(node: Running, request: Callable[[], Awaitable[object]], repeats: int = REPEATS) -> float:
    """Return the median CPU time that the leader's helper processes take for a request."""

    def used() -> float:
        return sum(map(tree_cpu_seconds, process_tree(node.pid)[1:]))

    times = []
    for _ in range(repeats):
        await trio.sleep(0.2)  # lets the node drop the previous chart
        before = used()
        await request()
        times.append((used() - before) * 1_000)
    return statistics.median(times)


async def copper(node: Running) -> str:
    return (await node.admin.sql("SELECT instrument_id FROM klines WHERE instrument_id = 'cu' LIMIT 1")).rows[0][0]


async def charts(node: Running) -> dict[str, float]:
    name = await copper(node)
    times = {}
    for label, seconds in (("minute bars", 60), ("ticks", 0)):
        request = partial(chart, node, name, seconds)
        times[f"newest 200 {label}, first time"] = await cpu_ms(node, request, 1)
        times[f"newest 200 {label}, again"] = await cpu_ms(node, request)
    return times


def own_cpu_ms(work: Callable[[], object]) -> float:
    times = []
    for _ in range(REPEATS):
        before = time.process_time()
        work()
        times.append((time.process_time() - before) * 1_000)
    return statistics.median(times)


async def scan(node: Running, label: str, text: str, table: str, paths: list[str]) -> list[Figure]:
    database = duckdb.connect(config={"threads": 1})
    database.read_parquet(paths).create_view(table)
    ours = {tuple(row[:-1]): round(float(row[-1]), 6) for row in (await node.admin.sql(text)).rows}
    assert ours == {row[:-1]: round(float(row[-1]), 6) for row in database.sql(text).fetchall()}
    total = await cpu_ms(node, partial(node.admin.sql, text))
    checksums = own_cpu_ms(lambda: [digest_of(Path(path)) for path in paths])
    peer = own_cpu_ms(lambda: database.sql(text).fetchall())
    return [
        Figure(label, total - checksums, "ms", peer="DuckDB", peer_value=peer),
        Figure(f"{label}: checksums", checksums, "ms"),
    ]


async def measure(young: Path, old: Path) -> list[Figure]:
    async with running(young) as node:
        baselines = await charts(node)
    figures = []
    async with running(old) as node:
        for label, value in (await charts(node)).items():
            peer = baselines[label]
            figures.append(Figure(label, value, "ms", peer="four hours", peer_value=peer))
        files = Archive(old / "data/n1/archive").files()
        trades = {day: file.path for day, file in files["trades"].items() if file and not is_import_part(day)}
        day = max(trades)
        figures += await scan(node, "sum by contract", SUM.format(min(trades), day), "trades", list(trades.values()))
        text = SPREAD.format(day=day, name=await copper(node))
        figures += await scan(node, "mean spread of a day", text, "books", [files["books"][day].path])
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--directory", type=Path)
    parser.add_argument("--days", type=int, default=42)
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="qaexchange-old-") as folder:
        directory = arguments.directory or Path(folder)
        for name, hours in (("young", 4), ("old", arguments.days * 24)):
            if not (directory / name).exists():
                unfinished = directory / f"{name}.{os.getpid()}"
                build(unfinished, time.time_ns(), hours)
                unfinished.rename(directory / name)
        figures = trio.run(measure, directory / "young", directory / "old")
    show("CPU time of queries on an old exchange", figures, arguments.json)


if __name__ == "__main__":
    main()
