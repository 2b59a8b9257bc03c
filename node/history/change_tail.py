"""The newest rows of the change feed, in memory, so that a consumer who keeps up needs no query.

The tail shares its keys and values with the memtable, and decodes nothing until a consumer asks. It keeps no state for
a consumer between requests, so a stalled one costs nothing.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import chain
from operator import attrgetter
from typing import Final

from node.history.change_waiters import ChangeWaiters, Topic
from storage import changes, keys
from storage.changes import BY_NUMBER, START, Entry, Selection, Stored, index_of
from storage.history import BY_NAME

BYTES_MAX: Final = 16 * 1024 * 1024
KEY_OVERHEAD_BYTES: Final = 160  # two bytes objects, their tuple, and their places in lists
BATCH_OVERHEAD_BYTES: Final = 1024
_LAST: Final = attrgetter("last")


class Filter:
    """A `Selection` in the terms of stored keys."""

    def __init__(self, selection: Selection) -> None:
        numbered = {BY_NAME[name].number: accounts for name, accounts in selection.items()}
        self.whole_tables = {number for number, accounts in numbered.items() if accounts is None}
        self.accounts = {
            (number, keys.text(account)) for number, accounts in numbered.items() for account in accounts or ()
        }

    @property
    def topics(self) -> list[Topic]:
        return [*self.whole_tables, *self.accounts]


class Batch:
    """The changes of the whole log entries that the history stored together, by log index."""

    __slots__ = ("_by_account", "_by_table", "last", "rows", "size")

    def __init__(self, rows: list[Stored]) -> None:
        self.rows = rows
        self.last = index_of(rows[-1])
        self.size = BATCH_OVERHEAD_BYTES + KEY_OVERHEAD_BYTES * len(rows) + sum(map(len, chain.from_iterable(rows)))
        self._by_table: defaultdict[int, list[Stored]] | None = None
        self._by_account: defaultdict[tuple[int, bytes], list[Stored]] | None = None

    def select(self, row_filter: Filter) -> list[Stored]:
        """Return the wanted rows, in no particular order. All consumers share the work of grouping them."""
        if len(row_filter.whole_tables) == len(BY_NUMBER):
            return self.rows
        if self._by_table is None or self._by_account is None:
            self._by_table = defaultdict(list)
            self._by_account = defaultdict(list)
            for row in self.rows:
                key = row[0]
                self._by_table[key[0]].append(row)
                self._by_account[key[0], changes.account_of(key)].append(row)
        groups = [self._by_table[number] for number in self._by_table.keys() & row_filter.whole_tables]
        groups += [self._by_account[account] for account in self._by_account.keys() & row_filter.accounts]
        return list(chain.from_iterable(groups))


class ChangeTail:
    """Holds every change of the log entries after `floor`, up to `index`."""

    def __init__(self, bytes_max: int = BYTES_MAX) -> None:
        self.bytes_max = bytes_max
        self.bytes = 0
        self.floor = 0
        self.index = 0
        self.base: Entry | None = START  # the last entry with a change up to `floor`; None if it is not known
        self.waiters = ChangeWaiters(lambda: self.newest)
        self._batches: list[Batch] = []

    def restart(self, index: int) -> None:
        """Empty the tail, which continues after log entry `index`."""
        self.waiters.wake_all()  # they may want rows of the skipped entries
        self._batches = []
        self.bytes = 0
        self.floor = self.index = index
        self.base = None if index else START

    def extend(self, index: int, stored: Iterable[Stored]) -> bool:
        """Add the history rows of the next log entries, up to `index`. Return True if that wakes a consumer."""
        self.index = max(self.index, index)  # a log replay begins before the history's end
        rows = [row for row in stored if row[0][0] in BY_NUMBER]
        if not rows:
            return False
        is_wanted = self.waiters.wake_for(rows)
        batch = Batch(rows)
        self._batches.append(batch)
        self.bytes += batch.size
        if self.bytes > self.bytes_max:
            self._evict()
        return is_wanted

    def _evict(self) -> None:
        count = 0
        while self.bytes > self.bytes_max * 7 // 8:  # several batches at once, which is cheaper
            self.bytes -= self._batches[count].size
            count += 1
        self.base = changes.entry_of(self._batches[count - 1].rows[-1])
        self.floor = self.base.log_index
        del self._batches[:count]

    @property
    def newest(self) -> Entry | None:
        """The last entry that has a change, or None if only the history knows it."""
        return changes.entry_of(self._batches[-1].rows[-1]) if self._batches else self.base

    def covers(self, after: int) -> bool:
        """Return True if the tail has every change after this log index."""
        return after >= (self.floor if self.base is None else self.base.log_index)

    def has(self, entry: Entry) -> bool:
        """Return True if the tail can confirm that an entry with this index and time has a change."""
        place = bisect_left(self._batches, entry.log_index, key=_LAST)
        if entry == self.base or place == len(self._batches):
            return entry == self.base
        rows = self._batches[place].rows
        return changes.entry_of(rows[bisect_left(rows, entry.log_index, key=index_of)]) == entry

    def batches_after(self, after: int) -> Sequence[Batch]:
        """Return the batches that have changes after a log index. The first may also have earlier ones."""
        return self._batches[bisect_right(self._batches, after, key=_LAST) :]
