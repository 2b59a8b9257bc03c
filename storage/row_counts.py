"""The number of each contract's ticks and bars in an archived day, stored in the footer of its Parquet file.

A chart needs these counts for every day that is kept. They have their own checksum, so the rest of the file stays
unread. Files of releases before 0.15.0 have none.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final, NamedTuple

import msgspec
import polars as pl
import pyarrow as pa
import pyarrow.parquet as pq
from xxhash import xxh3_128_hexdigest

from storage.schema import Table

TABLES: Final = ("books", "klines")
COUNTS: Final = b"qaexchange.row_counts"
CHECKSUM: Final = b"qaexchange.row_counts.xxh3_128"


class Count(NamedTuple):
    rows: int = 0
    first_ns: int = 2**63 - 1
    last_ns: int = -(2**63)


@lru_cache(maxsize=256)
def _decoder_of(name: str) -> msgspec.json.Decoder[Any]:
    """Return a decoder that skips all counts but one. A day of the whole market has thousands."""
    return msgspec.json.Decoder(msgspec.defstruct("Counts", [("count", Count, Count())], rename={"count": name}))


def name_of(*key: object) -> str:
    """Name the rows with a key, such as a contract and a period."""
    return " ".join(map(str, key))


class Counter:
    """Counts the rows of a file while it is written."""

    def __init__(self, table: Table) -> None:
        self._table = table
        self._counts: dict[str, Count] = {}

    def add(self, frame: pl.DataFrame) -> None:
        if self._table.name not in TABLES:
            return
        time = pl.col("timestamp")
        groups = frame.group_by(self._table.key, maintain_order=True).agg(pl.len(), first=time.min(), last=time.max())
        for *key, rows, first_ns, last_ns in groups.iter_rows():
            name = name_of(*key)
            old = self._counts.get(name, Count())
            self._counts[name] = Count(old.rows + rows, min(old.first_ns, first_ns), max(old.last_ns, last_ns))

    def metadata(self) -> dict[bytes, bytes]:
        if not self._counts:
            return {}
        counts = msgspec.json.encode(self._counts)
        return {COUNTS: counts, CHECKSUM: xxh3_128_hexdigest(counts).encode()}


def read(path: str, name: str) -> Count | None:
    """Return a file's count of the rows with this `name_of` their key, or None if it is missing or damaged."""
    try:
        metadata = pq.read_metadata(path).metadata or {}
    except OSError, ValueError, pa.ArrowException:
        return None
    counts = metadata.get(COUNTS, b"")
    if metadata.get(CHECKSUM) != xxh3_128_hexdigest(counts).encode():
        return None
    return _decoder_of(name).decode(counts).count
