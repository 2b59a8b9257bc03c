"""Reads a page of the change feed from the history, in a query worker.

The history is sorted by account, and the feed by log index. So the worker first lists the log index of every key in
the parts that a page may need, and caches those lists. A page then decodes only its own rows.
"""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from functools import lru_cache, partial
from typing import Final, Protocol
from zlib import crc32

import polars as pl

from storage import changes, keys
from storage.changes import START, Change, Entry, Stored, estimate_rows
from storage.engine.sstable import TableInfo
from storage.engine.tables import Tables
from storage.history import BY_NAME
from storage.queries.dataframes import scan_archived
from storage.queries.frame_cache import FrameCache
from storage.queries.jobs import ArchivedChanges, ChangeRange, Header, Job
from storage.schema import DAY_BYTES, Kind, Table

READ_AHEAD_ROWS: Final = 200_000  # of an archived file, whose every read decodes the whole file
INDEX: Final = pl.col("log_index")
_SIZES: Final = {"log_index": pl.Int64, "rows": pl.UInt16}
_KEYS: Final = {**_SIZES, "block": pl.UInt32, "account": pl.UInt32}


class Unfinished(Exception):
    """The job's time is up. The next attempt continues with what this one has cached."""


class Part(Protocol):
    """Some rows of one table, written by the log entries `first` to `last`. Ranges exclude `after`."""

    table: Table
    first: int
    last: int

    def newest(self, until: int) -> tuple[Entry, int] | None:
        """Return the last entry up to `until` that has a row here, with the row's trading day."""
        ...

    def sizes(self, after: int, until: int, accounts: list[str] | None, limit: int) -> pl.DataFrame:
        """Estimate the wanted rows by log index (`_SIZES`). The list may end once it has `limit` rows."""
        ...

    def read(self, after: int, until: int, accounts: list[str] | None) -> list[Change]:
        """Return the wanted rows. `until` must not be beyond a list of `sizes` that ended early."""
        ...


def read_changes(
    job: Job, request: ChangeRange, memory: Sequence[Stored], tables: Tables, cache: FrameCache
) -> tuple[Header, list[bytes]]:
    """Return a page of changes, and what the history has at the cursor. Raises Unfinished, StorageError."""
    parts = sorted(_parts(job, request, memory, tables, cache), key=lambda part: part.first)
    at_cursor, day = _newest(parts, request.after)
    end = _page_end(parts, request)
    page: list[Change] = []
    for part in parts:
        if _is_wanted(part, request, end):
            page += part.read(request.after, end, request.selection[part.table.name])
    if changes.keep_first_entries(page, request.limit):
        end = page[-1].log_index
    last = Entry(end, page[-1].timestamp) if page and page[-1].log_index == end else _newest(parts, end)[0]
    header = Header(row_count=len(page), truncated=end < request.until, at_cursor=at_cursor, cursor_day=day, last=last)
    return header, changes.encode(page)


def _parts(
    job: Job, request: ChangeRange, memory: Sequence[Stored], tables: Tables, cache: FrameCache
) -> Iterator[Part]:
    deadline = time.monotonic() + request.seconds
    archived = _split_prefixes(request.archived_prefixes)
    for file in request.files:
        yield _ArchivedPart(file, cache, deadline)
    for info in job.tables:
        prefixes = cache.summaries.get(("change days", info.number))
        if prefixes is None:
            prefixes = _day_prefixes(tables, info)
            cache.summaries.put(("change days", info.number), prefixes)
        for prefix in prefixes:
            if prefix not in archived:
                yield _StoredPart(tables, info, prefix, cache, deadline)
    by_table: defaultdict[int, list[Stored]] = defaultdict(list)
    for row in memory:
        if row[0][:DAY_BYTES] not in archived:
            by_table[row[0][0]].append(row)
    yield from map(_MemoryPart, by_table.values())


@lru_cache(maxsize=1)
def _split_prefixes(joined: bytes) -> frozenset[bytes]:
    return frozenset(joined[start : start + DAY_BYTES] for start in range(0, len(joined), DAY_BYTES))


def _day_prefixes(tables: Tables, info: TableInfo) -> tuple[bytes, ...]:
    def scan(start: bytes, end: bytes) -> Iterator[tuple[bytes, bytes | None]]:
        if start <= info.max_key and info.min_key < end:
            for rows in tables.reader(info).scan(start, end):
                yield from rows

    return tuple(table.prefix(day) for table in changes.TABLES for day in table.days(scan))


