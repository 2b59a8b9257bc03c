"""Converts between a C struct and a dict of its fields."""

from __future__ import annotations

import re
import struct
from collections.abc import Mapping, Sequence
from typing import Any, Final

Row = dict[str, Any]  # a record's fields by name

ENCODING: Final = "gbk"
_INT_MAX: Final = 2**31 - 1
# Python wrappers read GBK, but send UTF-8. Its two-byte characters are left out, since GBK often looks like them.
_CHINESE_UTF8: Final = re.compile(rb"(?:[\x00-\x7f]|[\xe3-\xe9\xef][\x80-\xbf]{2})+")


class Layout:
    """One record of one CTP version. `pack` skips the fields that the record lacks, and leaves missing ones zero."""

    def __init__(self, fields: Sequence[tuple[str, str]]) -> None:
        codes = [code for _, code in fields]
        widest = max((code for code in codes if code in ("h", "i", "d")), key=struct.calcsize, default="c")
        self._struct = struct.Struct(f"@{''.join(codes)}0{widest}")  # the last item pads the end, as C does
        names = [name for name, _ in fields]
        # The bytes of text that each field holds, without the final zero of a string; 0 for a number.
        rooms = [int(code[:-1]) - 1 if code.endswith("s") else int(code == "c") for code in codes]
        self._places = {name: (place, rooms[place]) for place, name in enumerate(names)}
        self._blank = self._struct.unpack(bytes(self._struct.size))
        self._blank_row: Row = {
            name: "" if type(value) is bytes else value for name, value in zip(names, self._blank, strict=True)
        }
        self.size = self._struct.size

    def offset(self, name: str) -> int:
        """Return the offset of a text field."""
        return self.pack({name: "x"}).index(b"x")

    def pack(self, row: Mapping[str, Any]) -> bytes:
        values, places = list(self._blank), self._places
        for name, value in row.items():
            if value and name in places:
                place, room = places[name]
                if room:
                    value = value.encode() if value.isascii() else value.encode(ENCODING, "replace")
                    if len(value) > room:  # never cut a character in half
                        value = value[:room].decode(ENCODING, "ignore").encode(ENCODING) or b"?"
                values[place] = value
        try:
            return self._struct.pack(*values)
        except struct.error:  # the exchange counts lots in 64 bits
            return self._struct.pack(*(min(value, _INT_MAX) if type(value) is int else value for value in values))

    def unpack(self, data: bytes) -> Row:
        row = self._blank_row.copy()  # most fields are unused
        for name, value, blank in zip(row, self._struct.unpack(data), self._blank, strict=True):
            if value != blank:
                if type(value) is bytes:
                    value = value.partition(b"\0")[0]
                    is_utf8 = value.isascii() or _CHINESE_UTF8.fullmatch(value)
                    value = value.decode() if is_utf8 else value.decode(ENCODING, "replace")
                row[name] = value
        return row
