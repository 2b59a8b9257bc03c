"""SSTables: immutable files of sorted rows, with one version per key.

    data block* | filter block | index block | properties block | footer

Each block is followed by a trailer, `codec u8 | CRC-32C u32`. The checksum covers the stored bytes, the codec, the
table number and the block's offset, so that a misplaced block is detected. DESIGN.md has the byte layout.

An uncompressed block is read on every access, usually from the page cache. A compressed block is decompressed once and
cached. A block's checksum is verified on first access after the table is opened, and repeatedly by the scrubber. Tables
are not memory-mapped, because an unreadable sector would then kill the process.
"""

from __future__ import annotations

import struct
from array import array
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Container, Iterator
from compression import zstd
from dataclasses import dataclass, replace
from itertools import accumulate, pairwise
from operator import add, itemgetter
from pathlib import Path
from typing import Any, Final, Protocol

import google_crc32c

from storage.cache import Cache
from storage.engine import block, bloom
from storage.engine.block import ABSENT, Absent, BlockBuilder, Rows
from storage.errors import DamagedHistory, UnknownFormat, WriteFailed
from storage.files import AppendFile
from storage.system import os

VERSION = 1
_MAGIC = b"QAXTABLE"
_RAW: Final = 0
_ZSTD: Final = 1
_TRAILER = struct.Struct("<BI")  # codec, CRC
_PLACE = struct.Struct("<BQQ")  # codec, table number, block offset: covered by the CRC along with the data
_FOOTER = struct.Struct("<QIQIQII8s")  # offset and length of filter, index, properties; version; magic. Then its CRC.
_CRC = struct.Struct("<I")
_PROPERTIES = struct.Struct("<QQQQQQHH")
_INDEX_ROW = struct.Struct("<IH")
FOOTER_BYTES = _FOOTER.size + _CRC.size
_WRITE_BYTES = 256 * 1024
# A block is stored uncompressed unless it shrinks below this percentage, which saves decompressing it.
_COMPRESSED_PERCENT_MAX = 88

Pace = Callable[[int], None]  # called with the bytes read or written; may sleep, or raise to abort
Blocks = Cache[tuple[int, int], bytes]  # (table, block) → decompressed block


def unthrottled(size: int) -> None:
    """Do nothing. Pass this as the throttling callback (`Pace`) when no rate limit is wanted."""


@dataclass(frozen=True, slots=True)
class TableInfo:
    """An SSTable's metadata, as stored in the manifest."""

    number: int
    size: int  # file size in bytes
    rows: int  # including tombstones
    deletions: int
    min_index: int  # the first log entry whose rows the table may hold
    max_index: int  # the last such entry
    min_key: bytes
    max_key: bytes
    raw_bytes: int  # uncompressed size of keys and values


def table_path(directory: Path, number: int) -> Path:
    return directory / f"{number:08d}.sst"


class TableFile(Protocol):
    """The file interface that an SSTable writer needs: write, sync and close."""

    size: int

    def write(self, data: bytes | bytearray | memoryview) -> None: ...

    def datasync(self) -> None: ...

    def close(self) -> None: ...


@dataclass(frozen=True, slots=True)
class StoredBlock:
    """A reference to an SSTable data block that has not been read from disk yet. It contains no tombstones, and its
    keys are in [low, high].
    """

    reader: TableReader
    number: int
    low: bytes
    high: bytes
    zstd_level: Callable[[bytes], int]  # gives the compression level that the block's table was written with

    def rows(self) -> Rows:
        """Read this SSTable data block from disk and decode its rows. Raises DamagedHistory."""
        data, _ = self.reader.read_block(self.number)
        return block.rows(data, 0, len(data))


