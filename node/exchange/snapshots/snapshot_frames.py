"""Snapshot framing: frames of bounded size, protected by a chained hash.

    stream  = MAGIC format frame*
    frame   = payload length (4 bytes, big-endian) · h[n] (16 bytes) · payload
    h[n]    = BLAKE2b-128(h[n-1] · payload), h[-1] = MAGIC format
    payload = MessagePack array32 of rows; a row is an array whose first item is its tag

Each frame's hash covers all earlier frames and is checked before the frame is decoded. A flipped bit or a lost,
repeated or reordered frame is therefore detected where it occurs. `snapshot` detects truncation by the missing trailer
row. The stream may be split into chunks at any point.

Integers that fit 64 bits use MessagePack's encoding. Larger ones use extension 1: big-endian two's complement in
bit_length // 8 + 1 bytes. Every value has one encoding, so equal states have equal bytes.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from hashlib import blake2b
from itertools import islice
from typing import Any, Final

import msgspec

MAGIC: Final = b"QAXSNAP\x00"
FORMAT: Final = 1
FORMAT_BYTES: Final = 2
PREFIX: Final = MAGIC + FORMAT.to_bytes(FORMAT_BYTES, "big")
LENGTH_BYTES: Final = 4
HASH_BYTES: Final = 16
HEAD_BYTES: Final = LENGTH_BYTES + HASH_BYTES
FRAME_MAX: Final = 256 * 1024  # bytes of a frame, head included
FRAME_FULL: Final = 128 * 1024  # a payload is emitted once it reaches this size
ARRAY32: Final = 0xDD
ARRAY_HEAD_BYTES: Final = 5
ARRAY16_HEAD_BYTES: Final = 3  # of an array of 16 to 65,535 items
BATCH_ROWS: Final = 32  # rows that are encoded together after a small row
SMALL_ROW_BYTES: Final = 512
BIG_INTEGER: Final = 1  # MessagePack extension

Row = tuple[object, ...]

_encoder: Final = msgspec.msgpack.Encoder()


class SnapshotError(ValueError):
    """The snapshot is damaged, incomplete or from another version. The message says how and where."""


def write(rows: Iterable[Row]) -> Iterator[bytes]:
    """Encode the rows of a snapshot as a byte stream, yielding chunks of at most `FRAME_MAX` bytes.

    Raises SnapshotError if a row cannot be encoded or exceeds a frame (its section should have split it).
    """
    running = PREFIX
    yield PREFIX
    payload = bytearray(ARRAY_HEAD_BYTES)
    count = 0
    rest, batch_size = iter(rows), 1
    while batch := list(islice(rest, batch_size)):
        if len(batch) == BATCH_ROWS and _append_batch(payload, batch):
            count += BATCH_ROWS
            continue
        for row in batch:
            size = _append(payload, row)
            batch_size = BATCH_ROWS if size <= SMALL_ROW_BYTES else 1
            count += 1
            if len(payload) >= FRAME_FULL:
                if len(payload) > FRAME_MAX - HEAD_BYTES:
                    raise SnapshotError(f"a snapshot row of {size} bytes does not fit a frame: {row!r:.200}")
                running, frame = _frame(running, payload, count)
                yield frame
                payload = bytearray(ARRAY_HEAD_BYTES)
                count = 0
    if count:
        yield _frame(running, payload, count)[1]


def _append(payload: bytearray, row: Row) -> int:
    """Append a row to a frame's payload, and return its size in bytes."""
    began = len(payload)
    try:
        _encoder.encode_into(row, payload, -1)
    except OverflowError:
        del payload[began:]
        _encoder.encode_into(_widened(row), payload, -1)
    except TypeError as error:
        raise SnapshotError(f"snapshot row {row!r:.200} holds a value that cannot be encoded: {error}") from error
    return len(payload) - began


def _append_batch(payload: bytearray, batch: list[Row]) -> bool:
    """Append `BATCH_ROWS` rows with one call of the encoder. Return False, with the payload unchanged, if they would
    fill the frame or one of them needs `_append`.
    """
    try:
        encoded = _encoder.encode(batch)[ARRAY16_HEAD_BYTES:]
    except OverflowError, TypeError:
        return False
    if len(payload) + len(encoded) >= FRAME_FULL:
        return False
    payload += encoded
    return True


def _frame(running: bytes, payload: bytearray, count: int) -> tuple[bytes, bytes]:
    payload[0] = ARRAY32
    payload[1:ARRAY_HEAD_BYTES] = count.to_bytes(ARRAY_HEAD_BYTES - 1, "big")
    running = blake2b(running + payload, digest_size=HASH_BYTES).digest()
    return running, len(payload).to_bytes(LENGTH_BYTES, "big") + running + payload


