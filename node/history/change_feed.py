"""Serves the change feed: from the tail in memory if it has the cursor's entry, and otherwise from the history."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import trio

from api.base.cancellation import departure_check, while_connected
from api.base.change_ports import ChangeQuery, Changes, Cursor, CursorDiverged
from node.exchange.machine import Machine
from node.history.change_pages import read_page
from node.history.change_tail import Filter
from node.history.past_changes import PastChanges
from node.history.query_pool import QueryPool
from node.history.store import History
from storage.changes import Entry, Selection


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
        has_left = departure_check()
        selection = select()
        while True:
            row_filter = Filter(selection)
            until = min(tail.index, self._machine.index)
            if is_verified and tail.covers(position):
                page = await read_page(tail.batches_after(position), after, row_filter, query.limit)
            else:
                page = await while_connected(partial(self._past.read, after, until, selection, query))
                is_verified = True
            if page.row_count or page.has_more or trio.current_time() >= deadline or has_left():
                return page
            after = Entry(*page.last)
            position = until
            passed = None
            if not tail.batches_after(position) and tail.covers(position):
                is_outdated = partial(_is_outdated, select, selection, has_left)
                self._history.hurry()
                passed = await tail.waiters.wait(row_filter.topics, deadline, is_outdated)
            awaited = selection
            selection = select()
            if passed is not None and passed.log_index > position and selection == awaited:
                after = passed  # saves a search through all that others did meanwhile
                position = passed.log_index


def _is_outdated(select: Callable[[], Selection], selection: Selection, has_left: Callable[[], bool]) -> bool:
    """Return True if a consumer should no longer wait for this selection."""
    try:
        return select() != selection or has_left()
    except Exception:
        return True  # the consumer's own task calls `select` again, and gets the error