def _is_wanted(part: Part, request: ChangeRange, end: int) -> bool:
    return part.table.name in request.selection and request.after < part.last and part.first <= end


def _page_end(parts: Sequence[Part], request: ChangeRange) -> int:
    """Return the log index at which the page has about `limit` rows. `parts` are sorted by their first entry."""
    end = request.until
    sizes = pl.DataFrame(schema=_SIZES)
    for part in parts:
        if not _is_wanted(part, request, end):
            continue
        added = part.sizes(request.after, end, request.selection[part.table.name], request.limit)
        sizes = pl.concat([sizes, added]).sort("log_index").head(request.limit)
        full = sizes.filter(pl.col("rows").cum_sum() >= request.limit)
        if full.height:
            end = full.item(0, "log_index")
    return end


def _newest(parts: Sequence[Part], until: int) -> tuple[Entry, int]:
    """Return the last entry up to `until` that has a change of any table and account, with its trading day."""
    best = START, 0
    for part in sorted(parts, key=lambda part: -part.last):
        if min(part.last, until) <= best[0].log_index:
            break
        if part.first <= until:
            best = max(best, part.newest(until) or best)
    return best


def _between(frame: pl.DataFrame, after: int, until: int) -> pl.DataFrame:
    """Slice a frame that is sorted by log index."""
    start, end = frame["log_index"].search_sorted(pl.Series([after, until]), side="right")
    return frame.slice(start, max(0, end - start))


def _check_time(deadline: float) -> None:
    if time.monotonic() > deadline:
        raise Unfinished


def _entry_and_day(stored: Stored) -> tuple[Entry, int]:
    return changes.entry_of(stored), int.from_bytes(stored[0][1:DAY_BYTES])


def _wanted(rows: Sequence[Stored], after: int, until: int, accounts: Collection[str] | None) -> list[Stored]:
    low, high = keys.tail(after + 1, 0), keys.tail(until + 1, 0)
    in_range = [row for row in rows if low <= row[0][-keys.TAIL_BYTES :] < high]
    if accounts is None:
        return in_range
    names = set(map(keys.text, accounts))
    return [row for row in in_range if changes.account_of(row[0]) in names]


class _MemoryPart:
    """The unflushed rows of one table."""

    def __init__(self, rows: list[Stored]) -> None:
        self._rows = sorted(rows, key=changes.index_of)
        self.table = changes.BY_NUMBER[rows[0][0][0]]
        self.first = changes.index_of(self._rows[0])
        self.last = changes.index_of(self._rows[-1])

    def newest(self, until: int) -> tuple[Entry, int] | None:
        rows = _wanted(self._rows, 0, until, None)
        return _entry_and_day(rows[-1]) if rows else None

    def sizes(self, after: int, until: int, accounts: list[str] | None, limit: int) -> pl.DataFrame:
        rows = _wanted(self._rows, after, until, accounts)[:limit]
        return pl.DataFrame(
            [list(map(changes.index_of, rows)), [estimate_rows(value) for _, value in rows]], _SIZES, orient="col"
        )

    def read(self, after: int, until: int, accounts: list[str] | None) -> list[Change]:
        return changes.from_stored(_wanted(self._rows, after, until, accounts))


