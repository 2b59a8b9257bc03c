"""Times the queries of `benchmarks.history` on two builds, which take turns after every query.

A shared machine changes its speed within seconds, so whole runs in turns are too far apart. Each build runs this module
as a process, which reads the name of a query from its standard input, and prints the elapsed milliseconds.
"""

from __future__ import annotations

import sys
import tempfile
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager
from pathlib import Path
from subprocess import PIPE, Popen
from typing import TYPE_CHECKING, Final

import msgspec
import trio

from benchmarks.history import AGGREGATE, ALL, BARS, FIRST_ROWS, archive, fill, sql
from benchmarks.report import Figure
from node.exchange.machine import Machine
from node.history.query_pool import QueryLimits, QueryPool
from node.history.store import History
from node.views.candles import Candles
from node.views.quotes import Quotes

if TYPE_CHECKING:  # only a checkout can import it
    from benchmarks.headline.builds import Build

TURNS: Final = 40  # of each query, per round
MILLION: Final = 1_000_000
QUERIES: Final = {  # the history's rows, whether they are archived, and the query
    "SQL, 100 rows of 100": (100, False, sql(FIRST_ROWS)),
    "SQL, 100 rows of a million": (MILLION, False, sql(FIRST_ROWS)),
    "SQL aggregate": (MILLION, False, sql(AGGREGATE)),
    "one-minute bars": (MILLION, False, BARS),
    "archived day: SQL, 100 rows": (MILLION, True, sql(FIRST_ROWS)),
    "archived day: SQL aggregate": (MILLION, True, sql(AGGREGATE)),
}


def sql_times(sides: Sequence[Build]) -> Iterator[tuple[Build, Figure]]:
    """Yield the time of every query but the first, which starts the worker and decodes the rows."""
    command = [sys.executable, "-P", "-m", "benchmarks.sql_turns"]
    with ExitStack() as stack:
        processes = {}
        for build in sides:
            process = Popen(command, env=build.own_environ, stdin=PIPE, stdout=PIPE, text=True, bufsize=1)
            processes[build] = stack.enter_context(process)
        for name in QUERIES:
            for turn in range(1 + TURNS):
                for build, process in processes.items():
                    assert process.stdin is not None and process.stdout is not None
                    print(name, file=process.stdin)
                    elapsed_ms = float(process.stdout.readline())
                    if turn:
                        yield build, Figure(name, elapsed_ms, "ms")


@asynccontextmanager
async def _filled(rows: int) -> AsyncIterator[tuple[History, QueryPool]]:
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        machine = Machine()
        history = History(Path(folder) / "history", machine, Candles(), Quotes())
        history.open()
        queries = QueryPool(machine, history, QueryLimits(seconds=300))
        try:
            fill(history.lsm, rows)
            yield history, queries
        finally:
            await queries.close()
            history.close()


async def _answer() -> None:
    async with AsyncExitStack() as stack:
        histories = {rows: await stack.enter_async_context(_filled(rows)) for rows in (100, MILLION)}
        was_archived = False
        while name := (await trio.to_thread.run_sync(sys.stdin.readline)).strip():
            rows, is_archived, query_type = QUERIES[name]
            history, queries = histories[rows]
            if is_archived and not was_archived:
                await archive(history, queries)
                was_archived = True
            answer = await queries.ask(msgspec.json.encode({"query_type": query_type}), ALL)
            print(answer.elapsed_ms, flush=True)


if __name__ == "__main__":
    trio.run(_answer)
