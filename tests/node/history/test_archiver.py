"""Archiving settled days to Parquet: unchanged query results, readable files, and crash safety."""

from __future__ import annotations

import errno
import threading
from collections.abc import AsyncIterator, Callable
from contextlib import ExitStack, asynccontextmanager
from pathlib import Path
from typing import Any
from unittest import mock

import duckdb
import msgspec
import polars as pl
import pyarrow.parquet as pq
import pytest
import trio

from api.base.ports import QueryLimits, QueryOutput, QueryRefused
from node.backup.tables import ArchivePart
from node.cli import main
from node.exchange.machine import Machine
from node.history.archiver import Archiver
from node.history.query_pool import QueryPool
from node.history.store import History
from node.views.candles import Candles
from node.views.quotes import Quotes
from storage import files
from storage.archive import Archive, Day, digest_of
from storage.engine.options import Options
from storage.errors import DamagedHistory, StorageError, ViewExpired, WriteFailed
from storage.history import BY_NAME, TABLES
from storage.parquet import GROUP_ROWS
from storage.queries.decoding import to_frame
from storage.schema import Kind
from tests.fork_server import start_worker
from tests.node.exchange.stream import Entries, Stream

ALL: dict[str, Any] = dict.fromkeys(BY_NAME)


@pytest.fixture(scope="module")
def log() -> Entries:
    """A log that settles three days, so that two are archived."""
    for seed in range(40, 90):
        stream = Stream(seed)
        stream.run(3_000)
        if stream.told["DaySettled"] >= 3:
            return stream.log
    raise AssertionError("no stream settles days any more")


class Site:
    """A machine with its history, query pool and archive."""

    def __init__(self, root: Path) -> None:
        self.machine = Machine()
        self.history = History(
            root / "history", self.machine, Candles(), Quotes(), options=Options(memtable_bytes=256 * 1024)
        )
        self.history.open()
        self.queries = QueryPool(self.machine, self.history, QueryLimits(rows_max=100_000, bytes_max=2**30, seconds=60))

    def archivist(self, keep_days: int = 1, archive_days: int = 0) -> Archiver:
        return Archiver(self.history, self.queries, keep_days=keep_days, archive_days=archive_days)

    def apply(self, log: Entries) -> None:
        for index, time_ns, raws in log:
            self.history.observe(index, time_ns, raws, self.machine.apply(index, time_ns, raws))
        self.history.drain()

    async def rows(self, table: str) -> list[list[Any]]:
        order = [{"column": "log_index"}, {"column": "seq"}]
        request = {"query_type": {"Structured": {"from": table}}, "order_by": order}
        answer = await self.queries.ask(msgspec.json.encode(request), ALL)
        assert not answer.truncated
        return msgspec.json.decode(b"".join(answer.body))  # type: ignore[no-any-return]

    def days_in_engine(self) -> dict[str, list[int]]:
        with self.history.lsm.view() as view:
            return {table.name: list(table.days(view.scan)) for table in TABLES}


@asynccontextmanager
async def site(root: Path, log: Entries = ()) -> AsyncIterator[Site]:
    built = Site(root)
    try:
        built.apply(log)
        yield built
    finally:
        with trio.CancelScope(shield=True):
            await built.queries.close()
        built.history.close()


@pytest.mark.integration
async def test_archived_days_give_the_same_results_and_leave_the_engine(tmp_path: Path, log: Entries) -> None:
    async with site(tmp_path, log) as built:
        before = {table.name: await built.rows(table.name) for table in TABLES}
        assert await built.archivist().once() > len(TABLES)
        today = built.history.trading_day
        for table in TABLES:
            assert await built.rows(table.name) == before[table.name], table.name
            days = built.days_in_engine()[table.name]
            assert len([day for day in days if day != today]) <= 1
        assert await built.archivist().once() == 0


@pytest.mark.integration
async def test_duckdb_reads_the_files_and_finds_the_same_sums(tmp_path: Path, log: Entries) -> None:
    async with site(tmp_path, log) as built:
        await built.archivist().once()
        text = "SELECT trading_day, SUM(volume), SUM(turnover), MAX(price), COUNT(*) FROM trades GROUP BY trading_day"
        answer = await built.queries.ask(msgspec.json.encode({"query_type": {"Sql": {"query": text}}}), ALL)
        ours = {row[0]: row[1:] for row in msgspec.json.decode(b"".join(answer.body))}
        found = duckdb.sql(text.replace("FROM trades", f"FROM '{tmp_path}/archive/trades/*.parquet'")).fetchall()
        assert len(found) >= 2
        for day, volume, turnover, price, count in found:
            assert ours[day] == [volume, float(turnover), float(price), count]


