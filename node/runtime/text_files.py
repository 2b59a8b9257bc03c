"""Decoding of hand-edited text files, allowing for byte-order marks and old line endings."""

from __future__ import annotations

import codecs
from typing import Final

# Byte-order marks, with the names that editors use. UTF-32 comes first because its mark starts like UTF-16's.
_OTHERS: Final = (
    (codecs.BOM_UTF32_LE, "UTF-32"),
    (codecs.BOM_UTF32_BE, "UTF-32"),
    (codecs.BOM_UTF16_LE, 'UTF-16 ("Unicode")'),
    (codecs.BOM_UTF16_BE, 'UTF-16 ("Unicode big endian")'),
)


def text_of(data: bytes) -> str:
    """Decode a file as UTF-8, with or without a byte-order mark.

    Raises ValueError that names the file's likely encoding if it is not UTF-8.
    """
    for mark, name in _OTHERS:
        if data.startswith(mark):
            raise ValueError(f"the file is saved as {name}; save it as UTF-8")
    if b"\0" in data:
        raise ValueError("the file contains NUL bytes, as UTF-16 without a byte-order mark does; save it as UTF-8")
    try:
        text = data.removeprefix(codecs.BOM_UTF8).decode("utf-8")
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise ValueError(
            f"not UTF-8: {error.reason} at byte {error.start}, line {line}; save it as UTF-8 "
            "(editors may show its current encoding as ANSI or GBK)"
        ) from None
    return text if "\n" in text else text.replace("\r", "\n")  # classic Mac OS line endings