class TableWriter:
    """Writes one SSTable file. The caller must call `finish` or `abort` at the end."""

    def __init__(
        self,
        directory: Path,
        number: int,
        *,
        block_bytes: int,
        zstd_level: Callable[[bytes], int],
        pace: Pace = unthrottled,
        file: TableFile | None = None,
    ) -> None:
        """Start a new SSTable. It is written to `file` if given, and otherwise to a new file in `directory`.

        `zstd_level` maps a block's first key to its compression level; 0 disables compression.
        """
        self.number = number
        self._block_bytes = block_bytes
        self._zstd_level = zstd_level
        self._pace = pace
        self._block = BlockBuilder()
        self._compressors: dict[int, zstd.ZstdCompressor] = {}
        self._keys: list[bytes] | None = []  # kept for the Bloom filter, whose size depends on the key count
        self._min_key = self._first_of_block = self._last_key = b""
        self._index = bytearray()
        self._buffer = bytearray()
        self._offset = 0
        self._rows = self._deletions = self._raw_bytes = 0
        self._closed = False
        self._file: TableFile = file or AppendFile(table_path(directory, number), create=True)

    @property
    def size(self) -> int:
        """The size in bytes of the SSTable data written so far, counting the unfinished block as uncompressed."""
        return self._offset + self._block.size

    @property
    def rows(self) -> int:
        return self._rows

    def extend(self, rows: Rows) -> None:
        """Add rows with strictly ascending keys. A value of None is a tombstone. Raises WriteFailed."""
        if not rows:
            return
        keys: list[bytes] = list(map(_key, rows))
        values: list[Any] = list(map(_value, rows))
        deletions = values.count(None)
        if not self._rows:
            self._min_key = keys[0]
        self._rows += len(rows)
        self._deletions += deletions
        self._raw_bytes += sum(map(len, keys)) + sum(map(len, filter(None, values)))
        if self._keys is not None:
            self._keys += keys
        at = self._fill_block(rows, 0) if self._block.rows else 0
        if not deletions:  # encode whole blocks at once
            ends = list(accumulate(map(add, map(len, keys), map(len, values), strict=False), initial=0))
            while (end := bisect_left(ends, ends[at] + self._block_bytes, at)) <= len(rows):
                self._last_key = keys[end - 1]
                self._add_block(*self._compress(block.encode(keys[at:end], values[at:end]), keys[at]))
                at = end
        while at < len(rows):
            at = self._fill_block(rows, at)

    def _fill_block(self, rows: Rows, start: int) -> int:
        """Add `rows[start:]` to the current data block until it is full, and write the block if so. Return the index of
        the next row.
        """
        if not self._block.rows:
            self._first_of_block = rows[start][0]
        end = self._block.extend(rows, start, self._block_bytes)
        self._last_key = rows[end - 1][0]
        if self._block.size >= self._block_bytes:
            self._end_block()
        return end

    def copy(self, stored: StoredBlock, *, filtered: bool = True) -> None:
        """Copy a data block from another SSTable. Its keys must be greater than all keys added so far. Raises
        WriteFailed, DamagedHistory.

        Most of the cost is in decoding the keys for the Bloom filter. `filtered=False` skips that: the new table's
        filter then reports every key as possibly present, and its `raw_bytes` is an estimate.
        """
        data, packed = stored.reader.read_block(stored.number)
        # Small blocks are joined with their neighbours, or they would accumulate.
        if len(data) < self._block_bytes // 4 or not self._rows:
            self.extend(block.rows(data, 0, len(data)))
            return
        if self._block.rows:
            self._end_block()
        if filtered and self._keys is not None:
            keys, value_bytes = block.keys(data)
            self._keys += keys
            self._rows += len(keys)
            self._raw_bytes += sum(map(len, keys)) + value_bytes
        else:
            self._keys = None
            self._rows += block.count(data)
            self._raw_bytes += len(data)
        first_key, self._last_key = block.first_key(data), stored.high
        if packed is not None and stored.zstd_level(first_key) == self._zstd_level(first_key):
            self._add_block(packed, _ZSTD)
        else:
            self._add_block(*self._compress(data, first_key))

    def finish(self, min_index: int, max_index: int) -> TableInfo:
        """Write the SSTable's Bloom filter, index and footer, and sync the file but not its directory. At least one row
        must have been added.
        """
        if self._block.rows:
            self._end_block()
        low, high = self._min_key, self._last_key
        info = TableInfo(self.number, 0, self._rows, self._deletions, min_index, max_index, low, high, self._raw_bytes)
        places = (
            self._write(bloom.build_open() if self._keys is None else bloom.build(self._keys, self._pace), _RAW),
            self._write(bytes(self._index), _RAW),
            self._write(_pack_properties(info), _RAW),
        )
        footer = _FOOTER.pack(*(field for place in places for field in place), VERSION, _MAGIC)
        self._buffer += footer + _CRC.pack(google_crc32c.value(footer))
        self._file.write(self._buffer)
        self._file.datasync()
        self.abort()
        return replace(info, size=self._file.size)

    def abort(self) -> None:
        """Close the SSTable file. Its content is invalid unless `finish` has returned."""
        if not self._closed:
            self._closed = True
            self._file.close()

    def _end_block(self) -> None:
        self._add_block(*self._compress(self._block.finish(), self._first_of_block))

    def _compress(self, data: bytes, first_key: bytes) -> tuple[bytes, int]:
        """Compress a data block if that is enabled and saves enough space. Return the bytes to store and their
        codec.
        """
        level = self._zstd_level(first_key)
        if level:
            if level not in self._compressors:
                self._compressors[level] = zstd.ZstdCompressor(level=level)
            # One call with FLUSH_FRAME puts the size in the frame's header. 0.20.0 cannot read a frame without it.
            packed = self._compressors[level].compress(data, zstd.ZstdCompressor.FLUSH_FRAME)
            if len(packed) * 100 < len(data) * _COMPRESSED_PERCENT_MAX:
                return packed, _ZSTD
        return data, _RAW

    def _add_block(self, data: bytes, codec: int) -> None:
        _, length = self._write(data, codec)
        self._index += _INDEX_ROW.pack(length, len(self._last_key)) + self._last_key
        if len(self._buffer) >= _WRITE_BYTES:
            self._file.write(self._buffer)
            self._buffer = bytearray()
        self._pace(length)

    def _write(self, data: bytes, codec: int) -> tuple[int, int]:
        """Append a block and its checksum trailer to the SSTable. Returns its offset and its length without the
        trailer.
        """
        offset = self._offset
        self._buffer += data
        self._buffer += _TRAILER.pack(codec, _checksum(data, codec, self.number, offset))
        self._offset += len(data) + _TRAILER.size
        return offset, len(data)