@pytest.mark.integration
async def test_files_have_dictionaries_statistics_and_key_order(tmp_path: Path, log: Entries) -> None:
    async with site(tmp_path, log) as built:
        await built.archivist().once()
    path = sorted((tmp_path / "archive" / "trades").glob("*.parquet"))[0]
    with pq.ParquetFile(path) as file:
        column = file.metadata.row_group(0).column(file.schema_arrow.get_field_index("instrument_id"))
        assert "RLE_DICTIONARY" in column.encodings
        assert column.compression == "ZSTD"
        assert column.statistics.has_min_max
        rows = file.read(["instrument_id", "log_index", "seq"]).to_pylist()
    assert rows == sorted(rows, key=lambda row: tuple(row.values()))


def test_concurrently_added_days_both_stay_in_the_archive(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    archive = Archive(tmp_path)
    other = threading.Thread(target=archive.add, args=("quotes", 2, Day(1, 1, "", 1, 1)))

    def replace(path: Path, data: bytes) -> None:
        if other.ident is None:
            other.start()  # like a repair while a settled day is being archived
            other.join(0.1)
        files.replace(path, data)

    monkeypatch.setattr("storage.archive.replace", replace)
    archive.add("trades", 1, Day(1, 1, "", 1, 1))
    other.join()
    for found in (archive, Archive(tmp_path)):
        assert {table: list(days) for table, days in found.files().items()} == {"trades": [1], "quotes": [2]}


@pytest.mark.integration
async def test_a_day_is_not_archived_if_rows_go_missing_during_the_export(tmp_path: Path, log: Entries) -> None:
    async with site(tmp_path, log) as built:
        before = built.days_in_engine()
        looks = iter([False])
        archivist = Archiver(built.history, built.queries, keep_days=1, archive_days=0, waits=lambda: next(looks, True))
        with pytest.raises(QueryRefused, match="missing"):
            await archivist.once()
        assert (built.days_in_engine(), built.history.archive.files()) == (before, {})


@pytest.mark.integration
@pytest.mark.parametrize(
    "failure", [WriteFailed(Path("file"), "write", OSError(errno.ENOSPC, "No space left")), ViewExpired(1, 60)]
)
async def test_archiving_survives_a_full_disk_and_a_process_pause(
    tmp_path: Path, log: Entries, monkeypatch: pytest.MonkeyPatch, failure: StorageError
) -> None:
    monkeypatch.setattr("node.history.archiver.RETRY_S", 0.01)
    monkeypatch.setattr("node.history.archiver.POLL_INTERVAL_S", 0.01)
    async with site(tmp_path, log) as built:
        add, failures = built.history.archive.add, [failure]

        def add_later(*args: Any) -> None:
            if failures:
                raise failures.pop()
            add(*args)

        monkeypatch.setattr(built.history.archive, "add", add_later)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(built.archivist().run)
            while not built.history.archive.files():  # noqa: ASYNC110 (a thread writes it)
                await trio.sleep(0.01)
            nursery.cancel_scope.cancel()


class Crash(Exception):
    """A simulated crash."""


@pytest.mark.integration
@pytest.mark.parametrize("place", ["rename", "manifest", "erase"])
async def test_a_crash_at_any_step_neither_loses_nor_duplicates_rows(
    tmp_path: Path, log: Entries, monkeypatch: pytest.MonkeyPatch, place: str
) -> None:
    def crash(*_: object, **__: object) -> None:
        raise Crash

    async with site(tmp_path, log) as built:
        before = await built.rows("trades")
        with monkeypatch.context() as patch:
            if place == "rename":
                built.archivist()  # the export wrote only its temporary file
                path = built.history.archive.path("trades", min(built.days_in_engine()["trades"]))
                path.with_name(path.name + ".tmp").write_bytes(b"half")
            elif place == "manifest":
                patch.setattr(Archive, "add", crash)
            else:
                patch.setattr(built.history.lsm, "delete_range", crash)
            if place != "rename":
                with pytest.raises(Crash):
                    await built.archivist().once()
        assert await built.rows("trades") == before
        built.history.lsm.flush()
    async with site(tmp_path) as again:
        again.apply(log)  # the replay
        assert await again.rows("trades") == before
        await again.archivist().once()
        assert await again.rows("trades") == before
        archived = again.history.archive.days("trades")
        assert not set(archived) & set(again.days_in_engine()["trades"])


@pytest.mark.integration
async def test_an_expired_day_is_pruned_and_stays_pruned(tmp_path: Path, log: Entries) -> None:
    async with site(tmp_path, log) as built:
        await built.archivist(archive_days=1).once()
        days = built.history.archive.days("trades")
        kept = [day for day, entry in days.items() if entry is not None]
        assert kept == [max(days)]
        assert {row[0] for row in await built.rows("trades")}.isdisjoint(set(days) - set(kept))
        assert [path.name for path in (tmp_path / "archive" / "trades").iterdir()] == [f"{kept[0]}.parquet"]


@pytest.mark.integration
async def test_each_table_can_have_its_own_retention(tmp_path: Path, log: Entries) -> None:
    async with site(tmp_path, log) as built:
        by_table = {"audit": 0, "statements": 1_000}
        await Archiver(built.history, built.queries, keep_days=1, archive_days=1, archive_days_by_table=by_table).once()
        archive = built.history.archive
        assert all(len(archive.days(table)) > 1 for table in by_table)
        assert "quotes" in archive.pruned()
        assert archive.pruned().keys().isdisjoint(by_table)


@pytest.mark.integration
async def test_a_retention_that_depends_on_the_state_is_read_each_time(tmp_path: Path, log: Entries) -> None:
    async with site(tmp_path, log) as built:
        days: dict[str, int] = {}
        archiver = Archiver(built.history, built.queries, keep_days=1, archive_days=0, table_days=days.copy)
        await archiver.once()
        assert not built.history.archive.pruned()
        days["quotes"] = 1
        await archiver.once()
        assert list(built.history.archive.pruned()) == ["quotes"]


@pytest.mark.integration
async def test_days_pruned_beside_a_running_node_are_reported_and_are_not_damage(
    tmp_path: Path, log: Entries, caplog: pytest.LogCaptureFixture
) -> None:
    root, cold = tmp_path / "n1", tmp_path / "cold"
    root.mkdir()
    cold.mkdir()
    async with site(root, log) as built:
        await built.archivist().once()
        before = await built.rows("quotes")
        first, second, *_ = sorted(built.history.archive.days("quotes"))
        assert main(["history", "prune", str(root), "--before", str(second), "--export", str(cold)]) == 0
        built.history.archive.mark_if_damaged(root / "archive" / "quotes" / f"{first}.parquet")  # the periodic check
        assert await built.rows("quotes") == [row for row in before if row[0] != first]
        exported = pq.read_table(cold / "quotes" / f"{first}.parquet")
        assert exported.num_rows == sum(row[0] == first for row in before) > 0

        async def ask(text: str) -> QueryOutput:
            return await built.queries.ask(msgspec.json.encode({"query_type": {"Sql": {"query": text}}}), ALL)

        answer = await ask("SELECT COUNT(*) FROM ticks")
        assert (answer.pruned, answer.gaps) == ({"quotes": (first, first)}, [])
        assert f"quotes: trading day {first} was pruned" in answer.notes[0]
        assert (await ask(f"SELECT COUNT(*) FROM quotes WHERE trading_day >= '{second}'")).notes == []
        later = [{"column": "trading_day", "op": "Gt", "value": {"Int": first}}]
        request = {"query_type": {"Structured": {"from": "quotes"}}, "filters": later}
        assert (await built.queries.ask(msgspec.json.encode(request), ALL)).pruned == {}
        await built.archivist().once()
        assert built.history.missing() == []
        with ExitStack() as stack:
            backed_up = dict(ArchivePart(root / "archive", root / "archive.backup").open(stack))
        assert (f"quotes/{first}.parquet" in backed_up, f"quotes/{second}.parquet" in backed_up) == (False, True)
    assert "damaged" not in caplog.text


@pytest.mark.integration
async def test_an_export_whose_file_cannot_be_written_changes_nothing(tmp_path: Path, log: Entries) -> None:
    async with site(tmp_path, log) as built:
        before = await built.rows("orders")
        make: Callable[[Path], None] = files.make_directory
        make(tmp_path / "archive" / "orders")
        (tmp_path / "archive" / "orders" / f"{min(built.days_in_engine()['orders'])}.parquet.tmp").mkdir()
        with pytest.raises(QueryRefused):
            await built.archivist().once()
        assert built.history.archive.days("orders") == {}
        assert await built.rows("orders") == before


def test_a_damaged_manifest_error_names_the_file(tmp_path: Path) -> None:
    (tmp_path / "manifest.json").write_text("{")
    with pytest.raises(DamagedHistory, match=r"manifest\.json"):
        Archive(tmp_path)


def test_a_missing_manifest_is_read_from_its_copy(tmp_path: Path) -> None:
    Archive(tmp_path).add("trades", 1, Day(1, 1, "", 1, 1))
    (tmp_path / "manifest.json").unlink()
    found: list[DamagedHistory] = []
    assert list(Archive(tmp_path, on_damage=found.append).days("trades")) == [1]
    assert len(found) == 1
    assert list(Archive(tmp_path).days("trades")) == [1]


def test_an_unreadable_manifest_is_read_from_its_copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    Archive(tmp_path).add("trades", 1, Day(1, 1, "", 1, 1))
    read_bytes = Path.read_bytes

    def read(path: Path) -> bytes:
        if path.name == "manifest.json":
            raise OSError(errno.EIO, "Input/output error")
        return read_bytes(path)

    monkeypatch.setattr(Path, "read_bytes", read)
    found: list[DamagedHistory] = []
    assert list(Archive(tmp_path, on_damage=found.append).days("trades")) == [1]
    assert [damage.path.name for damage in found] == ["manifest.json"]


async def test_corrections_are_kept_for_the_tables_that_they_correct() -> None:
    history = mock.MagicMock(trading_day=20261126)
    history.archive.days.return_value = dict.fromkeys((20261123, 20261124, 20261125), "a file")
    await Archiver(history, mock.Mock(), keep_days=1, archive_days=1, archive_days_by_table={"klines": 0})._drop()
    pruned = {table for table, _ in history.archive.prune.call_args.args[0]}
    assert "trades" in pruned and pruned.isdisjoint(("klines", "kline_corrections", "market_corrections"))


@pytest.mark.integration
async def test_a_large_day_is_archived_at_once_and_kept_as_long(tmp_path, log, monkeypatch) -> None:
    monkeypatch.setattr("node.history.archiver.LARGE_DAY_BYTES", 1)
    async with site(tmp_path, log) as built:
        built.history.lsm.flush()
        before = await built.rows("orders")
        settled = [day for day in built.days_in_engine()["orders"] if 0 < day < built.history.trading_day]
        options = {"keep_days": 100, "archive_days": 1}
        assert await Archiver(built.history, built.queries, **options, rules_level=lambda: 11).once() == 0
        await Archiver(built.history, built.queries, **options).once()
        assert sorted(built.history.archive.days("orders")) == settled
        assert await built.rows("orders") == before
        await built.archivist(keep_days=1, archive_days=1).once()
        assert [day for day, entry in built.history.archive.days("orders").items() if entry] == settled[-2:]


async def test_a_killed_worker_is_not_blamed_on_memory(tmp_path) -> None:
    async with site(tmp_path) as built:
        await built.rows("trades")
        built.queries._idle[0]._process.kill()
        with pytest.raises(QueryRefused, match="process died") as refused:
            await built.rows("trades")
        assert refused.value.kind == "failed"


@pytest.mark.integration
async def test_a_worker_imports_nothing_from_the_working_directory(tmp_path, monkeypatch) -> None:
    (tmp_path / "storage.py").write_text("raise SystemExit")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("node.history.query_pool.QueryProcess.start", start_worker)
    async with site(tmp_path) as built:
        assert await built.rows("trades") == []


@pytest.mark.slow
async def test_a_million_fills_are_exported_within_the_shipped_memory(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr("node.history.query_pool.QueryProcess.start", start_worker)
    fills = BY_NAME["fills"]
    one = to_frame(fills, [["text" if column.kind is Kind.TEXT else 1 for column in fills.columns]], exact=True)
    numbers = pl.int_range(1_200_000, eager=True)
    async with site(tmp_path) as built:
        path = built.history.archive.path("fills", 20270104)
        one[numbers * 0].with_columns(timestamp=numbers.reverse()).write_parquet(path, row_group_size=GROUP_ROWS)
        built.history.archive.add("fills", 20270104, Day(len(numbers), 1, digest_of(path), 1, 1))
        request = {"query_type": {"Structured": {"from": "fills"}}, "order_by": [{"column": "timestamp"}]}
        answer = await built.queries.ask(msgspec.json.encode(request), ALL, "parquet")
    assert answer.truncated
    assert pl.read_parquet(b"".join(answer.body), columns=["timestamp"])["timestamp"].equals(numbers[:1_000_000])
