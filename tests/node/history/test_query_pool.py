"""Query workers: limits, termination, and consistent results during flushes and compactions."""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import msgspec
import pytest
import trio

from api.base.ports import QueryLimits, QueryRefused, Requester
from node.exchange.machine import Machine
from node.history.query_pool import QueryPool, QueryProcess
from node.history.store import History
from node.views.candles import Candles
from node.views.quotes import Quotes
from storage import keys
from storage.engine.options import Options
from storage.history import ANNOUNCEMENTS, BY_NAME, TRADES
from tests.fork_server import start_worker

pytestmark = pytest.mark.integration


ALL: dict[str, Any] = dict.fromkeys(BY_NAME)
DAY = 20261123


@pytest.fixture(autouse=True)
def _as_ever(monkeypatch: pytest.MonkeyPatch) -> None:
    """Start workers as in production, because their limits apply to whole processes."""
    monkeypatch.setattr(QueryProcess, "start", start_worker)


def sql(text: str) -> bytes:
    return msgspec.json.encode({"query_type": {"Sql": {"query": text}}})


class Site:
    """A history with trade rows written directly, without an exchange."""

    def __init__(self, directory: Path, limits: QueryLimits) -> None:
        machine = Machine()
        self.history = History(directory, machine, Candles(), Quotes(), options=Options(memtable_bytes=64 * 1024))
        self.history.open()
        self.queries = QueryPool(machine, self.history, limits)

    def write(self, first: int, last: int, rows: int = 10) -> None:
        for index in range(first, last + 1):
            self.history.lsm.apply(
                index,
                [
                    (
                        TRADES.prefix(DAY, "a") + keys.tail(index, n),
                        TRADES.encode((DAY, index, n, index * 1_000, "a", n, 10_000, 1, 50_000, 1, 0)),
                    )
                    for n in range(rows)
                ],
            )

    async def count(self) -> tuple[int, int]:
        answer = await self.queries.ask(sql("SELECT COUNT(*) AS n FROM trades"), ALL)
        return msgspec.json.decode(b"".join(answer.body))[0][0], answer.log_index


@asynccontextmanager
async def site(directory: Path, **limits: Any) -> AsyncIterator[Site]:
    built = Site(directory, QueryLimits(**limits))
    try:
        yield built
    finally:
        with trio.CancelScope(shield=True):
            await built.queries.close()
        built.history.close()


async def test_flushes_and_compactions_neither_lose_nor_duplicate_rows(tmp_path: Path) -> None:
    async with site(tmp_path) as built:
        for step in range(8):
            built.write(step * 100 + 1, step * 100 + 100)
            assert await built.count() == ((step + 1) * 1_000, (step + 1) * 100)
            if step % 2:
                built.history.lsm.flush()
                assert await built.count() == ((step + 1) * 1_000, (step + 1) * 100)
            while built.history.lsm.compact_once():
                assert await built.count() == ((step + 1) * 1_000, (step + 1) * 100)


async def test_a_slow_query_is_killed_and_the_next_one_succeeds(tmp_path: Path) -> None:
    async with site(tmp_path, seconds=8.0) as built:
        built.write(1, 2_000)
        built.history.lsm.flush()
        joins = "".join(f" JOIN trades {name} ON a.volume = {name}.volume" for name in "bc")
        text = f"SELECT COUNT(*) AS n FROM trades a{joins}"
        with pytest.raises(QueryRefused) as refused:
            await built.queries.ask(sql(text), ALL)
        assert refused.value.kind in ("too_long", "too_much")
        assert await built.count() == (20_000, 2_000)


async def test_a_query_over_the_memory_limit_is_killed_and_the_next_one_succeeds(tmp_path: Path) -> None:
    async with site(tmp_path, seconds=15.0, memory_bytes=300 * 1024 * 1024) as built:
        built.write(1, 4_000)
        pairs = "trades a JOIN trades b ON a.volume = b.volume"
        text = f"SELECT COUNT(DISTINCT a.log_index * 1000000 + b.log_index) AS n FROM {pairs}"
        with pytest.raises(QueryRefused) as refused:
            await built.queries.ask(sql(text), ALL)
        assert refused.value.kind in ("too_much", "too_long")  # polars aborts, or hangs
        assert await built.count() == (40_000, 4_000)