def _checksum(data: bytes, codec: int, number: int, offset: int) -> int:
    checksum: int = google_crc32c.extend(google_crc32c.value(data), _PLACE.pack(codec, number, offset))
    return checksum


def _pack_properties(info: TableInfo) -> bytes:
    fields = (info.number, info.rows, info.deletions, info.min_index, info.max_index, info.raw_bytes)
    return _PROPERTIES.pack(*fields, len(info.min_key), len(info.max_key)) + info.min_key + info.max_key


class TableReader:
    """Reads one SSTable file. It is thread-safe and stays readable after the file is unlinked."""

    def __init__(self, directory: Path, info: TableInfo, blocks: Blocks) -> None:
        """Open an SSTable file and verify everything except its data blocks. Raises DamagedHistory, UnknownFormat,
        WriteFailed.
        """
        self.path = table_path(directory, info.number)
        self.info = info
        self.filter: Container[bytes]  # Bloom filter of the keys
        self._blocks = blocks
        try:
            fd = os.open(self.path, os.O_RDONLY | os.O_CLOEXEC)
            try:
                size = os.fstat(fd).st_size
                if size != info.size:
                    raise self._damaged(
                        min(size, info.size),
                        f"the file has the wrong size: it has {size} bytes, but {info.size} were written",
                    )
            except BaseException:
                os.close(fd)
                raise
            self._fd = fd
        except FileNotFoundError as error:
            raise self._damaged(0, "the file is missing") from error
        except OSError as error:
            raise WriteFailed(self.path, "read", error) from error
        places = self._footer()
        if self._meta(places[2]) != _pack_properties(info):
            raise self._damaged(places[2][0], "the SSTable's metadata does not match its entry in the manifest")
        self._lasts, self._starts = self._read_index(self._meta(places[1]), places)
        self._verified = bytearray(len(self._lasts))  # per block: 0, or codec + 1 once its checksum is verified
        try:
            self.filter = bloom.load(self._meta(places[0]))
        except ValueError as error:
            raise self._damaged(places[0][0], str(error)) from error

    def __del__(self, close: Callable[[int], None] = os.close) -> None:
        if hasattr(self, "_fd"):
            close(self._fd)

    @property
    def block_count(self) -> int:
        return len(self._lasts)

    def find(self, key: bytes) -> bytes | Absent | None:
        """Look up `key` without checking the Bloom filter. Raises DamagedHistory."""
        number = bisect_left(self._lasts, key)
        if number == len(self._lasts):
            return ABSENT
        return block.find(*self._block(number), key)

    def scan(self, start: bytes, end: bytes | None, *, reverse: bool = False) -> Iterator[Rows]:
        """Yield the rows in [start, end), block by block. An `end` of None is unbounded. Raises DamagedHistory."""
        first = bisect_left(self._lasts, start)
        last = len(self._lasts) - 1 if end is None else min(bisect_left(self._lasts, end), len(self._lasts) - 1)
        numbers = range(first, last + 1)
        for number in reversed(numbers) if reverse else numbers:
            rows = self.rows(number)
            if number in (first, last):
                low = bisect_left(rows, start, key=_key)
                high = len(rows) if end is None else bisect_left(rows, end, key=_key)
                rows = rows[low:high]
            if reverse:
                rows.reverse()
            if rows:
                yield rows

    def blocks(self, start: bytes, end: bytes) -> range:
        """Return the numbers of the data blocks that may have keys in [start, end)."""
        return range(bisect_left(self._lasts, start), min(bisect_left(self._lasts, end) + 1, len(self._lasts)))

    def size(self, start: bytes, end: bytes) -> int:
        """Estimate the total size in bytes of the rows with keys in [start, end), rounded to whole blocks."""
        first, last = bisect_left(self._lasts, start), min(bisect_left(self._lasts, end), len(self._lasts) - 1)
        return self.info.raw_bytes * max(0, last + 1 - first) // len(self._lasts)

    def cuts(self, piece_bytes: int) -> list[bytes]:
        """Return the keys that divide the table into pieces of about so many uncompressed bytes."""
        blocks = max(1, piece_bytes * len(self._lasts) // max(1, self.info.raw_bytes))
        return [last + b"\0" for last in self._lasts[blocks - 1 : -1 : blocks]]

    def rows(self, number: int) -> Rows:
        """Return all rows of one SSTable data block. Raises DamagedHistory."""
        return block.rows(*self._block(number))

    def stored_blocks(self, zstd_level: Callable[[bytes], int]) -> Iterator[StoredBlock]:
        """Yield a reference to each data block of this SSTable, without reading the blocks. The table must contain no
        tombstones.
        """
        assert not self.info.deletions
        low = self.info.min_key
        for number, last in enumerate(self._lasts):
            yield StoredBlock(self, number, low, last, zstd_level)
            low = last + b"\0"

    def read_block(self, number: int) -> tuple[bytes, bytes | None]:
        """Read and verify a block, bypassing the cache. Raises DamagedHistory.

        Return its data, and its compressed bytes if it is stored compressed.
        """
        offset = self._starts[number]
        stored, codec = self._checked(offset, self._starts[number + 1] - offset - _TRAILER.size)
        return (stored, None) if codec == _RAW else (self._expand(stored, offset), stored)

    def sound_blocks(self) -> Iterator[tuple[bytes, bytes, Rows | None]]:
        """Yield each block's key range [start, end) and its rows, or None instead of the rows if it is damaged."""
        start = self.info.min_key
        for number, last in enumerate(self._lasts):
            end = last + b"\0"
            try:
                self.verify(number)
                yield start, end, self.rows(number)
            except DamagedHistory:
                yield start, end, None
            start = end

    def verify(self, number: int) -> int:
        """Reread and verify a block, even if it was verified before, and return its size. Raises DamagedHistory."""
        offset = self._starts[number]
        data, packed = self.read_block(number)
        keys = [key for key, _ in block.rows(data, 0, len(data))]
        if keys[-1] != self._lasts[number] or any(one >= other for one, other in pairwise(keys)):
            raise self._damaged(offset, "a block is invalid: its keys are not in order")
        if not all(key in self.filter for key in keys):
            raise self._damaged(offset, "a block is invalid: its keys are missing from the Bloom filter")
        return len(packed or data)

    def verify_checksum(self, number: int) -> int:
        """Like `verify`, but do not decode the block."""
        offset = self._starts[number]
        stored, _ = self._checked(offset, self._starts[number + 1] - offset - _TRAILER.size)
        return len(stored)

    def _block(self, number: int) -> tuple[bytes, int, int]:
        """Read, verify and decompress an SSTable data block, using the cache. Return a buffer and the block's start and
        end offsets in it.
        """
        start, end = self._starts[number], self._starts[number + 1] - _TRAILER.size
        verified = self._verified[number]
        if verified == _RAW + 1:
            return self._read(start, end - start), 0, end - start
        if verified:
            cached = self._blocks.get((self.info.number, number))
            if cached is not None:
                return cached, 0, len(cached)
        stored, codec = self._checked(start, end - start)
        self._verified[number] = codec + 1
        if codec == _RAW:
            return stored, 0, len(stored)
        data = self._expand(stored, start)
        self._blocks.put((self.info.number, number), data, len(data))
        return data, 0, len(data)

    def _expand(self, stored: bytes, offset: int) -> bytes:
        try:
            return zstd.decompress(stored)
        except zstd.ZstdError as error:
            raise self._damaged(offset, f"a block of {len(stored)} bytes cannot be decompressed: {error}") from error

    def _checked(self, offset: int, length: int) -> tuple[bytes, int]:
        """Read a block and verify its checksum. Return the stored bytes and the codec."""
        data = self._read(offset, length + _TRAILER.size)
        stored = data[:length]
        codec, checksum = _TRAILER.unpack_from(data, length)
        if _checksum(stored, codec, self.info.number, offset) != checksum:
            raise self._damaged(offset, f"the checksum of a block of {length} bytes is wrong")
        if codec > _ZSTD:
            raise UnknownFormat(self.path, f"a block of codec {codec}", f"codecs up to {_ZSTD}")
        return stored, codec

    def _read(self, offset: int, length: int) -> bytes:
        """Read exactly `length` bytes. Raises DamagedHistory."""
        try:
            data = os.pread(self._fd, length, offset)
        except OSError as error:
            raise self._damaged(offset, f"{length} bytes cannot be read: {error.strerror}") from error
        if len(data) != length:
            raise self._damaged(
                offset, f"the file is truncated: expected {length} bytes at this offset, but found only {len(data)}"
            )
        return data

    def _meta(self, place: tuple[int, int]) -> bytes:
        return self._checked(*place)[0]

    def _footer(self) -> list[tuple[int, int]]:
        """Read the SSTable's footer. Return the offset and length of its Bloom filter block, index block and properties
        block.
        """
        at = self.info.size - FOOTER_BYTES
        if at < 0:
            raise self._damaged(0, "the file is too short to be an SSTable")
        tail = self._read(at, FOOTER_BYTES)
        footer = tail[: _FOOTER.size]
        *places, version, magic = _FOOTER.unpack(footer)
        if magic != _MAGIC:
            raise self._damaged(
                at, f"the file is not a table: it ends in {magic!r} instead of the SSTable magic number"
            )
        if _CRC.unpack_from(tail, _FOOTER.size)[0] != google_crc32c.value(footer):
            raise self._damaged(at, "the checksum of the SSTable footer is wrong")
        if version > VERSION:
            raise UnknownFormat(self.path, f"a table of format {version}", f"formats up to {VERSION}")
        return list(zip(places[::2], places[1::2], strict=True))

    def _read_index(self, data: bytes, places: list[tuple[int, int]]) -> tuple[list[bytes], array[int]]:
        """Parse the SSTable's index block. Return each block's last key, and the block offsets followed by the end of
        the last block.
        """
        last_keys, starts, at = [], array("Q", [0]), 0
        while at < len(data):
            length, size = _INDEX_ROW.unpack_from(data, at)
            at += _INDEX_ROW.size
            last_keys.append(data[at : at + size])
            starts.append(starts[-1] + length + _TRAILER.size)
            at += size
        if starts[-1] != places[0][0]:
            raise self._damaged(
                places[1][0], "the table's index does not end where the blocks do, so it does not match the data"
            )
        return last_keys, starts

    def _damaged(self, offset: int, reason: str) -> DamagedHistory:
        info = self.info
        return DamagedHistory(
            self.path,
            offset,
            f"{reason} (a table of {info.rows} rows of log entries {info.min_index} to {info.max_index}, "
            f"keys {info.min_key!r} to {info.max_key!r})",
        )


_key = itemgetter(0)
_value = itemgetter(1)


def overlapping(tables: tuple[TableInfo, ...], min_key: bytes, max_key: bytes) -> tuple[TableInfo, ...]:
    """Return the SSTables that may hold keys in [min_key, max_key]. `tables` must be sorted by key and must not
    overlap.
    """
    first = bisect_left(tables, min_key, key=lambda info: info.max_key)
    last = bisect_right(tables, max_key, key=lambda info: info.min_key)
    return tables[first:last]
