"""Detects the text encoding of a table or a recording."""

from __future__ import annotations

import codecs
from typing import Final

# With all of its encodings, chardet misreads short Chinese files and files of ticks.
_CANDIDATES: Final = ("ascii", "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32", "gb18030")
_LABELS: Final = {"gb18030": "GBK", "utf-8-sig": "UTF-8", "cp1252": "Windows-1252"}


def detect(data: bytes) -> str:
    """Return the name of the codec for `data`. Binary data gets UTF-8, so the caller must check the text."""
    import chardet  # most commands read no table

    encoding = chardet.detect(
        data,
        include_encodings=_CANDIDATES,
        no_match_encoding="gb18030",
        empty_input_encoding="utf-8",
        max_bytes=len(data) + 1,
    )["encoding"]
    # Other characters may follow the start of a recording, so ASCII counts as UTF-8.
    return "utf-8" if encoding in (None, "ascii") else codecs.lookup(encoding).name


def label(codec: str) -> str:
    """Return the name by which people know an encoding.

    >>> label("gb18030"), label("utf-16")
    ('GBK', 'UTF-16')
    """
    return _LABELS.get(codec, codec.upper())