@pytest.mark.slow
async def test_a_query_estimated_over_the_memory_limit_is_refused_early(tmp_path: Path) -> None:
    async with site(tmp_path, memory_bytes=300 * 1024 * 1024) as built:
        for index in range(1, 251):
            row = ANNOUNCEMENTS.encode((DAY, index, 0, index, index, 0, "long", "x" * 1_000_000, 0, 0, "U1", None))
            built.history.lsm.apply(index, [(ANNOUNCEMENTS.prefix(DAY) + keys.tail(index, 0), row)])
        built.history.lsm.flush()
        with pytest.raises(QueryRefused, match=r"need about \d+ MiB, and the limit is \d+ MiB") as refused:
            await built.queries.ask(sql("SELECT MAX(content) FROM announcements"), ALL)
        assert refused.value.kind == "too_much"
        counted = await built.queries.ask(sql("SELECT COUNT(*) AS n FROM announcements"), ALL)
        assert b"".join(counted.body) == b"[[250]]"


async def test_concurrent_queries_are_limited(tmp_path: Path) -> None:
    async with site(tmp_path, processes=1) as built:
        built.write(1, 10)
        refusals: list[str] = []

        async def ask() -> None:
            try:
                await built.count()
            except QueryRefused as refused:
                refusals.append(refused.kind)

        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(ask)
        assert refusals == ["busy", "busy"]


async def test_a_query_cancelled_while_its_worker_starts_releases_its_view_and_leaves_the_worker_for_a_retry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    started, attempt = [], trio.CancelScope()

    async def start_and_give_up(limits: QueryLimits) -> QueryProcess:
        started.append(await start_worker(limits))
        attempt.cancel()
        return started[-1]

    monkeypatch.setattr(QueryProcess, "start", start_and_give_up)
    async with site(tmp_path) as built:
        built.write(1, 10)
        with attempt:
            await built.count()
        assert attempt.cancelled_caught
        assert built.history.lsm.stats().views == 0
        assert await built.count() == (100, 10)
        assert len(started) == 1


@pytest.mark.parametrize(("routine", "workers"), [(True, 1), (False, 2)])
async def test_only_a_users_own_query_ends_its_worker_when_it_is_cancelled(tmp_path, monkeypatch, routine, workers):
    used = set()
    attempt = trio.CancelScope()
    ask = QueryProcess.ask

    async def give_up_and_ask(process, *arguments):
        used.add(process)
        attempt.cancel()
        return await ask(process, *arguments)

    async with site(tmp_path) as built:
        built.write(1, 10)
        await built.count()
        monkeypatch.setattr(QueryProcess, "ask", give_up_and_ask)
        with attempt:
            await built.queries.ask(sql("SELECT COUNT(*) FROM trades"), ALL, requester=Requester("ada", routine))
        assert await built.count() == (100, 10)
        assert len(used) == workers


async def test_the_start_of_a_worker_keeps_the_callers_deadline(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    deadlines, ask = [], QueryProcess.ask

    async def note_deadline(*arguments: Any) -> Any:
        deadlines.append(trio.current_effective_deadline())
        return await ask(*arguments)

    monkeypatch.setattr(QueryProcess, "ask", note_deadline)
    async with site(tmp_path, seconds=600.0) as built:
        with trio.fail_after(200) as attempt:
            await built.count()
    assert deadlines == [attempt.deadline] * 2  # the start, then the query


async def test_results_report_gaps_in_the_history(tmp_path: Path) -> None:
    async with site(tmp_path) as built:
        built.write(1, 2)
        built.history.lsm.skip(7)
        answer = await built.queries.ask(sql("SELECT COUNT(*) AS n FROM trades"), ALL)
        assert answer.gaps == [(3, 7)]


async def test_unflushed_rows_are_read_if_a_json_escape_precedes_the_table_name(tmp_path: Path) -> None:
    async with site(tmp_path, seconds=120.0) as built:
        built.write(1, 1)
        for name in (rb"\ntrades", rb"\ttrades", rb" \u0074rades", rb" \"trades\""):
            answer = await built.queries.ask(b'{"query_type": {"Sql": {"query": "SELECT seq FROM%b"}}}' % name, ALL)
            assert answer.row_count == 10, name


def open_tables(pid: int) -> list[str]:
    paths = map(os.path.realpath, Path(f"/proc/{pid}/fd").iterdir())
    return [path for path in paths if path.endswith(".sst")]


async def test_an_idle_worker_keeps_no_table_open(tmp_path: Path) -> None:
    """An open table would keep its disk space after a compaction has deleted it."""
    async with site(tmp_path) as built:
        built.write(1, 100)
        built.history.lsm.flush()
        for _ in range(2):  # the worker cleans up after it has responded; the second query reads only its cache
            assert await built.count() == (1_000, 100)
        (worker,) = built.queries._idle
        assert open_tables(worker._process.pid) == []
