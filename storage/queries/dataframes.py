"""Builds the polars frames that queries run on.

A frame combines three **sources**: the engine's SSTables, its memtable rows, and the Parquet files of archived days.
The first two hold rows of all tables, sorted by key. Rows are written once, so each is in exactly one source, and an
archived day is read only from its file. Together the sources form a consistent view at one log index, regardless of
concurrent flushes, compactions and archiving. Each source is read by table and trading day, so that a query can skip
the segments that it does not need (`storage.queries.segments`).

Column types in results:

    INT, TIME, DAY  Int64 (ns since the epoch; YYYYMMDD)      TEXT, CODE  String
    PRICE           Float64, exact up to 900 billion          BOOL        Boolean
    MONEY           Decimal(38, 4), exact, also in sums       PRICES, INTS  lists

Only the query worker (`storage.queries.worker`) imports this module: polars is slow to load, and decoding a million
rows takes a second of CPU time.
"""

from __future__ import annotations

import sys
from bisect import bisect_left
from collections import OrderedDict
from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping, Sequence
from itertools import chain, groupby, islice
from pathlib import Path
from typing import Any, Final, NamedTuple, Protocol, TypeVar

import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq

from storage import history, keys
from storage.archive import File, matches_digest
from storage.errors import DamagedHistory
from storage.queries.corrections import CORRECTED, drop_removed
from storage.queries.jobs import Removal, Settled
from storage.queries.literals import NameResolver
from storage.queries.omissions import ALL_DAYS, DayRange, Omissions
from storage.queries.segments import ANY, EMPTY, RANGED, UNBOUNDED, Bounds, Segment, Span, Top, leading, within
from storage.row_blocks import BLOCK_START, NEW_INSTRUMENT, Block, Layout, decode_block
from storage.schema import MALFORMED, SCALE, Column, Kind, Table, is_import_part

CHUNK_ROWS: Final = 32_768  # rows decoded at a time
# Peak bytes of memory per byte of keys and values decoded, when many rows share a key. A million rows peak at about 150
# MB in `trades` and 400 MB in `fills`. In `orders` they peak at 280 MB, and take only 39 MB if they are stored in row
# blocks and have no client order ids.
MEMORY_PER_BYTE: Final = 6
_MEMORY_PER_BYTE_OF: Final = {history.ORDERS: 7, history.FILLS: 5, history.TRADES: 5}
MEGABYTE: Final = 1024 * 1024
ENTRY_BYTES: Final = 1024  # estimated overhead of a cache entry, including its key
Row = tuple[bytes, bytes | None]
T = TypeVar("T")

DTYPES: Final[dict[Kind, pl.DataType]] = {
    Kind.INT: pl.Int64(), Kind.TIME: pl.Int64(), Kind.DAY: pl.Int64(), Kind.PRICE: pl.Float64(),
    Kind.MONEY: pl.Decimal(38, 4), Kind.TEXT: pl.String(), Kind.BOOL: pl.Boolean(), Kind.CODE: pl.String(),
    Kind.PRICES: pl.List(pl.Float64()), Kind.INTS: pl.List(pl.Int64()),
}  # fmt: skip
_RAW: Final[dict[Kind, pl.DataType]] = {  # stored types, except for lists of prices (see `_column`)
    **{kind: pl.Int64() for kind in Kind},
    Kind.TEXT: pl.String(), Kind.BOOL: pl.Boolean(), Kind.PRICES: pl.List(pl.Float64()), Kind.INTS: pl.List(pl.Int64()),
}  # fmt: skip
_INTEGERS: Final = {1: pl.Int8, 4: pl.Int32, 8: pl.Int64}  # by size in the records of row blocks
_UNIT: Final = pl.lit(SCALE, dtype=pl.Decimal(38, 0))

MULTI_DAY_CONDITIONS: Final = ("GTC", "GTD")
ENDED: Final = ("FILLED", "CANCELLED", "EXPIRED", "REJECTED")
ORDER_INTENT_COLUMNS: Final = ("order_price", "order_volume", "volume_left")  # order columns in `fills` rows

