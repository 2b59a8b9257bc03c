"""The memtable: holds the newest rows in memory until they are flushed.

`_rows` maps each key to its newest version, which links to older ones. A write replaces the previous version unless an
open view can see it. A key that is written a million times therefore costs one row, and a version chain is never longer
than the number of views taken since the last flush.

The writer does not sort. Readers sort the keys in their own threads when they scan (`_ordered`). Most rows are scanned
only once, by the flush.

**Threads.** Nothing here relies on the GIL for atomicity. All access to the rows holds the engine's lock, for at most
one `apply` or `CHUNK_ROWS` rows and never across I/O. Only immutable data leaves the lock: bytes, tuples, and a key
list that is no longer modified.
"""

from __future__ import annotations

import threading
import time
from bisect import bisect_left
from collections.abc import Iterable, Iterator
from operator import itemgetter

from storage.engine.block import ABSENT, Absent, Rows

CHUNK_ROWS = 256
RUN_KEYS = 2_048  # keys sorted at a time; the GIL is released between runs
_YIELD_S = 0.00005  # long enough to hand the GIL to a waiting thread
# CPython's overhead per row: two bytes objects (33 each), the version (72), the dict slot (about 100) and the slot in
# the sorted list (16).
ROW_OVERHEAD_BYTES = 256


# (log index, value or None for a tombstone, previous version). `apply` creates one per row, and a plain tuple costs a
# third as much as a named one.
Version = tuple[int, bytes | None, "Version | None"]


class MemTable:
    """An in-memory table of the history rows written by the log entries after `first_index`, up to `last_index`. It
    becomes read-only ("frozen") when a new memtable takes over the writes.
    """

    def __init__(self, lock: threading.Lock, first_index: int) -> None:
        """Create an empty memtable. `lock` is the storage engine's lock, and `first_index` is the last log entry that
        older tables already cover.
        """
        self._lock = lock
        self._rows: dict[bytes, Version] = {}
        self._added: list[bytes] = []  # keys not yet merged into `_sorted`
        self._sorted: list[bytes] = []  # replaced, never modified in place
        self._sorting = threading.Lock()  # taken before the engine's lock
        self.first_index = self.last_index = first_index
        self.bytes = 0

    def __len__(self) -> int:
        return len(self._rows)

    def apply(self, index: int, keys: Iterable[bytes], values: Iterable[bytes | None], size: int, pinned: int) -> None:
        """Add the rows of one log entry, which total `size` bytes, to the memtable. `pinned` is the log index of the
        newest open read view; older versions that a view can see are kept. The caller holds the lock.
        """
        self.bytes += size
        for key, value in zip(keys, values):  # noqa: B905 (both come from one dict, and `strict` is slow)
            top = self._rows.get(key)
            if top is None:
                self._added.append(key)
                self.bytes += ROW_OVERHEAD_BYTES
            elif top[0] > pinned:  # no view can see it
                self.bytes -= len(key) + len(top[1] or b"")
                top = top[2]
            else:  # both versions share the key
                self.bytes += ROW_OVERHEAD_BYTES - len(key)
            self._rows[key] = (index, value, top)
        self.last_index = index

    def newest(self, key: bytes) -> bytes | Absent | None:
        """Return the newest value of `key`. The caller holds the lock."""
        version = self._rows.get(key)
        return ABSENT if version is None else version[1]

    def get(self, key: bytes, index: int) -> bytes | Absent | None:
        """Return the value of `key` as of log entry `index`. Thread-safe."""
        with self._lock:
            return self._as_of(key, index)

    def scan(self, start: bytes, end: bytes | None, index: int, *, reverse: bool = False) -> Iterator[Rows]:
        """Yield the memtable's rows with keys in [start, end) as of log entry `index`, including tombstones. An `end`
        of None is unbounded. Thread-safe.
        """
        ordered = self._ordered()  # keys added after this are newer than `index`
        first = bisect_left(ordered, start)
        behind = len(ordered) if end is None else bisect_left(ordered, end, first)
        for place in range(0, behind - first, CHUNK_ROWS):
            if reverse:
                keys = ordered[max(first, behind - place - CHUNK_ROWS) : behind - place]
                keys.reverse()
            else:
                keys = ordered[first + place : min(behind, first + place + CHUNK_ROWS)]
            with self._lock:
                if index >= self.last_index:  # the newest versions are all visible
                    table = self._rows
                    rows = [(key, table[key][1]) for key in keys]
                else:
                    rows = [(key, value) for key in keys if (value := self._as_of(key, index)) is not ABSENT]
            if rows:
                yield rows

    def unsorted(self) -> tuple[list[bytes], list[bytes | None]]:
        """Return all keys of the memtable and their newest values, unsorted. The memtable must be read-only (frozen),
        so no lock is needed.
        """
        return list(self._rows), list(map(itemgetter(1), self._rows.values()))

    def _ordered(self) -> list[bytes]:
        """Return all keys in sorted order."""
        with self._sorting:
            with self._lock:
                added, self._added = self._added, []
            for first in range(0, len(added), RUN_KEYS):
                keys = self._sorted + added[first : first + RUN_KEYS]
                keys.sort()  # the already sorted prefix costs one comparison per key
                self._sorted = keys
                if len(added) > RUN_KEYS:
                    time.sleep(_YIELD_S)
            return self._sorted

    def _as_of(self, key: bytes, index: int) -> bytes | Absent | None:
        version = self._rows.get(key)
        while version is not None and version[0] > index:
            version = version[2]
        return ABSENT if version is None else version[1]
