"""The read path for SSTables: a cache of open tables, range scans and point lookups."""

from __future__ import annotations

import math
from bisect import bisect_left
from collections.abc import Iterator
from itertools import chain
from pathlib import Path
from typing import Final

from storage.cache import Cache
from storage.engine.block import ABSENT, Absent, Row, Rows
from storage.engine.manifest import Erasure, State
from storage.engine.sstable import Blocks, TableInfo, TableReader, overlapping

UNUSED_S: Final = 60.0  # a table or block leaves its cache if it is not used for this long, or at most twice as long


class Tables:
    """A thread-safe LRU cache of open SSTable files."""

    def __init__(self, directory: Path, open_max: int, block_cache_bytes: int) -> None:
        self._directory = directory
        self.blocks: Blocks = Cache(block_cache_bytes)
        self._readers: Cache[int, TableReader] = Cache(open_max)
        self._evicted_at = -math.inf

    def reader(self, info: TableInfo) -> TableReader:
        """Return the cached reader of a table, opening it if needed. Raises DamagedHistory, UnknownFormat,
        WriteFailed.
        """
        reader = self._readers.get(info.number)
        if reader is None:
            reader = self.open(info)
            self._readers.put(info.number, reader, 1)
        return reader

    def open(self, info: TableInfo) -> TableReader:
        """Open a new reader for an SSTable, bypassing the cache, so that everything except the data blocks is verified
        again. Raises the same errors as `reader`.
        """
        return TableReader(self._directory, info, self.blocks)

    def forget(self, number: int) -> None:
        """Evict a table whose file is about to be deleted. Existing readers keep working through their open
        descriptor.
        """
        self._readers.forget(number)

    def evict_unused(self, now: float) -> None:
        """Free the tables and blocks that are no longer read. Call this regularly; `now` is a monotonic time.

        Most tables are read only while they are new. Their indexes would otherwise take up memory until the cache is
        full.
        """
        if now - self._evicted_at >= UNUSED_S:
            self._evicted_at = now
            self._readers.evict_unused()
            self.blocks.evict_unused()


class Part:
    """An SSTable as a read view sees it, without the rows that range deletions have removed.

    Its rows never change, so data derived from them can be cached under `id`.
    """

    __slots__ = ("_erasures", "_tables", "id", "info", "level")

    def __init__(self, tables: Tables, state: State, level: int, info: TableInfo) -> None:
        self._tables = tables
        self._erasures: tuple[Erasure, ...] = state.erased(info) if state.erasures else ()
        self.level = level
        self.info = info
        # Erasures only grow: a later erasure of the same rows has a higher index or different bounds.
        self.id = (info.number, self._erasures)

    def scan(self, start: bytes = b"", end: bytes | None = None, *, reverse: bool = False) -> Iterator[Row]:
        """Yield the SSTable's rows with keys in [start, end), including tombstones. An `end` of None is unbounded.
        Raises DamagedHistory.
        """
        return chain.from_iterable(self.batches(start, end, reverse=reverse))

    def size(self, start: bytes, end: bytes) -> int:
        """Estimate the bytes of the rows with keys in [start, end), including erased ones. Raises DamagedHistory."""
        if start > self.info.max_key or end <= self.info.min_key:
            return 0
        return self._tables.reader(self.info).size(start, end)

    def batches(self, start: bytes = b"", end: bytes | None = None, *, reverse: bool = False) -> Iterator[Rows]:
        """Yield the SSTable's rows with keys in [start, end), as one list per data block."""
        if not (self._erasures or (end is not None and end <= self.info.min_key) or start > self.info.max_key):
            yield from self._tables.reader(self.info).scan(start, end, reverse=reverse)
            return
        pieces = without(start, end, self._erasures)
        for low, high in reversed(pieces) if reverse else pieces:
            if low <= self.info.max_key and (high is None or high > self.info.min_key):
                yield from self._tables.reader(self.info).scan(low, high, reverse=reverse)


def without(start: bytes, end: bytes | None, erasures: tuple[Erasure, ...]) -> list[tuple[bytes, bytes | None]]:
    """Subtract the deleted key ranges from [start, end), and return the remaining ranges in order."""
    pieces: list[tuple[bytes, bytes | None]] = []
    for erasure in sorted(erasures):
        if end is not None and erasure.start >= end:
            break
        if erasure.start > start:
            pieces.append((start, erasure.start))
        start = max(start, erasure.end)
    if end is None or start < end:
        pieces.append((start, end))
    return pieces


def parts(tables: Tables, state: State) -> list[Part]:
    """Return all SSTables, newest first, so that the first one that holds a key has its current value."""
    return [Part(tables, state, level, info) for level, infos in enumerate(state.levels) for info in infos]


def sources(
    tables: Tables, state: State, start: bytes, end: bytes | None, *, reverse: bool = False
) -> list[Iterator[Rows]]:
    """Return sorted row iterators over the keys [start, end), newest data first, ready to be merged: one per level 0
    SSTable, then one per deeper level.
    """
    found = [
        Part(tables, state, 0, info).batches(start, end, reverse=reverse)
        for info in state.levels[0]
        if start <= info.max_key and (end is None or info.min_key < end)
    ]
    for level, infos in enumerate(state.levels[1:], 1):
        chosen = overlapping(infos, start, infos[-1].max_key if end is None else end) if infos else ()
        if chosen:
            found.append(level_rows(tables, state, level, chosen, start, end, reverse=reverse))
    return found


def level_rows(
    tables: Tables,
    state: State,
    level: int,
    infos: tuple[TableInfo, ...],
    start: bytes = b"",
    end: bytes | None = None,
    *,
    reverse: bool = False,
) -> Iterator[Rows]:
    """Yield the rows of one level's non-overlapping SSTables, in key order."""
    for info in reversed(infos) if reverse else infos:
        yield from Part(tables, state, level, info).batches(start, end, reverse=reverse)


class Search:
    """Looks up single keys in a fixed set of SSTables, and counts how well their Bloom filters work."""

    __slots__ = ("checks", "false", "passes")

    def __init__(self) -> None:
        self.checks = self.passes = self.false = 0

    def get(self, tables: Tables, state: State, key: bytes) -> bytes | None:
        """Return the newest value of `key`, or None if it is absent or deleted. Raises DamagedHistory."""
        for info in state.levels[0]:
            if info.min_key <= key <= info.max_key:
                value = self._find_in(tables, info, key)
                if not isinstance(value, Absent):
                    return None if _is_erased(state, info, key) else value
        for level in state.levels[1:]:
            if level:
                at = bisect_left(level, key, key=_max_key)
                if at < len(level) and level[at].min_key <= key:
                    value = self._find_in(tables, level[at], key)
                    if not isinstance(value, Absent):
                        return None if _is_erased(state, level[at], key) else value
        return None

    def _find_in(self, tables: Tables, info: TableInfo, key: bytes) -> bytes | Absent | None:
        reader = tables.reader(info)
        self.checks += 1
        if key not in reader.filter:
            return ABSENT
        self.passes += 1
        value = reader.find(key)
        if value is ABSENT:
            self.false += 1
        return value


def _max_key(info: TableInfo) -> bytes:
    return info.max_key


def _is_erased(state: State, info: TableInfo, key: bytes) -> bool:
    return any(info.max_index <= gone.index and gone.start <= key < gone.end for gone in state.erasures)