def _widened(value: object) -> object:
    """Prepare a value for MessagePack by replacing every integer that exceeds 64 bits with an extension type.

    Structs are skipped: they come from commands, which cannot contain such integers.
    """
    if isinstance(value, int):
        if -(2**63) <= value < 2**64:
            return value
        return msgspec.msgpack.Ext(BIG_INTEGER, value.to_bytes(value.bit_length() // 8 + 1, "big", signed=True))
    if isinstance(value, tuple | list):
        return [_widened(item) for item in value]
    return value


def _extension(code: int, data: memoryview) -> int:
    value = int.from_bytes(data, "big", signed=True)
    if code != BIG_INTEGER or -(2**63) <= value < 2**64 or len(data) != value.bit_length() // 8 + 1:
        raise SnapshotError(f"extension {code} of {len(data)} bytes is not a canonical big integer")
    return value


_decoder: Final[msgspec.msgpack.Decoder[list[list[Any]]]] = msgspec.msgpack.Decoder(
    list[list[Any]], ext_hook=_extension
)


class _Tagged(msgspec.Struct, array_like=True, gc=False):
    """A row of which only the tag is decoded."""

    tag: int


_tag_decoder: Final = msgspec.msgpack.Decoder(list[_Tagged])


def _single_tag(payload: bytes) -> tuple[int, int] | None:
    """Return the tag and the number of a frame's rows, or None if their tags differ or the frame is malformed."""
    try:
        rows = _tag_decoder.decode(payload)
    except msgspec.MsgspecError, RecursionError:
        return None
    return (rows[0].tag, len(rows)) if rows and rows.count(rows[0]) == len(rows) else None


class Reader:
    """Reads the rows of a snapshot from a byte stream, verifying each frame's hash first. `frame` and `offset` give the
    current position.
    """

    def __init__(self, chunks: Iterable[bytes]) -> None:
        self.frame = -1  # number of the current frame; -1: before the first
        self.offset = 0  # its first byte in the stream
        self.bytes_read = 0
        self.running = PREFIX  # the hash after `frame`
        self._chunks = iter(chunks)
        self._buffer = bytearray()

    def where(self) -> str:
        return f"frame {self.frame} at byte {self.offset}"

    def rows(self, skip: Callable[[int, int], bool] | None = None) -> Iterator[list[Any]]:
        """Yield the snapshot's rows in order. Raises SnapshotError if the stream is damaged.

        `skip` is called with the tag and the row count of each well-formed frame whose rows all have one tag. If it
        returns True, those rows are not decoded or yielded.
        """
        prefix = self._take(len(PREFIX), "its beginning")
        if not prefix.startswith(MAGIC):
            raise SnapshotError(f"not a snapshot: it begins with {prefix!r}")
        if prefix != PREFIX:
            found = int.from_bytes(prefix[len(MAGIC) :], "big")
            raise SnapshotError(f"the snapshot has format {found}; this version reads format {FORMAT}")
        while self._more():
            self.frame += 1
            self.offset = self.bytes_read
            head = self._take(HEAD_BYTES, "the head of a frame")
            length = int.from_bytes(head[:LENGTH_BYTES], "big")
            if not ARRAY_HEAD_BYTES < length <= FRAME_MAX - HEAD_BYTES:
                raise SnapshotError(
                    f"{self.where()}: a length of {length} bytes is impossible; the snapshot is damaged"
                )
            payload = self._take(length, "a frame")
            self.running = blake2b(self.running + payload, digest_size=HASH_BYTES).digest()
            if self.running != head[LENGTH_BYTES:]:
                raise SnapshotError(f"{self.where()}: the hash differs from the stored one, so the snapshot is damaged")
            if skip is not None and (tag_and_count := _single_tag(payload)) and skip(*tag_and_count):
                continue
            try:
                rows = _decoder.decode(payload)
            except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
                raise SnapshotError(f"{self.where()}: {error}") from error
            yield from rows

    def _more(self) -> bool:
        """Return True if the stream has more bytes."""
        while not self._buffer:
            chunk = next(self._chunks, None)
            if chunk is None:
                return False
            self._buffer += chunk
        return True

    def _take(self, count: int, what: str) -> bytes:
        buffer = self._buffer
        while len(buffer) < count:
            chunk = next(self._chunks, None)
            if chunk is None:
                raise SnapshotError(
                    f"the snapshot is truncated: it ends at byte {self.bytes_read + len(buffer)}, inside {what}"
                )
            buffer += chunk
        taken = bytes(buffer[:count])
        del buffer[:count]
        self.bytes_read += count
        return taken