UNIONS: Final = history.UNIONS
NAMES: Final = (*history.BY_NAME, *UNIONS)


def tables_of(name: str) -> tuple[Table, ...]:
    """Return the history tables that a name in a query refers to: one table, or several for a union such as `ticks`.
    Raises KeyError.
    """
    return UNIONS.get(name) or (history.BY_NAME[name],)


def schema_of(name: str) -> dict[str, pl.DataType]:
    """Return the column names and polars types of a history table, or of a union of tables. Raises KeyError."""
    return {column.name: DTYPES[column.kind] for table in tables_of(name) for column in table.columns}


def _decimal(units: pl.Expr) -> pl.Expr:
    return (units.cast(pl.Decimal(38, 4)) / _UNIT).cast(pl.Decimal(38, 4))


def display_column(column: Column, *, exact: bool = False) -> pl.Expr:
    """Return the polars expression that converts a stored column to the type that query results use.

    Prices are converted to floats via decimals. Polars divides by a constant by multiplying with its inverse, which
    would turn 3800.2 into 3800.2000000000003.
    """
    expression = pl.col(column.name)
    if column.kind is Kind.MONEY or (column.kind is Kind.PRICE and exact):
        return _decimal(expression).alias(column.name)
    if column.kind is Kind.PRICE:
        return _decimal(expression).cast(pl.Float64).alias(column.name)
    if column.kind is Kind.CODE:
        return expression.replace_strict(column.codes, default=expression.cast(pl.String()), return_dtype=pl.String())
    return expression


def decode_rows(table: Table, stored: Iterable[Row]) -> Iterator[list[Any]]:
    """Yield the column values of each stored row of one table, in key order. Raises UnreadableRow."""
    for _, value in stored:
        if value is not None:
            yield from table.decode(value)


def to_frame(table: Table, rows: Iterable[list[Any]], *, exact: bool = False) -> pl.DataFrame:
    """Convert rows of one history table to a polars data frame with the column types of query results. With `exact`,
    prices are decimals instead of floats.
    """
    chunks = []
    rows = iter(rows)
    expressions = [display_column(column, exact=exact) for column in table.columns]
    while values := list(chain.from_iterable(islice(rows, CHUNK_ROWS))):
        chunks.append(_of_rows(table, values).select(expressions))
    return pl.concat(chunks, rechunk=False) if chunks else _of_rows(table, []).select(expressions)


def decode_frames(table: Table, stored: Iterable[Row], *, exact: bool = False) -> Iterator[pl.DataFrame]:
    """Yield the stored rows of one table and trading day in key order, as one or more data frames of about `CHUNK_ROWS`
    rows. The result equals `to_frame` of `decode_rows`, but row blocks are never split into rows. Raises UnreadableRow.
    """
    expressions = [display_column(column, exact=exact) for column in table.columns]
    values = (value for _, value in stored if value is not None)
    while True:
        try:
            frame = _next_chunk(table, values)
        except MALFORMED as error:
            raise table.unreadable(error) from error
        yield frame.select(expressions)
        if frame.height < CHUNK_ROWS:
            return


def _next_chunk(table: Table, values: Iterator[bytes]) -> pl.DataFrame:
    """Decode stored values until they end or have given `CHUNK_ROWS` rows. The columns have their stored types."""
    layout, count = table.layout, 0
    whole: list[Any] = []  # the column values of the rows that are stored whole, one row after another
    blocks: list[Block] = []
    for value in values:
        if value[:2] == BLOCK_START and layout is not None:
            blocks.append(block := decode_block(value))
            count += layout.count(block)
            rows = block.whole_rows and table.complete(block.whole_rows)
        else:
            rows = table.decode(value)
        for row in rows:
            whole += row
        count += len(rows)
        if count >= CHUNK_ROWS:
            break
    if layout is None or not blocks:
        return _of_rows(table, whole)
    frame = _of_records(table, layout, blocks)
    return pl.concat([frame, _of_rows(table, whole)]).sort(*table.key, "log_index", "seq") if whole else frame


