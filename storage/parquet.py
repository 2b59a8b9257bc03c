"""Writes one finished day of one table to a Parquet file, sorted by key and readable by any tool.

Files have row groups of `GROUP_ROWS` rows with statistics, dictionary encoding and zstd. Prices and money are
DECIMAL(38, 4), codes are stored by name, and times and days are integers. A file gets its final name only after it has
been synced, read back and verified.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import Final, NamedTuple

import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq

from storage import row_counts
from storage.archive import digest_of
from storage.errors import DamagedHistory
from storage.files import AppendFile
from storage.keys import after
from storage.queries.dataframes import Source
from storage.queries.decoding import Row, decode_frames, to_frame
from storage.schema import Table

GROUP_ROWS: Final = 131_072
COMPRESSION: Final = "zstd"


class Written(NamedTuple):
    rows: int
    size: int  # file size in bytes
    digest: str  # `digest_of` the file
    first_index: int  # range of log entries that wrote the rows; 0 if there are no rows
    last_index: int


class _Sink:
    """Adapts an `AppendFile` to the file interface that pyarrow needs."""

    closed = False

    def __init__(self, file: AppendFile) -> None:
        self._file = file

    def write(self, data: bytes) -> int:
        self._file.write(memoryview(data))
        return len(data)

    def tell(self) -> int:
        return self._file.size

    def flush(self) -> None:
        pass

    def writable(self) -> bool:
        return True

    def readable(self) -> bool:
        return False

    def seekable(self) -> bool:
        return False

    def close(self) -> None:
        self.closed = True


def write(table: Table, trading_day: int, sources: Sequence[Source], path: Path) -> Written:
    """Write one trading day of a history table to a Parquet file, and verify the file. Raises WriteFailed,
    UnreadableRow, or DamagedHistory if verification fails.
    """
    temporary = path.with_name(path.name + ".tmp")
    temporary.unlink(missing_ok=True)
    prefix = table.prefix(trading_day)
    stored = heapq.merge(*(source.scan(prefix, after(prefix)) for source in sources), key=_key)
    file = AppendFile(temporary, create=True)
    try:
        count, checksum, first, last = _write(table, decode_frames(table, stored, exact=True), file)
        file.datasync()
        found = _read_back(temporary)
        if found != (count, checksum):
            reason = f"verification failed: wrote {count} rows, and read back {found[0]} rows that do not match them"
            raise DamagedHistory(temporary, 0, reason)
        digest = digest_of(temporary)
        file.rename(path)
        return Written(count, file.size, digest, first, last)
    finally:
        file.close()


def _write(table: Table, frames: Iterable[pl.DataFrame], file: AppendFile) -> tuple[int, int, int, int]:
    """Write history rows to a file in Parquet format. Return their count, their checksum, and their first and last log
    index.
    """
    count = checksum = 0
    indexes: list[int] = []
    with open_writer(table, pa.PythonFile(_Sink(file), mode="w")) as write_rows:
        for frame in _row_groups(frames):
            count += frame.height
            checksum = (checksum + _checksum(frame)) % 2**64
            indexes += (frame["log_index"].min(), frame["log_index"].max())  # type: ignore[arg-type]
            write_rows(frame)
    return count, checksum, min(indexes, default=0), max(indexes, default=0)


@contextmanager
def open_writer(table: Table, target: Path | pa.PythonFile) -> Iterator[Callable[[pl.DataFrame], None]]:
    """Yield a function that appends rows to a new file. Nothing is synced or verified."""
    schema = to_frame(table, (), exact=True).to_arrow().schema
    counter = row_counts.Counter(table)
    with pq.ParquetWriter(
        target, schema, compression=COMPRESSION, use_dictionary=True, write_statistics=True
    ) as writer:

        def write_rows(frame: pl.DataFrame) -> None:
            counter.add(frame)
            writer.write_table(frame.to_arrow(), row_group_size=GROUP_ROWS)

        yield write_rows
        writer.add_key_value_metadata(counter.metadata())


def _row_groups(frames: Iterable[pl.DataFrame]) -> Iterator[pl.DataFrame]:
    """Regroup the rows of `frames` into frames of `GROUP_ROWS` rows. The last may have fewer."""
    waiting = pl.DataFrame()
    for frame in frames:
        waiting = waiting.vstack(frame)
        while waiting.height >= GROUP_ROWS:
            yield waiting.head(GROUP_ROWS).rechunk()
            waiting = waiting.slice(GROUP_ROWS)
    if waiting.height:
        yield waiting.rechunk()


def _read_back(path: Path) -> tuple[int, int]:
    count = checksum = 0
    with pq.ParquetFile(path) as file:
        for group in range(file.num_row_groups):
            frame = pl.from_arrow(file.read_row_group(group))
            assert isinstance(frame, pl.DataFrame)
            count += frame.height
            checksum = (checksum + _checksum(frame)) % 2**64
    return count, checksum


def _checksum(frame: pl.DataFrame) -> int:
    """Return a checksum of a frame's rows that does not depend on how they are split into frames."""
    plain = frame.with_columns(pl.col(pl.Decimal).cast(pl.String), pl.col(pl.List(pl.Float64)).cast(pl.List(pl.String)))
    return int(sum(plain.hash_rows(seed=1).to_list())) % 2**64


def _key(row: Row) -> bytes:
    return row[0]
