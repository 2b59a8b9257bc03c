"""Moves the history of settled trading days from the storage engine to Parquet files, and deletes expired files.

The newest `keep_days` settled days stay in the engine, unless they are large: queries read Parquet many times faster.
Retention counts only the older days, so it keeps as much either way. A day is flushed, exported by a worker process
(`storage.parquet`, which verifies what it wrote), added to the archive manifest, and only then erased from the engine.
An erasure that a crash interrupted is completed later. Nothing is archived while rows are missing that a peer may have.

Imported rows are stored in numbered parts (`storage.schema`). All but the newest part are archived, and none expires.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from typing import Final

import trio

from api.base.ports import QueryRefused
from node.history.query_pool import QueryDamageError, QueryPool
from node.history.store import History
from node.host.runtime.logs import fields
from storage.archive import Day
from storage.errors import DamagedHistory, TooManyViews, ViewExpired, WriteFailed
from storage.history import BY_NAME, TABLES
from storage.keys import after
from storage.queries.jobs import Export, Header
from storage.schema import Table, is_import_part

log = logging.getLogger(__name__)

POLL_INTERVAL_S: Final = 10.0  # each poll also verifies one archived file, to find damage while peers still have a copy
# Small tables that correct others, which may be kept for longer than `archive_days`.
KEPT: Final = ("kline_corrections", "market_corrections")
RETRY_S: Final = 60.0
LARGE_DAY_BYTES: Final = 8 * 1024 * 1024  # of one table's keys and values: about 80,000 rows
# Releases before this rules level would count a large day for retention, and so delete older days too soon.
EARLY_ARCHIVE_LEVEL: Final = 12


class Archiver:
    """Background task that moves old history to Parquet files, one trading day of one table at a time."""

    def __init__(
        self,
        history: History,
        queries: QueryPool,
        *,
        keep_days: int,
        archive_days: int,
        archive_days_by_table: Mapping[str, int] | None = None,
        waits: Callable[[], bool] = lambda: False,
        table_days: Callable[[], Mapping[str, int]] = dict,
        rules_level: Callable[[], int] = lambda: EARLY_ARCHIVE_LEVEL,
        count_failure: Callable[[], None] = lambda: None,
    ) -> None:
        """Create the archiver.

        `archive_days` is the number of archived days to keep (0 for all), and `archive_days_by_table` overrides it per
        table. So does `table_days()`, which may depend on the exchange's state. Archiving pauses while `waits()`
        returns True, which means that missing rows may still arrive from peers.
        """
        self._history = history
        self._queries = queries
        self._keep_days = keep_days
        self._retention = {table.name: archive_days for table in TABLES if table.name not in KEPT}
        self._retention |= archive_days_by_table or {}
        self._waits = waits
        self._table_days = table_days
        self._rules_level = rules_level
        self._count_failure = count_failure

    async def run(self) -> None:
        """Archive old trading days, delete expired files and verify the rest, until cancelled. Raises StorageError."""
        unread: list[str] = []
        while True:
            try:
                await self.once()
                files = self._history.archive.files().values()
                unread = unread or [file.path for days in files for file in days.values() if file is not None]
                if unread:
                    await trio.to_thread.run_sync(self._history.archive.mark_if_damaged, Path(unread.pop()))
            except (DamagedHistory, QueryDamageError) as damage:
                await trio.to_thread.run_sync(self._history.repair, damage.path)
            except (QueryRefused, TooManyViews, ViewExpired) as refused:  # a view expires if this process was paused
                self._count_failure()
                log.warning("could not archive a settled day; will retry", extra=fields(why=refused))
                await trio.sleep(RETRY_S)
            except WriteFailed as error:
                if not error.disk_full:
                    raise
                self._count_failure()
                log.warning("%s; archiving resumes when disk space is available", error)
                await trio.sleep(RETRY_S)
            await trio.sleep(POLL_INTERVAL_S)

    async def once(self) -> int:
        """Archive the trading days that are old enough, and delete expired ones. Return the number of files written.

        Raises QueryRefused, DamagedHistory, QueryDamageError.
        """
        await trio.to_thread.run_sync(self._history.archive.refresh)
        await trio.to_thread.run_sync(self._history.check_archive)
        await self._drop()  # first, because archiving needs the space
        due: list[tuple[Table, int]] = []
        for table in TABLES:
            archived = self._history.archive.days(table.name)
            present = await trio.to_thread.run_sync(self._days, table)
            for day in present:
                if day in archived:
                    await self._erase(table, day)
            parts = sorted(day for day in {*present, *archived} if is_import_part(day))
            settled = self._settled(table, present)
            finished = [*parts[:-1], *settled[: -self._keep_days]]
            recent = [day for day in settled[-self._keep_days :] if day and day not in archived]
            if recent and self._rules_level() >= EARLY_ARCHIVE_LEVEL:
                finished += await trio.to_thread.run_sync(self._large, table, recent)
            due += [(table, day) for day in finished if day in present and day not in archived]
        if self._waits():
            due = []
        if due:
            async with self._queries.exporter() as export:
                for table, day in due:
                    await self._archive(table, day, export)
            await self._drop()
        return len(due)

    async def _drop(self) -> None:
        """Delete the archived trading days that are older than their table's retention period."""
        archive, expired = self._history.archive, list[tuple[str, int]]()
        for table, count in {**self._retention, **self._table_days()}.items():
            days = archive.days(table)
            if 0 < count < len(days):
                present = await trio.to_thread.run_sync(self._days, BY_NAME[table])
                older = self._settled(BY_NAME[table], present)[: -self._keep_days]
                kept = [day for day in older if days.get(day)]
                expired += [(table, day) for day in kept[:-count]]
        if expired:
            await trio.to_thread.run_sync(archive.prune, expired)
            log.info("pruned archived days", extra=fields(files=len(expired)))

    def _days(self, table: Table) -> list[int]:
        with self._history.lsm.view() as view:
            return list(table.days(view.scan))

    def _settled(self, table: Table, present: list[int]) -> list[int]:
        """Return the settled days on which a table has or had rows. While a node replays its log, its tables may
        already have rows of later days than its open one.
        """
        days = {*present, *self._history.archive.days(table.name)}
        return sorted(day for day in days if day < self._history.trading_day and not is_import_part(day))

    def _large(self, table: Table, days: list[int]) -> list[int]:
        with self._history.lsm.view() as view:
            parts = view.tables
            sizes = {day: sum(part.size(table.prefix(day), table.prefix(day + 1)) for part in parts) for day in days}
        return [day for day in days if sizes[day] >= LARGE_DAY_BYTES]

    async def _archive(self, table: Table, day: int, export: Callable[[Export], Awaitable[Header]]) -> None:
        await self._history.flushed(self._history.applied_index)
        path = await trio.to_thread.run_sync(self._history.archive.path, table.name, day)
        header = await export(Export(table=table.name, trading_day=day, path=str(path)))
        if self._waits():  # damage was found during the export, so the file would lack the repaired rows
            raise QueryRefused("busy", "cannot archive the day yet: rows are missing that another node may have")
        entry = Day(header.row_count, header.file_bytes, header.file_digest, header.first_index, header.last_index)
        await trio.to_thread.run_sync(self._history.archive.add, table.name, day, entry)
        await self._erase(table, day)
        log.info(
            "archived a day", extra=fields(table=table.name, day=day, rows=entry.rows, bytes=entry.bytes, file=path)
        )

    async def _erase(self, table: Table, day: int) -> None:
        prefix = table.prefix(day)
        await trio.to_thread.run_sync(self._history.lsm.delete_range, prefix, after(prefix))
