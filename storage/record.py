"""Record framing for append-only files, and telling torn writes from corruption.

    header CRC u32 | payload length u32 | payload CRC u32 | kind u8 | payload | end mark u8     (little endian)

Both checksums are CRC-32C. The header CRC also covers the record's log position, so that a misplaced block is not
accepted as a record. The header has its own CRC so that a corrupt length is never trusted; otherwise one flipped bit
could look like the end of the file.

A preallocated file ends in zeros. The end mark is not zero, even with one bit flipped, so the last non-zero byte is
either the end of a record or inside a partly written one. Without the mark, a payload that ends in zeros would be
indistinguishable from one that a crash cut short.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from typing import NamedTuple

import google_crc32c

HEADER = struct.Struct("<IIIB")
_COVERED = struct.Struct("<QIIB")  # position, length, payload CRC, kind
PAYLOAD_BYTES_MAX = 16 * 1024 * 1024
END_MARK = b"\xa5"
_POLYNOMIAL = 0x82F63B78  # the CRC-32C polynomial, reflected
SECTOR = 512
_ZEROS = bytes(32 * SECTOR)


class Record(NamedTuple):
    position: int  # log position of the first byte
    kind: int
    payload: bytes
    end: int  # log position after the last byte


@dataclass(frozen=True, slots=True)
class Fault:
    """Describes the first invalid record in a file: its offset, the reason, and whether it looks like a write that a
    crash interrupted.
    """

    offset: int
    torn: bool  # the bytes look like a write that a crash cut short
    reason: str


def frame(position: int, kind: int, payload: bytes) -> bytes:
    """Encode one log record, with its header and checksums, to be written at byte `position` of the log. `kind` is
    0–255.
    """
    length = len(payload)
    if length > PAYLOAD_BYTES_MAX:
        raise ValueError(f"a record of {length} bytes is too large to write; the limit is {PAYLOAD_BYTES_MAX} bytes")
    checksum = google_crc32c.value(payload)
    header_checksum = google_crc32c.value(_COVERED.pack(position, length, checksum, kind))
    return HEADER.pack(header_checksum, length, checksum, kind) + payload + END_MARK


def written_bytes(data: bytes) -> int:
    """Return the length of `data` without its trailing zeros.

    A plain `rstrip` checks byte by byte, which would take 0.1 s for an empty segment at every start.
    """
    end = len(data)
    while data.endswith(_ZEROS, 0, end):
        end -= len(_ZEROS)
    begin = max(0, end - len(_ZEROS))
    return begin + len(data[begin:end].rstrip(b"\0"))


def scan(data: bytes, base: int, offset: int = 0) -> tuple[list[Record], Fault | None]:
    """Parse the log records in `data` from `offset` on. Return them, and a description of the first invalid record, if
    any.

    `base` is the log position of the first byte of `data`, which may be part of a file if it starts at a sector
    boundary (a multiple of 512 bytes). Zeros after the last record are not a fault.
    """
    records: list[Record] = []
    size = len(data)
    written = written_bytes(data)  # only zeros follow
    while offset < written:
        start = offset + HEADER.size
        if start > size:
            return records, Fault(offset, True, "the file ends inside a record header")
        header_checksum, length, checksum, kind = HEADER.unpack_from(data, offset)
        if not _header_valid(header_checksum, base + offset, length, checksum, kind):
            # A completely written record has its non-zero end mark after the header.
            torn = written <= start or _header_never_written(data, offset, base)
            return records, Fault(offset, torn, "the checksum of a record header is wrong")
        end = start + length + len(END_MARK)
        if end > size:
            return records, Fault(offset, True, "the file ends inside a record")
        if end > written:
            return records, Fault(offset, True, "the record is only partly written")
        payload = data[start : start + length]
        syndrome = google_crc32c.value(payload) ^ checksum
        if syndrome or data[end - 1 : end] != END_MARK:
            torn = _payload_never_written(data, offset, end) and not _one_bit_from_valid(
                syndrome, length, data[end - 1]
            )
            return records, Fault(offset, torn, f"the checksum of a record of {length} bytes is wrong")
        records.append(Record(base + offset, kind, payload, base + end))
        offset = end
    return records, None


# A killed process leaves a shorter file. A power loss leaves a shorter file, or zeros up to the end of one or more
# sectors that did not reach the disk. A flipped bit leaves neither, and must never be mistaken for a torn write,
# because the record may have been acknowledged.


def _header_valid(header_checksum: int, position: int, length: int, checksum: int, kind: int) -> bool:
    computed: int = google_crc32c.value(_COVERED.pack(position, length, checksum, kind))
    return computed == header_checksum


def _header_never_written(data: bytes, start: int, base: int) -> bool:
    """Return whether an invalid record header can be explained by a crash that left one of its disk sectors unwritten.

    Only the header's own sectors count. Later zeros prove nothing: they may be the payload of a later record, and
    accepting them would silently drop every record after a flipped bit.
    """
    size, end = len(data), start + HEADER.size
    boundary = (start // SECTOR + 1) * SECTOR
    parts = [(start, min(boundary, size))]
    if boundary < end:
        parts.append((boundary, min(boundary + SECTOR, size)))
    if all(any(data[first:last]) for first, last in parts):
        return False
    return not _one_bit_off(data[start:end], base + start)


def _one_bit_off(header: bytes, position: int) -> bool:
    """Return whether flipping a single bit would make an invalid record header valid. Such corruption can zero a short
    part of the header, and must not be mistaken for a torn write.
    """
    for bit in range(len(header) * 8):
        flipped = bytearray(header)
        flipped[bit // 8] ^= 1 << bit % 8
        header_checksum, length, checksum, kind = HEADER.unpack(flipped)
        if _header_valid(header_checksum, position, length, checksum, kind):
            return True
    return False


def _payload_never_written(data: bytes, start: int, end: int) -> bool:
    """Return whether a record with a valid header but a bad payload can be explained by a crash that left one of its
    disk sectors unwritten (all zeros).

    The record's last sector includes the non-zero end mark, so zeros there are proof even if only a few bytes of the
    record lie in it.
    """
    sector = (start // SECTOR + 1) * SECTOR
    while sector < end:
        piece = data[sector : min(sector + SECTOR, end)]
        if not any(piece):
            return True
        sector += SECTOR
    return False


def _one_bit_from_valid(syndrome: int, length: int, mark: int) -> bool:
    """Return whether a single flipped bit in the payload or the end mark explains the invalid record. If so, its
    all-zero sectors are real content. `syndrome` is the computed checksum XOR the stored one.

    A CRC is linear: the syndrome of a flipped bit depends only on its distance from the end, and is the syndrome of the
    next bit shifted once more. This is slow for long payloads, which is acceptable for a damaged log.
    """
    if not syndrome:
        return (mark ^ END_MARK[0]).bit_count() == 1
    state = _POLYNOMIAL
    for _ in range(length * 8 if mark == END_MARK[0] else 0):
        if state == syndrome:
            return True
        state = state >> 1 ^ (_POLYNOMIAL if state & 1 else 0)
    return False
