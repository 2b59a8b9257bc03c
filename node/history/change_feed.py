"""Serves the change feed: from the tail in memory if it has the cursor's entry, and otherwise from the history."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import trio

from api.change_ports import ChangeQuery, Changes, Cursor, CursorDiverged
from node.exchange.machine import Machine
from node.history.change_tail import Batch, Filter
from node.history.past_changes import PastChanges
from node.history.query_pool import QueryPool
from node.history.store import History
from storage import changes
from storage.changes import Entry, Selection, Stored

SLICE_KEYS: Final = 256  # decoded without a pause, on the matching thread
RECHECK_S: Final = 1.0  # the time between two checks of a waiting consumer's rights


class ChangeFeed:
    def __init__(self, machine: Machine, history: History, queries: QueryPool) -> None:
        self._machine = machine
        self._history = history
        self._tail = history.tail
        self._past = PastChanges(history, queries)

    async def newest(self, query: ChangeQuery) -> Entry:
        """Return the last entry that has a change. Raises QueryRefused."""
        await self._history.reached(self._machine.index)
        return self._tail.newest or await self._past.newest(query.requester)

    async def read(self, cursor: Cursor, query: ChangeQuery, select: Callable[[], Selection]) -> Changes:
        """Return the next changes after an entry. If there are none, wait up to `query.wait_s` for some.

        `select` returns the rows that the caller wants and may see now, or raises. It is called after the changes to
        be read have been applied, so it includes an account that was opened meanwhile. Raises CursorDiverged,
        ChangesPruned, ChangesMissing, QueryRefused.
        """
        deadline = trio.current_time() + query.wait_s
        tail = self._tail
        after = Entry(*cursor)
        if after.log_index > self._machine.index:
            raise CursorDiverged
        if not query.wait_s or after.log_index > tail.index:
            await self._history.reached(self._machine.index)
        position = after.log_index  # no wanted change lies between `after` and this index
        is_verified = tail.has(after)
        while True:
            selection = select()
            until = min(tail.index, self._machine.index)
            if is_verified and tail.covers(position):
                page = await _read_batches(tail.batches_after(position), after, Filter(selection), query.limit)
            else:
                page = await self._past.read(after, until, selection, query)
                is_verified = True
            if page.row_count or page.has_more or trio.current_time() >= deadline:
                return page
            after = Entry(*page.last)
            position = until
            if not tail.batches_after(position) and tail.covers(position):
                with trio.move_on_at(min(deadline, trio.current_time() + RECHECK_S)):
                    await tail.wait(Filter(selection))


async def _read_batches(batches: Sequence[Batch], after: Entry, row_filter: Filter, limit: int) -> Changes:
    """Build a page from the tail's batches, in slices, so that orders need not wait for it."""
    pieces: list[bytes] = []
    count = 0
    rows: list[Stored] = []
    for number, batch in enumerate(batches, 1):
        selected = batch.select(row_filter)
        rows += selected if number > 1 else [row for row in selected if changes.index_of(row) > after.log_index]
        is_last = number == len(batches)
        if is_last or len(rows) >= min(SLICE_KEYS, limit - count):
            decoded = changes.from_stored(rows)
            is_cut = changes.keep_first_entries(decoded, limit - count)
            pieces += changes.encode(decoded)
            count += len(decoded)
            rows = []
            if is_cut or (count >= limit and not is_last):
                return Changes(pieces, count, Entry(decoded[-1].log_index, decoded[-1].timestamp), has_more=True)
        if not is_last and (number % SLICE_KEYS == 0 or (selected and not rows)):
            await trio.lowlevel.checkpoint()
    return Changes(pieces, count, changes.entry_of(batches[-1].rows[-1]) if batches else after, has_more=False)
