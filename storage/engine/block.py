"""SSTable data blocks: sorted, prefix-compressed rows with restart points for binary search.

    row*: shared u16 | unshared u16 | value length u32 | key[shared:] | value        (little endian)
    restart*: offset of a row with an uncompressed key, u32
    number of restarts u32

A value length of 0xFFFFFFFF marks a tombstone. The row header has a fixed size, because in Python one `unpack_from`
costs a third as much as three varints, and compression removes the zeros in all levels but the first. Readers take a
buffer and the block's range within it.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import Enum
from itertools import accumulate
from operator import itemgetter
from typing import Final

Row = tuple[bytes, bytes | None]  # key and value; None is a tombstone
# Scans yield lists of about one block, because a generator step per row would cost more than the row.
Rows = list[Row]

KEY_BYTES_MAX = 4096
VALUE_BYTES_MAX = 8 * 1024 * 1024
RESTART_ROWS = 8
_HEAD = struct.Struct("<HHI")
_U32 = struct.Struct("<I")
_DELETED: Final = 0xFFFFFFFF


class Absent(Enum):
    ABSENT = "no row, which is not the same as a deleted one"


ABSENT: Final = Absent.ABSENT


class BlockBuilder:
    """Builds an SSTable data block from key-value rows that are added in key order."""

    __slots__ = ("_data", "_last", "_restarts", "_shared", "rows")

    def __init__(self) -> None:
        self._data = bytearray()
        self._restarts: list[int] = []
        self._last = b""
        self._shared = 0
        self.rows = 0

    @property
    def size(self) -> int:
        """The size in bytes that the data block would have if it were finished now."""
        return len(self._data) + 4 * len(self._restarts) + 4

    def extend(self, rows: Rows, start: int, full: int) -> int:
        """Add `rows[start:]` to the block, stopping early if it reaches `full` bytes. Return the index of the first row
        not added.

        Keys must be strictly ascending across calls. The loop is inlined, because a call per row would double the cost.
        """
        data, restarts, last, shared, count = self._data, self._restarts, self._last, self._shared, self.rows
        pack = _HEAD.pack
        at = start
        for at in range(start, len(rows)):
            key, value = rows[at]
            if count % RESTART_ROWS:
                # Reuse the prefix length since the restart point, even if these two keys share a few more bytes.
                if not shared or key[:shared] != last[:shared]:
                    shared = _common(last, key)
            else:
                restarts.append(len(data))
                shared = 0
            if value is None:
                data += pack(shared, len(key) - shared, _DELETED)
                data += key[shared:]
            else:
                data += pack(shared, len(key) - shared, len(value))
                data += key[shared:]
                data += value
            last = key
            count += 1
            if len(data) + 4 * len(restarts) + 4 >= full:
                break
        self._last, self._shared, self.rows = last, shared, count
        return at + 1

    def finish(self) -> bytes:
        """Return the encoded SSTable data block, and reset the builder for the next one."""
        count = len(self._restarts)
        block = bytes(self._data) + struct.pack(f"<{count}II", *self._restarts, count)
        self._data = bytearray()
        self._restarts.clear()
        self.rows = 0
        return block


def encode(keys: list[bytes], values: Sequence[bytes]) -> bytes:
    """Encode sorted keys and values, without tombstones, as an SSTable data block. This takes half the time of
    `BlockBuilder`.

    It runs no Python code per row. To make that possible, all keys omit the same prefix: the one that the whole block
    shares.
    """
    count, restarts = len(keys), keys[::RESTART_ROWS]
    shared = _common(keys[0], keys[-1])
    omitted, suffixes = [shared] * count, list(map(itemgetter(slice(shared, None)), keys))
    omitted[::RESTART_ROWS], suffixes[::RESTART_ROWS] = [0] * len(restarts), restarts
    parts = [b""] * (3 * count)
    parts[::3] = map(_HEAD.pack, omitted, map(len, suffixes), map(len, values), strict=False)
    parts[1::3], parts[2::3] = suffixes, values
    groups = [b"".join(parts[at : at + 3 * RESTART_ROWS]) for at in range(0, 3 * count, 3 * RESTART_ROWS)]
    offsets = accumulate(map(len, groups[:-1]), initial=0)
    return b"".join(groups) + struct.pack(f"<{len(groups)}II", *offsets, len(groups))


def _common(one: bytes, other: bytes) -> int:
    """Return the length of the common prefix of two keys."""
    size = min(len(one), len(other))
    difference = int.from_bytes(one[:size], "big") ^ int.from_bytes(other[:size], "big")
    return size - (difference.bit_length() + 7) // 8


def find(data: bytes, start: int, end: int, key: bytes) -> bytes | Absent | None:
    """Look up `key` in the SSTable data block at data[start:end]. Return its value, None for a tombstone, or ABSENT."""
    (count,) = _U32.unpack_from(data, end - 4)
    restarts = end - 4 - 4 * count
    low, high = 0, count - 1
    while low < high:  # find the last restart point whose key is <= `key`
        middle = (low + high + 1) >> 1
        at = start + _U32.unpack_from(data, restarts + 4 * middle)[0]
        unshared = _HEAD.unpack_from(data, at)[1]
        if data[at + 8 : at + 8 + unshared] <= key:
            low = middle
        else:
            high = middle - 1
    at = start + _U32.unpack_from(data, restarts + 4 * low)[0]
    last = b""
    while at < restarts:
        shared, unshared, length = _HEAD.unpack_from(data, at)
        at += 8
        last = last[:shared] + data[at : at + unshared]
        at += unshared
        if last >= key:
            if last != key:
                return ABSENT
            return None if length == _DELETED else data[at : at + length]
        if length != _DELETED:
            at += length
    return ABSENT


def first_key(data: bytes) -> bytes:
    return data[8 : 8 + _HEAD.unpack_from(data)[1]]


def count(data: bytes) -> int:
    """Return the number of rows in an SSTable data block, which must contain no tombstones. Only the last few rows,
    after the last restart point, have to be read.
    """
    last, restart_count = struct.unpack_from("<II", data, len(data) - 8)
    found: int = (restart_count - 1) * RESTART_ROWS
    while last < len(data) - 4 - 4 * restart_count:
        _, unshared, length = _HEAD.unpack_from(data, last)
        last += 8 + unshared + length
        found += 1
    return found


def keys(data: bytes) -> tuple[list[bytes], int]:
    """Return the keys of an SSTable data block and the total size of its values. The block must contain no
    tombstones.
    """
    (count,) = _U32.unpack_from(data, len(data) - 4)
    restarts = len(data) - 4 - 4 * count
    found: list[bytes] = []
    append, unpack, at, key, value_bytes = found.append, _HEAD.unpack_from, 0, b"", 0
    while at < restarts:
        shared, unshared, length = unpack(data, at)
        start = at + 8
        at = start + unshared
        key = key[:shared] + data[start:at]
        append(key)
        at += length
        value_bytes += length
    return found, value_bytes


def rows(data: bytes, start: int, end: int) -> Rows:
    """Decode the SSTable data block at data[start:end] into (key, value) pairs."""
    (count,) = _U32.unpack_from(data, end - 4)
    restarts = end - 4 - 4 * count
    found: Rows = []
    append, unpack, at, key = found.append, _HEAD.unpack_from, start, b""
    while at < restarts:
        shared, unshared, length = unpack(data, at)
        at += 8
        key = key[:shared] + data[at : at + unshared]
        at += unshared
        if length == _DELETED:
            append((key, None))
        else:
            append((key, data[at : at + length]))
            at += length
    return found
