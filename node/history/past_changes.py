"""Reads the change feed from the history, in a query process, and checks that a page continues its cursor.

A cursor names an entry that has a change, by its index and time. After a restore or a rollback, an entry with that
index has a later time, so the history itself shows whether a cursor belongs to it.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

import trio

from api.base.change_ports import ChangeQuery, Changes, ChangesMissing, ChangesPruned, CursorDiverged
from api.base.ports import Requester
from node.history.archived_changes import ArchiveIndex, Gap
from node.history.query_pool import ROWS_PER_FRAME, QueryPool
from node.history.store import History
from storage import changes, keys
from storage.changes import START, Entry, Selection, Stored
from storage.engine.view import View
from storage.queries import jobs
from storage.queries.jobs import ChangeRange, Header, Job
from storage.schema import DAY_BYTES

FILES_MAX: Final = 32  # archived files that a page begins to read, however few of their rows it wants
PAGE_BYTES_MAX: Final = 256 * 1024 * 1024  # far more than the largest page with the largest entry


class PastChanges:
    def __init__(self, history: History, queries: QueryPool) -> None:
        self._history = history
        self._queries = queries
        self._index: ArchiveIndex | None = None

    async def newest(self, requester: Requester) -> Entry:
        """Return the last entry that has a change. Raises QueryRefused."""
        return await self._queries.run(requester, self._newest)

    async def _newest(self) -> Entry:
        with self._queries.view() as view:
            archived = await self._archived()
            header, _ = await self._ask(view, archived, view.index, view.index, {}, 1)
        return header.last

    async def read(self, after: Entry, until: int, selection: Selection, query: ChangeQuery) -> Changes:
        """Return a page of the changes up to log index `until`. Raises the errors of `ChangeFeed.read`."""
        return await self._queries.run(query.requester, partial(self._read, after, until, selection, query))

    async def _read(self, after: Entry, until: int, selection: Selection, query: ChangeQuery) -> Changes:
        with self._queries.view() as view:
            archived = await self._archived()  # after the view, or a day archived in between would be in neither
            gaps = [gap for gap in _gaps(view, archived) if gap.last >= after.log_index]
            blocking = [gap for gap in gaps if gap.table in selection and gap.last > after.log_index]
            gap = None if query.skips_missing else min(blocking, default=None)
            end = min(until, archived.end_of_files(after.log_index, FILES_MAX))
            if gap is not None:
                end = max(after.log_index, min(end, gap.first - 1))
            ask = partial(self._ask, view, archived, after.log_index, selection=selection, limit=query.limit)
            # The memtables are costly to search, so a page leaves them out unless the files have nothing more.
            flushed = view.flushed_index if after.log_index < view.flushed_index < end else end
            header, pieces = await ask(flushed)
            if flushed < end and header.last.log_index <= after.log_index:
                header, pieces = await ask(end)
            else:
                end = flushed
        _check_cursor(after, header, gaps, archived, query)
        if not query.skips_pruned:
            _check_pruned(after, header.cursor_day, selection, archived)
        last = max(after, header.last)
        if gap is not None and last == after:
            raise ChangesMissing(gap.first, gap.last)
        has_more = header.truncated or end < until
        tail = self._history.tail
        if not (has_more or gaps) and last == header.last and last.log_index <= tail.floor <= until:
            tail.base = last  # so that the next request needs no query, even if nothing happens until then
        return Changes(pieces, header.row_count, last, has_more)

    async def _archived(self) -> ArchiveIndex:
        archive = self._history.archive
        manifest = archive.manifest
        index = self._index
        if index is None or index.manifest is not manifest:
            index = self._index = await trio.to_thread.run_sync(ArchiveIndex, archive.directory, manifest)
        return index

    async def _ask(
        self, view: View, archived: ArchiveIndex, after: int, until: int, selection: Selection, limit: int
    ) -> tuple[Header, list[bytes]]:
        request = ChangeRange(
            after=after,
            until=until,
            selection=dict(selection),
            limit=limit,
            files=archived.files(after, until),
            archived_prefixes=archived.prefixes,
            seconds=self._queries.limits.seconds / 2,
        )
        job = Job(
            request=b"",
            scope={},
            form="rows",
            rows_max=0,
            bytes_max=0,
            directory=str(self._history.directory),
            tables=[part.info for part in view.tables if part.info.min_index <= until],
            archived={},
            changes=request,
        )
        question = await trio.to_thread.run_sync(_encode_job, job, request, view)
        return await self._queries.ask_process(question, PAGE_BYTES_MAX)


def _gaps(view: View, archived: ArchiveIndex) -> list[Gap]:
    return archived.gaps + [
        Gap(missing.first_index, missing.last_index, table.name)
        for missing in view.missing
        for table in changes.TABLES
        if missing.meets(table.prefix(), keys.after(table.prefix()))
    ]


def _check_cursor(
    after: Entry, header: Header, gaps: Sequence[Gap], archived: ArchiveIndex, query: ChangeQuery
) -> None:
    """Raise unless the history has the cursor's entry, or has lost it in a way that the caller accepts."""
    at_cursor = header.at_cursor
    if at_cursor == after:
        return
    if at_cursor.log_index == after.log_index or (at_cursor != START and at_cursor.time_ns >= after.time_ns):
        raise CursorDiverged
    for gap in gaps:
        if gap.first <= after.log_index:
            if query.skips_missing:
                return
            raise ChangesMissing(gap.first, gap.last)
    day, name = max(((day, name) for name, day in archived.pruned.items()), default=(-1, ""))
    if day < header.cursor_day:
        raise CursorDiverged
    if not query.skips_pruned:
        raise ChangesPruned(name, day)


def _check_pruned(after: Entry, cursor_day: int, selection: Selection, archived: ArchiveIndex) -> None:
    """Raise ChangesPruned if a pruned day may have had wanted rows after the cursor.

    A calendar change can move the trading day back, so an earlier day counts too if another table shows that it ended
    after the cursor.
    """
    lost = [
        (day, name)
        for name, day in archived.pruned.items()
        if name in selection and (day >= cursor_day or archived.pruned_ends[name] > after.log_index)
    ]
    if lost:
        day, name = max(lost)
        raise ChangesPruned(name, day)


def _encode_job(job: Job, request: ChangeRange, view: View) -> list[bytes]:
    """Encode a job with the unflushed rows that it needs. This is slow, so call it in a thread."""
    low, high = keys.tail(request.after + 1, 0), keys.tail(request.until + 1, 0)
    rows: list[Stored] = []
    previous: dict[bytes, Stored] = {}  # for each table and day, a row of the last entry up to the cursor
    for table in changes.TABLES if view.flushed_index < request.until else ():
        for key, value in view.memory_scan(table.prefix(), keys.after(table.prefix())):
            end = key[-keys.TAIL_BYTES :]
            if value is None or end >= high:
                continue
            if end >= low:
                rows.append((key, value))
            elif (newest := previous.get(key[:DAY_BYTES])) is None or newest[0][-keys.TAIL_BYTES :] < end:
                previous[key[:DAY_BYTES]] = key, value
    rows += previous.values()
    pieces = [rows[first : first + ROWS_PER_FRAME] for first in range(0, len(rows), ROWS_PER_FRAME)]
    return [*(jobs.frame(jobs.encode(piece)) for piece in (job, *pieces)), jobs.END]
