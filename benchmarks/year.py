"""What a year of operation costs, compared with its first weeks. All times are CPU time.

    python -m benchmarks.year [--days N] [--orders N] [--accounts N] [--only pages|duckdb|restart ...] [--json]

* pages: requests to the query worker on a history of `--days` days and `--orders` orders, compared with a tenth of the
  days and a hundredth of the orders. The time is that of the node and the worker together, without HTTP. The note gives
  the first request, which fills the worker's caches. Each request for one account names another account.
* duckdb: SQL on the larger history, compared with DuckDB on the same Parquet files. Both use one thread.
* restart: a new process imports the node and restores the snapshot of an exchange that has run for `--days` days,
  compared with the same exchange after a tenth of them. Log replay, which does not depend on age, is left out.

The history is one simulated day, repeated with shifted days, times and ids (`year_history.py`).
"""

from __future__ import annotations

import argparse
import gc
import resource
import subprocess
import sys
import tempfile
import time
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
import trio

from benchmarks.report import Figure, percentile, show
from benchmarks.year_history import INSTRUMENT, KEEP_DAYS, Exchange, write_history
from node.exchange.machine import Machine
from node.exchange.snapshots import snapshot
from node.history.query_pool import QueryLimits, QueryPool
from node.history.store import History
from node.views.candles import Candles
from node.views.quotes import Quotes
from storage.history import BY_NAME

PARTS = ("pages", "duckdb", "restart")
PAGE = 51  # a default page, and one row to tell whether more follow
REPEATS = 15
RESTARTS = 3
ALL: dict[str, Any] = dict.fromkeys(BY_NAME)
RESTORE = """
import gc, sys
import node.server.app
from node.exchange.machine import Machine
gc.disable()
with open(sys.argv[1], "rb") as file:
    Machine.restore(iter(lambda: file.read(1 << 20), b""))
"""


class Cost(NamedTuple):
    first_ms: float
    median_ms: float


def _cpu_ms() -> float:
    """Return the CPU time of this process and of its running children, the query workers."""
    children = [pid for task in Path("/proc/self/task").iterdir() for pid in _children(task)]
    clocks = [(~int(pid) << 3) | 2 for pid in children]  # what clock_getcpuclockid returns on Linux
    return (time.process_time() + sum(map(time.clock_gettime, clocks))) * 1e3


def _children(task: Path) -> list[str]:
    try:
        return (task / "children").read_text().split()
    except FileNotFoundError, ProcessLookupError:  # the thread has ended
        return []


async def _cost(ask: Callable[[int], Awaitable[int]]) -> Cost:
    """Measure a request, which gets the number of the attempt and returns how many rows it found."""
    times = []
    for attempt in range(REPEATS + 1):
        began = _cpu_ms()
        if not await ask(attempt):
            raise RuntimeError("a request found no rows; give more --orders or fewer --accounts")
        times.append(_cpu_ms() - began)
    return Cost(times[0], percentile(sorted(times[1:]), 50))


async def _pages(queries: QueryPool, accounts: list[str]) -> dict[str, Cost]:
    async def page(attempt: int, *, own: bool = False, **request: Any) -> int:
        scope = {table: [accounts[attempt % len(accounts)]] for table in ALL} if own else ALL
        return (await queries.ask(msgspec.json.encode({"limit": PAGE} | request), scope, "page")).row_count

    async def klines(_: int) -> int:
        filters = [
            {"column": "instrument_id", "op": "Eq", "value": {"String": INSTRUMENT}},
            {"column": "period", "op": "Eq", "value": {"Int": 60}},
        ]
        request = {
            "query_type": {"Structured": {"from": "klines"}}, "filters": filters, "limit": 100, "keep": "Last",
            "order_by": [{"column": "log_index"}, {"column": "seq"}],
        }  # fmt: skip
        return (await queries.ask(msgspec.json.encode(request), ALL)).row_count

    orders = partial(page, table="order_states", view="orders")
    requests = {
        "all orders": orders,
        "filled orders": partial(orders, states=["FILLED"]),
        "one account's orders": partial(orders, own=True),
        "all trades": partial(page, table="fills", view="trades"),
        "K-lines": klines,
        "audit rows": partial(page, table="audit"),
    }
    return {name: await _cost(request) for name, request in requests.items()}


