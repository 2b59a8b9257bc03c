"""Order-preserving key encoding, so that a lookup by leading key parts is a range scan.

Unsigned integers are fixed-width big-endian. Strings are UTF-8, with each NUL written as 00 FF and 00 01 as the
terminator. No encoded string is a prefix of another, and "a" sorts before "a\\0b" and "ab". This is FoundationDB's
tuple encoding, with a terminator that integers may follow too.
"""

from __future__ import annotations

import struct
from typing import Final

_ESCAPED: Final = b"\x00\xff"
_END: Final = b"\x00\x01"
_U32: Final = struct.Struct(">I")
_U64: Final = struct.Struct(">Q")
_TAIL: Final = struct.Struct(">QI")

TAIL_BYTES: Final = _TAIL.size


def u32(value: int) -> bytes:
    """Encode an integer as 4 big-endian bytes, so that keys sort numerically. Raises struct.error if it is out of
    range.
    """
    return _U32.pack(value)


def u64(value: int) -> bytes:
    """Encode an integer as 8 big-endian bytes, so that keys sort numerically. Raises struct.error if it is out of
    range.
    """
    return _U64.pack(value)


def text(value: str) -> bytes:
    """Encode a string as part of a key, preserving its sort order.

    >>> text("a") < text("a\\0b") < text("ab") < text("b")
    True
    """
    return value.encode().replace(b"\x00", _ESCAPED) + _END


def tail(index: int, sequence: int) -> bytes:
    """Encode the suffix that ends every history key: the row's log index, and its sequence number within that log
    entry.
    """
    return _TAIL.pack(index, sequence)


def tail_of(key: bytes) -> tuple[int, int]:
    """Decode the end of a history key: the index of the log entry that wrote the row, and the row's sequence number
    within that entry.
    """
    index, sequence = _TAIL.unpack_from(key, len(key) - TAIL_BYTES)
    return index, sequence


def after(prefix: bytes) -> bytes:
    """Return the smallest key that is greater than every key with this prefix.

    >>> after(b"a"), after(b"a\\xff")
    (b'b', b'b')
    """
    stripped = prefix.rstrip(b"\xff")
    if not stripped:
        raise ValueError("the key prefix consists only of 0xff bytes, so it has no successor in key order")
    return stripped[:-1] + bytes([stripped[-1] + 1])