class _StoredPart:
    """One trading day of one table in an SSTable. `prefix` begins its keys."""

    def __init__(self, tables: Tables, info: TableInfo, prefix: bytes, cache: FrameCache, deadline: float) -> None:
        self._reader = partial(tables.reader, info)
        self._id = "change keys", info.number, prefix
        self._prefix = prefix
        self._cache = cache
        self._deadline = deadline
        self.table = changes.BY_NUMBER[prefix[0]]
        self.first = info.min_index
        self.last = info.max_index

    def _keys(self) -> pl.DataFrame:
        """Return a row for each key (`_KEYS`), by log index. Accounts are given by checksum, to save memory."""
        frame = self._cache.get(self._id)
        if frame is None:
            _check_time(self._deadline)
            indexes = []
            counts = []
            blocks = []
            accounts = []
            for block in self._reader().blocks(self._prefix, keys.after(self._prefix)):
                rows = self._block(block)
                indexes += map(changes.index_of, rows)
                counts += [estimate_rows(value) for _, value in rows]
                blocks += [block] * len(rows)
                accounts += [crc32(changes.account_of(key)) for key, _ in rows]
            frame = pl.DataFrame([indexes, counts, blocks, accounts], _KEYS, orient="col").sort("log_index")
            self._cache.put(self._id, frame)
        return frame

    def _block(self, number: int) -> list[Stored]:
        prefix = self._prefix
        return [(key, value) for key, value in self._reader().rows(number) if value and key.startswith(prefix)]

    def _wanted_keys(self, after: int, until: int, accounts: list[str] | None) -> pl.DataFrame:
        frame = _between(self._keys(), after, until)
        if accounts is None:
            return frame
        return frame.filter(pl.col("account").is_in([crc32(keys.text(account)) for account in accounts]))

    def newest(self, until: int) -> tuple[Entry, int] | None:
        frame = _between(self._keys(), 0, until)
        if not frame.height:
            return None
        index, _, block, _ = frame.row(-1)
        return _entry_and_day(_wanted(self._block(block), index - 1, index, None)[0])

    def sizes(self, after: int, until: int, accounts: list[str] | None, limit: int) -> pl.DataFrame:
        return self._wanted_keys(after, until, accounts).head(limit)[list(_SIZES)]

    def read(self, after: int, until: int, accounts: list[str] | None) -> list[Change]:
        blocks = self._wanted_keys(after, until, accounts)["block"].unique()
        return changes.from_stored(
            row for block in blocks for row in _wanted(self._block(block), after, until, accounts)
        )


class _ArchivedPart:
    """One trading day of one table in a Parquet file."""

    def __init__(self, archived: ArchivedChanges, cache: FrameCache, deadline: float) -> None:
        self._file = archived.file
        self._day = archived.trading_day
        self._cache = cache
        self._deadline = deadline
        self._rows_ahead = pl.DataFrame()  # of the last call of `sizes`
        self.table = BY_NAME[archived.table]
        self.first = archived.first_index
        self.last = archived.last_index

    def _scan(self) -> pl.LazyFrame:
        _check_time(self._deadline)
        self._cache.verify(self._file)
        return scan_archived(self.table, [self._file], self._cache.check(self._file).schema, exact=True)

    def newest(self, until: int) -> tuple[Entry, int] | None:
        key = "change entries", self._file
        entries = self._cache.get(key)
        if entries is None:
            entries = self._scan().select("log_index", "timestamp").unique("log_index").sort("log_index").collect()
            self._cache.put(key, entries)
        entries = _between(entries, 0, until)
        return (Entry(*entries.row(-1)), self._day) if entries.height else None

    def sizes(self, after: int, until: int, accounts: list[str] | None, limit: int) -> pl.DataFrame:
        self._rows_ahead = self._read_ahead(after, accounts, limit)
        indexes = _between(self._rows_ahead, after, until).head(limit)
        return indexes.select(INDEX, rows=pl.lit(1, _SIZES["rows"]))

    def _read_ahead(self, after: int, accounts: list[str] | None, limit: int) -> pl.DataFrame:
        """Return the whole entries of at least the next `limit` wanted rows, or all that are left, by log index."""
        key = "change rows", self._file, None if accounts is None else tuple(accounts)
        cached = self._cache.get(key)
        if cached is not None:
            start, end, frame = cached
            if start <= after and (end == self.last or _between(frame, after, end).height >= limit):
                return frame
        rows = self._scan().filter(after < INDEX)
        if accounts is not None:
            rows = rows.filter(pl.col("account_id").is_in(accounts))
        row_count = max(READ_AHEAD_ROWS, limit)
        indexes = rows.select(INDEX.bottom_k(row_count)).collect().to_series()
        end = indexes.sort()[-1] if len(indexes) == row_count else self.last
        amounts = [column.name for column in self.table.columns if column.kind in (Kind.PRICE, Kind.MONEY)]
        units = pl.col(amounts).to_physical().cast(pl.Int64)
        frame = rows.filter(end >= INDEX).with_columns(units).collect().sort("log_index")
        self._cache.put(key, (after, end, frame))
        return frame

    def read(self, after: int, until: int, accounts: list[str] | None) -> list[Change]:
        columns = _between(self._rows_ahead, after, until).get_columns()
        return changes.from_columns(self.table, [column.to_list() for column in columns])