def _of_rows(table: Table, values: list[Any]) -> pl.DataFrame:
    """Build a data frame of stored types from `values`, which has the columns of one row after another."""
    width = len(table.columns)
    return pl.DataFrame([_column(column, values[index::width]) for index, column in enumerate(table.columns)])


def _of_records(table: Table, layout: Layout, blocks: Sequence[Block]) -> pl.DataFrame:
    """Build a data frame of stored types from the records of row blocks."""
    data = b"".join([block.records for block in blocks])
    records = pa.Array.from_buffers(pa.binary(layout.size), len(data) // layout.size, [None, pa.py_buffer(data)])
    columns: dict[str, pl.Expr] = {}
    for name, size in layout.fields.items():
        field = pl.col("record").bin.slice(layout.offsets[name], size)
        number = field.bin.reinterpret(dtype=_INTEGERS[size], endianness="little").cast(pl.Int64)
        columns[name] = number.replace(0, None) if name in layout.nullable else number
    if layout.has_orders:
        instruments = pl.Series([name for block in blocks for name in block.instruments], dtype=pl.String)
        columns["instrument_id"] = pl.lit(instruments).gather(columns[NEW_INSTRUMENT].cum_sum() - 1)
        ids = list(chain.from_iterable([block.client_order_ids for block in blocks]))
        columns["client_order_id"] = pl.lit(pl.Series(ids, dtype=pl.String))
    counts = pl.Series([len(block.records) // layout.size for block in blocks])
    block_of_record = pl.int_range(len(blocks), eager=True).repeat_by(counts).explode()
    for name, values in (
        ("trading_day", pl.Series([block.trading_day for block in blocks], dtype=pl.Int64)),
        ("log_index", pl.Series([block.log_index for block in blocks], dtype=pl.Int64)),
        ("timestamp", pl.Series([block.timestamp for block in blocks], dtype=pl.Int64)),
        (layout.name, pl.Series([block.name for block in blocks], dtype=pl.String)),
    ):
        columns[name] = pl.lit(values.gather(block_of_record))
    return pl.DataFrame([pl.Series("record", records)]).select(
        columns.get(column.name, pl.lit(column.default, _RAW[column.kind])).alias(column.name)
        for column in table.columns
    )


def _column(column: Column, values: list[Any]) -> pl.Series:
    """Build one column of a data frame. List columns are converted through Arrow, because polars takes 70 µs per
    list.
    """
    if column.kind not in (Kind.PRICES, Kind.INTS):
        return pl.Series(column.name, values, dtype=_RAW[column.kind])
    prices = column.kind is Kind.PRICES
    if prices:
        values = [[price / SCALE for price in each] for each in values]
    dtype = pa.list_(pa.float64() if prices else pa.int64())
    return pl.Series(column.name, pa.array(values, dtype))


class Source(Protocol):
    """The interface through which queries read stored history rows in key order, from an SSTable or from memory."""

    @property
    def id(self) -> Any:
        """The key under which data frames built from these rows are cached, or None if they must not be cached."""

    def scan(self, start: bytes, end: bytes) -> Iterable[Row]: ...

    def size(self, start: bytes, end: bytes) -> int:
        """Estimate the total size in bytes of the rows whose keys are in [start, end)."""
        ...


class MemoryRows:
    """The history rows that are still in memory and not yet flushed to an SSTable, in key order."""

    id = None

    def __init__(self, rows: Sequence[Row]) -> None:
        self._rows = rows

    def scan(self, start: bytes, end: bytes) -> Iterator[Row]:
        first = bisect_left(self._rows, start, key=_key)
        return iter(self._rows[first : bisect_left(self._rows, end, lo=first, key=_key)])

    def size(self, start: bytes, end: bytes) -> int:
        return sum(len(key) + len(value or b"") for key, value in self.scan(start, end))


def _key(row: Row) -> bytes:
    return row[0]


class _Lru:
    """A least-recently-used cache, limited in bytes."""

    def __init__(self, bytes_max: int) -> None:
        self._bytes_max = bytes_max
        self._entries: OrderedDict[Any, tuple[Any, int]] = OrderedDict()
        self.bytes = 0

    def get(self, key: Any) -> Any:
        found = self._entries.get(key)
        if found is None:
            return None
        self._entries.move_to_end(key)
        return found[0]

    def clear(self) -> None:
        self._entries.clear()
        self.bytes = 0

    def put(self, key: Any, frame: Any) -> None:
        size = ENTRY_BYTES + _size(frame)
        if size > self._bytes_max or key in self._entries:
            return
        self._entries[key] = (frame, size)
        self.bytes += size
        while self.bytes > self._bytes_max:
            _, (_, gone) = self._entries.popitem(last=False)
            self.bytes -= gone


def _size(value: Any) -> int:
    if isinstance(value, pl.DataFrame):
        return int(value.estimated_size()) + ENTRY_BYTES * value.width
    return sum(map(sys.getsizeof, value)) if isinstance(value, tuple) else sys.getsizeof(value)


class _Footer(NamedTuple):
    """The metadata of a Parquet file: its columns, and the value ranges of those listed in `segments.RANGED`."""

    schema: tuple[tuple[str, pl.DataType], ...]
    spans: dict[str, Span]


class FrameCache(_Lru):
    """A cache of the data frames built from immutable files. Small per-day results, such as row counts, are cached
    separately in `summaries`, so that a large scan does not evict them.
    """

    def __init__(self, bytes_max: int) -> None:
        super().__init__(bytes_max - bytes_max // 4)
        self.summaries = _Lru(bytes_max // 4)
        self._footers: dict[File, _Footer] = {}  # of the archived files that were already verified
        self._schemas: dict[Any, Any] = {}  # so that footers share equal schemas

    def check(self, file: File) -> _Footer:
        """Verify an archived Parquet file's checksum on first use, because Parquet readers miss some bit flips. Return
        its footer.

        Raises DamagedHistory.
        """
        footer = self._footers.get(file)
        if footer is None:
            path = Path(file.path)
            if not matches_digest(path, file.digest):
                raise DamagedHistory(path, 0, "the archived day does not match its checksum")
            schema = tuple(pl.scan_parquet(path, glob=False, hive_partitioning=False).collect_schema().items())
            footer = self._footers[file] = _Footer(self._schemas.setdefault(schema, schema), _statistics(path))
        return footer


def _statistics(path: Path) -> dict[str, Span]:
    """Read the minimum and maximum of a Parquet file's day, time and id columns (`RANGED`) from its statistics. A
    column without statistics may have any value.
    """
    metadata = pq.read_metadata(path)
    spans: dict[str, Span] = {}
    for index in range(metadata.num_columns):
        if (name := metadata.schema.column(index).path) in RANGED:
            low, high = EMPTY
            for group in range(metadata.num_row_groups):
                found = metadata.row_group(group).column(index).statistics
                if found is not None and found.has_min_max:
                    low, high = min(low, found.min), max(high, found.max)
                elif found is None or found.num_values:  # otherwise all values are null
                    low, high = ANY
            spans[name] = Span(low, high)
    return spans


class TooLarge(ValueError):
    """Raised when the rows that a query has to read would exceed the query memory limit."""


class TableScan(NamedTuple):
    """A request to read one history table, or a union of tables.

    `only` restricts the rows to the listed account ids if `accounts` is set, and otherwise to the listed instrument
    ids.
    """

    name: str
    only: frozenset[str] | None = None
    accounts: bool = False
    settled: Settled | None = None
    days: DayRange = ALL_DAYS  # only used to report omissions
    bounds: Bounds = UNBOUNDED  # segments outside them are skipped; the rows of the others are not filtered

    @property
    def schema(self) -> dict[str, pl.DataType]:
        return schema_of(self.name)

    def narrows(self, table: Table) -> frozenset[str] | None:
        """Return the account or instrument ids to which this scan is restricted, if the table is sorted by that column,
        so that only their key ranges are read. Otherwise return None.
        """
        leading = table.key[0] if table.key else ""
        return self.only if leading == ("account_id" if self.accounts else "instrument_id") else None


class _ArchivedSegment:
    """One trading day of one table, read from an archived Parquet file."""

    __slots__ = ("_cache", "day", "id", "table")

    def __init__(self, table: Table, day: int, file: File, cache: FrameCache) -> None:
        self.table = table
        self.day = day
        self.id = file
        self._cache = cache

    def span(self, column: str) -> Span:
        return self._cache.check(self.id).spans.get(column, ANY)

    def frame(self) -> pl.LazyFrame:
        return _parquet(self.table, [self.id], self._cache.check(self.id).schema)


class _StoredSegment:
    """The history rows of one table and trading day, read from an SSTable or from memory.

    `names`, if set, lists the account or instrument ids to read. Rows with other ids may be included too.
    """

    def __init__(
        self, table: Table, day: int, source: Source, names: frozenset[str] | None, history: HistoryFrames
    ) -> None:
        self.table = table
        self.day = day
        self._source = source
        self._history = history
        self._decoded: pl.DataFrame | None = None  # the rows of a source that must not be cached
        if names is not None and history.cache.get((source.id, table.number, day, None)) is not None:
            names = None
        self.id = None if source.id is None else (source.id, table.number, day, names)
        prefixes = [table.prefix(day)] if names is None else [table.prefix(day, name) for name in sorted(names)]
        self._ranges = [(prefix, keys.after(prefix)) for prefix in prefixes]

    def _cached(self) -> pl.DataFrame | None:
        return self._decoded if self.id is None else self._history.cache.get(self.id)

    def need(self) -> int:
        """Estimate the bytes of memory needed to decode these history rows into a data frame; 0 if it is already
        cached.
        """
        if self._cached() is not None:
            return 0
        per_byte = _MEMORY_PER_BYTE_OF.get(self.table, MEMORY_PER_BYTE)
        return per_byte * sum(self._source.size(start, end) for start, end in self._ranges)

    def span(self, column: str) -> Span:
        return self._history.remember((self,), "spans", self._spans).get(column, ANY)

    def _spans(self) -> dict[str, Span]:
        columns = [name for name in RANGED if name in self.table.names]
        frame = self.frame().select(columns).collect()
        ends = zip(columns, frame.min().row(0), frame.max().row(0), strict=True)
        return {name: EMPTY if low is None else Span(low, high) for name, low, high in ends}

    def frame(self) -> pl.LazyFrame:
        frame = self._cached()
        if frame is None:
            self._history.check_memory([self])
            stored = chain.from_iterable(self._source.scan(start, end) for start, end in self._ranges)
            frame = pl.concat(decode_frames(self.table, stored), rechunk=False)
            if self.id is None:
                self._decoded = frame
            else:
                self._history.cache.put(self.id, frame)
        return frame.lazy()


class HistoryFrames:
    """A consistent view of the history from which queries build data frames. It covers the SSTables, the unflushed rows
    and the archived days.
    """

    def __init__(
        self,
        sources: Sequence[Source],
        archived: Mapping[str, Mapping[int, File | None]],
        cache: FrameCache,
        memory_bytes: int,
        names: Mapping[str, str] | None = None,
        pruned: Mapping[str, Sequence[int]] | None = None,
        removals: Sequence[Removal] = (),
    ) -> None:
        """Create the view. `memory_bytes` limits the total size of all frames, including cached ones. `names` maps
        short or lowercase instrument names to instrument ids.
        """
        self.names = NameResolver(names or {})
        self.omissions = Omissions()
        self.has_pruned_days = bool(pruned)
        self._pruned = pruned or {}
        self._removals = removals
        self._sources = sources
        self._archived = archived
        self.cache = cache
        self._memory_bytes = memory_bytes

    def frames(self, asked: Sequence[TableScan]) -> list[pl.LazyFrame]:
        """Return one polars frame for each requested table scan. The rows from each file or memtable are sorted by key.

        Raises TooLarge, KeyError, UnreadableRow, DamagedHistory.
        """
        chosen = [self.segments(one) for one in asked]
        self.check_memory([segment for segments in chosen for segment in segments])
        return [self._frame(one, segments) for one, segments in zip(asked, chosen, strict=True)]

    def top(self, scan: TableScan, top: Top, matching: Callable[[pl.LazyFrame], pl.LazyFrame]) -> pl.LazyFrame:
        """Return a polars frame for a query with a row limit, reading as little of the history as possible.

        `top` gives the limit and the sort order. The frame holds at least that many of the first rows that pass the
        filter `matching`. Raises the same errors as `frames`.
        """

        def read(segments: list[Segment]) -> pl.LazyFrame:
            self.check_memory(segments)
            return self._frame(scan, segments)

        return read(leading(self.segments(scan), top, lambda segments: matching(read(segments))))

    def segments(self, scan: TableScan) -> list[Segment]:
        """Return the segments (the rows of one table and trading day) that a table scan may need. Also record notices
        for the user about pruned days and about rows that the user may not see.

        The segments are not filtered by permission: the caller must still apply `scan.only` and `scan.settled`.
        """
        found: list[Segment] = []
        for table in tables_of(scan.name):
            self.omissions.note_pruned(table, self._pruned.get(table.name, ()), scan.days)
            if scan.settled is not None:
                self.omissions.note_withheld(table, scan.settled, scan.only, scan.days)
            found += self._segments_of(table, scan)
        return within(found, scan.bounds)

    def _segments_of(self, table: Table, scan: TableScan) -> list[Segment]:
        archived = self._archived.get(table.name, {})
        found: list[Segment] = [
            _ArchivedSegment(table, day, file, self.cache) for day, file in archived.items() if file
        ]
        for source in self._sources:
            days = [day for day in self._days(table, source) if day not in archived]
            found += [_StoredSegment(table, day, source, scan.narrows(table), self) for day in days]
        return found

    def remember(self, segments: Iterable[Segment], what: Hashable, compute: Callable[[], T]) -> T:
        """Compute a small result, such as a row count, from some parts of the history, and cache it.

        The cache key is `what` plus the ids of `segments`, so `compute()` must depend on nothing else.
        """
        key = (what, *[segment.id for segment in segments])
        return compute() if None in key else self._summary(key, compute)

    def _summary(self, key: Hashable, compute: Callable[[], T]) -> T:
        found = self.cache.summaries.get(key)
        if found is None:
            found = compute()
            self.cache.summaries.put(key, found)
        return found

    def _days(self, table: Table, source: Source) -> list[int]:
        if source.id is None:
            return list(table.days(source.scan))
        return self._summary(("days", source.id, table.number), lambda: list(table.days(source.scan)))

    def check_memory(self, segments: Sequence[Segment]) -> None:
        """Check that decoding the given history rows would fit in the query memory limit, clearing caches if needed.
        Raises TooLarge if it would not.
        """
        stored = [segment for segment in segments if isinstance(segment, _StoredSegment)]
        room = self._memory_bytes - self.cache.summaries.bytes
        need = sum(segment.need() for segment in stored)
        if need > room - self.cache.bytes:
            self.cache.clear()
            need = sum(segment.need() for segment in stored)
        if need > room:
            self.cache.summaries.clear()
        if need > self._memory_bytes:
            names = ", ".join(dict.fromkeys(segment.table.name for segment in stored))
            raise TooLarge(
                f"the rows of {names} that the query reads need about {need // MEGABYTE} MiB, and the limit is "
                f"{self._memory_bytes // MEGABYTE} MiB; filter by account or instrument"
            )

    def _frame(self, scan: TableScan, segments: Sequence[Segment]) -> pl.LazyFrame:
        frames = [
            self._corrected(table, scan, [segment for segment in segments if segment.table is table])
            for table in tables_of(scan.name)
        ]
        return frames[0] if len(frames) == 1 else pl.concat(frames, how="diagonal")

    def _corrected(self, table: Table, scan: TableScan, segments: Sequence[Segment]) -> pl.LazyFrame:
        frame = self._of(table, scan, segments)
        if (scan.name, table.name) not in CORRECTED:
            return frame
        source, apply = CORRECTED[scan.name, table.name]
        asked = TableScan(source.name, scan.only, scan.accounts)
        days = {segment.day for segment in segments}  # a trade is busted on its own trading day
        found = [segment for segment in self._segments_of(source, asked) if segment.day in days]
        corrections = self._of(source, asked, found).collect() if found else None
        return frame if corrections is None or corrections.is_empty() else apply(frame, corrections)

    def _of(self, table: Table, scan: TableScan, segments: Sequence[Segment]) -> pl.LazyFrame:
        removals = [one for one in self._removals if scan.only is None or one[0] in scan.only]

        def covering(segment: Segment) -> list[Removal]:
            return [one for one in removals if segment.day < one[3]] if is_import_part(segment.day) else []

        archived = [segment for segment in segments if isinstance(segment, _ArchivedSegment)]
        alike = groupby(archived, lambda one: (self.cache.check(one.id).schema, covering(one)))
        parts = [
            drop_removed(_parquet(table, [one.id for one in group], schema), removed)
            for (schema, removed), group in alike
        ]
        parts += [drop_removed(one.frame(), covering(one)) for one in segments if not isinstance(one, _ArchivedSegment)]
        present = pl.concat(parts) if parts else pl.LazyFrame(schema=schema_of(table.name))
        if scan.only is not None:
            column = "account_id" if scan.accounts else "instrument_id"
            present = present.filter(pl.col(column).is_in(list(scan.only)))
        return present if scan.settled is None else _settled_only(table, present, scan.settled)


def _settled_only(table: Table, frame: pl.LazyFrame, settled: Settled) -> pl.LazyFrame:
    """Filter a frame to what a restricted user may see: all rows of their own accounts, and other accounts' rows only
    for settled trading days.

    Another user's open multi-day order would reveal that user's intentions, so only its trades are visible until it
    ends.
    """
    own = pl.col("account_id").is_in(settled.own)
    frame = frame.filter(own | ((pl.col("trading_day") <= settled.until) & pl.lit(settled.until > 0)))
    if table not in (history.ORDERS, history.FILLS):
        return frame
    still_open = ~own & pl.col("time_condition").is_in(MULTI_DAY_CONDITIONS) & ~pl.col("state").is_in(ENDED)
    if table is history.ORDERS:
        return frame.filter(~still_open)
    return frame.with_columns(pl.when(~still_open).then(pl.col(name)).alias(name) for name in ORDER_INTENT_COLUMNS)


def _parquet(table: Table, files: Sequence[File], schema: Iterable[tuple[str, pl.DataType]]) -> pl.LazyFrame:
    """Lazily read archived Parquet files that have the same schema, filling in defaults for columns that were added
    later.
    """
    have = dict(schema)
    frame = pl.scan_parquet([file.path for file in files], glob=False, hive_partitioning=False, schema=have)
    changed = [
        pl.col(column.name).cast(DTYPES[column.kind])
        if column.name in have
        else pl.lit(column.default, dtype=DTYPES[column.kind]).alias(column.name)
        for column in table.columns
        if column.name not in have or have[column.name] != DTYPES[column.kind]
    ]
    return frame.with_columns(changed).select(table.names)
