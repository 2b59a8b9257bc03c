"""Converts between a C struct and a dict of its fields."""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from typing import Any, Final

Row = dict[str, Any]  # a record's fields by name

ENCODING: Final = "gbk"
_INT_MAX: Final = 2**31 - 1


class Layout:
    """One record of one CTP version. `pack` skips the fields that the record lacks, and leaves missing ones zero."""

    def __init__(self, fields: Sequence[tuple[str, str]]) -> None:
        codes = [code for _, code in fields]
        widest = max((code for code in codes if code in ("h", "i", "d")), key=struct.calcsize, default="c")
        self._struct = struct.Struct(f"@{''.join(codes)}0{widest}")  # the last item pads the end, as C does
        self._names = [name for name, _ in fields]
        # The bytes of text that each field holds, without the final zero of a string; 0 for a number.
        rooms = [int(code[:-1]) - 1 if code.endswith("s") else int(code == "c") for code in codes]
        self._places = {name: (place, rooms[place]) for place, name in enumerate(self._names)}
        self._blank = self._struct.unpack(bytes(self._struct.size))
        self.size = self._struct.size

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
        return {
            name: value.partition(b"\0")[0].decode(ENCODING, "replace") if type(value) is bytes else value
            for name, value in zip(self._names, self._struct.unpack(data), strict=True)
        }
