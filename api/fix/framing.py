"""Splits a byte stream into FIX messages, and wraps outgoing ones in their length and checksum.

Messages are handled as Latin-1 text, in which each character is one byte. This module is compiled (`node.host.native`).
"""

from __future__ import annotations

import re
from typing import Any, Final
from zlib import adler32

VERSION: Final = "FIX.4.4"
SOH: Final = "\x01"  # ends each field
_START: Final = b"8=FIX"
_match_head: Final[Any] = re.compile(rb"8=(FIX[^\x01]{0,8})\x019=([0-9]{1,9})\x01(?=35=)").match
_HEAD_BYTES_MAX: Final = 29
_USUAL_HEAD: Final = b"8=FIX.4.4\x019="
_CHECKSUMS: Final = [b"10=%03d\x01" % checksum for checksum in range(256)]
_TRAILERS: Final = [b"\x01" + field for field in _CHECKSUMS]  # each with the separator before it
_ANY_TRAILER: Final = frozenset(_TRAILERS)
_TRAILER_BYTES: Final = 7
_ADLER_BYTES_MAX: Final = 65_520 // 127  # the longest ASCII input whose byte sum fits in Adler-32
_adler32: Final[Any] = adler32
_is_ascii: Final[Any] = bytes.isascii
_sum: Final[Any] = sum


class UnreadableStream(Exception):
    """The client's bytes cannot be read as FIX 4.4, so the connection must end. The message says why."""


class Framer:
    """Extracts messages from the bytes of one connection. It holds at most one incomplete message.

    As the specification prescribes, garbled messages are skipped: those with a wrong length or checksum, or that do not
    start with tags 8, 9 and 35. The next valid message then reveals a gap, and the client is asked to resend.
    """

    def __init__(self, body_bytes_max: int) -> None:
        self._body_bytes_max = body_bytes_max
        self._buffer = b""
        self.garbled = 0  # number of times that garbled input was skipped
        self.failure: UnreadableStream | None = None  # the input after the returned messages cannot be used

    @property
    def buffered_bytes(self) -> int:
        return len(self._buffer)

    def feed(self, data: bytes) -> list[str]:
        """Add received bytes to the buffer, and return the bodies of all FIX messages that are now complete.

        A body starts at tag 35 and ends before the last field separator.
        """
        data, start = self._buffer + data, 0
        bodies: list[str] = []
        while start < len(data) and self.failure is None:
            version = b""  # stays empty for FIX 4.4
            first, length = _usual_head(data, start)
            if not first:
                head = _match_head(data, start)
                if head is None:
                    if len(data) - start < _HEAD_BYTES_MAX and _START.startswith(data[start : start + len(_START)]):
                        break
                    start = self._skip(data, start)
                    continue
                version, first, length = head[1], head.end(), int(head[2])
            if length > self._body_bytes_max:
                self.failure = UnreadableStream(f"BodyLength (9) is {length}; the limit is {self._body_bytes_max}")
                break
            end = first + length
            if len(data) < end + _TRAILER_BYTES:
                break
            trailer = data[end - 1 : end + _TRAILER_BYTES]
            if trailer not in _ANY_TRAILER:
                start = self._skip(data, start)
                continue
            if trailer != _TRAILERS[_checksum(data[start:end])]:
                self.garbled += 1
            elif version:
                self.failure = UnreadableStream(f"BeginString (8) is {version.decode('latin-1')}; use {VERSION}")
            else:
                bodies.append(data[first : end - 1].decode("latin-1"))
            start = end + _TRAILER_BYTES
        self._buffer = data[start:] if self.failure is None else b""
        return bodies

    def _skip(self, data: bytes, start: int) -> int:
        """Return the next position in the input buffer, after `start`, at which a FIX message may begin."""
        self.garbled += 1
        found = data.find(_START, start + 1)
        if found >= 0:
            return found
        for index in range(max(start + 1, len(data) - len(_START) + 1), len(data)):
            if _START.startswith(data[index:]):
                return index
        return len(data)


def _usual_head(data: bytes, start: int) -> tuple[int, int]:
    """Return the position and length of the body of the FIX 4.4 message at `start`, or zeros if none begins there.

    Compiled, this is several times faster than `_match_head`.
    """
    digits = index = start + len(_USUAL_HEAD)
    if data[start:index] != _USUAL_HEAD:
        return 0, 0
    length, end = 0, min(len(data), digits + 9)
    while index < end and 48 <= data[index] <= 57:  # "0" to "9"
        length = length * 10 + data[index] - 48
        index += 1
    return (index + 1, length) if index > digits and data[index : index + 4] == b"\x0135=" else (0, 0)


def _checksum(data: bytes) -> int:
    """Return the FIX checksum: the sum of the bytes modulo 256.

    Adler-32 computes the sum much faster, as long as it stays below 65,521.
    """
    total: int = _adler32(data, 0) if len(data) <= _ADLER_BYTES_MAX and _is_ascii(data) else _sum(data)
    return total & 255


def frame(body: str) -> bytes:
    """Add the FIX version, length and checksum to a message body.

    `body` starts with tag 35 and ends with a field separator.

    >>> frame("35=0\\x01").replace(b"\\x01", b"|")
    b'8=FIX.4.4|9=5|35=0|10=163|'
    """
    data = f"8=FIX.4.4\x019={len(body)}\x01{body}".encode("latin-1")
    return data + _CHECKSUMS[_checksum(data)]