async def _beside_duckdb(queries: QueryPool, history: History) -> list[Figure]:
    import duckdb

    days = sorted(history.archive.days("trades"))
    statements = {
        "one-day aggregate": "SELECT instrument_id, SUM(volume) AS lots, SUM(turnover) AS turnover FROM trades "
        f"WHERE trading_day = {days[len(days) // 2]} GROUP BY instrument_id",
        "100 rows": "SELECT * FROM trades LIMIT 100",
    }
    figures = []
    with duckdb.connect(config={"threads": 1}) as peer:
        peer.read_parquet(str(history.archive.directory / "trades" / "*.parquet")).create_view("trades")

        async def ours(sql: str, _: int) -> int:
            return (await queries.ask(msgspec.json.encode({"query_type": {"Sql": {"query": sql}}}), ALL)).row_count

        async def theirs(sql: str, _: int) -> int:
            return len(peer.execute(sql).fetchall())

        for name, sql in statements.items():
            cost, other = await _cost(partial(ours, sql)), await _cost(partial(theirs, sql))
            figures.append(_compared(f"SQL, {name}", cost, "DuckDB", other))
    return figures


def _compared(name: str, cost: Cost, peer: str, other: Cost) -> Figure:
    return Figure(
        name,
        cost.median_ms,
        "ms CPU",
        peer=peer,
        peer_value=other.median_ms,
        note=f"first request {cost.first_ms:,.0f} ms; {peer}: {other.first_ms:,.0f} ms",
    )


async def _queried(days: int, orders: int, accounts: int, parts: list[str]) -> tuple[dict[str, Cost], list[Figure]]:
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        exchange = Exchange(accounts)
        history = History(Path(folder) / "history", exchange.machine, Candles(), Quotes())
        history.open()
        write_history(history, exchange, days, orders // days)
        # An empty machine, so that queries do not wait for the history to reach its log index.
        queries = QueryPool(Machine(), history, QueryLimits(seconds=600))
        try:
            await queries.ask(b'{"query_type": {"Sql": {"query": "SELECT 1"}}}', ALL)  # starts the worker
            pages = await _pages(queries, list(exchange.machine.accounts)) if "pages" in parts else {}
            return pages, await _beside_duckdb(queries, history) if "duckdb" in parts else []
        finally:
            await queries.close()
            history.close()


async def queries(days: int, orders: int, accounts: int, parts: list[str]) -> list[Figure]:
    large, figures = await _queried(days, orders, accounts, parts)
    if not large:
        return figures
    small, _ = await _queried(days // 10, orders // 100, accounts, ["pages"])
    peer = f"{days // 10} days"
    return [_compared(f"page of {name}", cost, peer, small[name]) for name, cost in large.items()] + figures


def _restore_s(path: Path) -> float:
    """Return the CPU seconds that a new process takes to restore a snapshot."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    subprocess.run([sys.executable, "-c", RESTORE, path], check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def restart(days: int, accounts: int, daily_orders: int) -> list[Figure]:
    exchange, paths = Exchange(accounts), []
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        for day in range(1, days + 1):
            exchange.run_day(daily_orders)
            if day in (days // 10, days):
                paths.append(Path(folder, str(day)))
                paths[-1].write_bytes(b"".join(snapshot.take(exchange.machine)))
        # Alternate between the two, so that a drift in the machine's speed affects both equally.
        rounds = [[_restore_s(path) for path in paths] for _ in range(RESTARTS)]
        small_mb, large_mb = (path.stat().st_size / 1e6 for path in paths)
    small_s, large_s = map(min, zip(*rounds, strict=True))
    peer, machine = f"{days // 10} days", exchange.machine
    kept = f"{len(machine.orders):,} orders and {len(machine.instruments):,} instruments in the state"
    return [
        Figure("snapshot", large_mb, "MB", note=kept, peer=peer, peer_value=small_mb),
        Figure("restart", large_s, "s CPU", peer=peer, peer_value=small_s),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--days", type=int, default=250)
    parser.add_argument("--orders", type=int, default=10_000_000, help="orders in the larger history")
    parser.add_argument("--accounts", type=int, default=10_000)
    parser.add_argument("--daily-orders", type=int, default=2_400, help="orders a day before the restart")
    parser.add_argument("--only", choices=PARTS, action="append")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.days < 10 * (KEEP_DAYS + 1):
        parser.error(f"--days must be at least {10 * (KEEP_DAYS + 1)}, so that both histories have archived days")
    if options.orders < 200 * options.days or options.accounts < 2:
        parser.error("--orders must be at least 200 times --days, and --accounts at least 2")
    parts, figures = options.only or list(PARTS), list[Figure]()
    gc.disable()
    if "pages" in parts or "duckdb" in parts:
        figures += trio.run(queries, options.days, options.orders, options.accounts, parts)
        gc.collect()
    if "restart" in parts:
        figures += restart(options.days, options.accounts, options.daily_orders)
    show(
        f"{options.days} days with {options.accounts:,} accounts and {options.orders:,} orders",
        figures,
        options.json,
        compiled=False,
    )


if __name__ == "__main__":
    main()
