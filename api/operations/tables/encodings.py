"""Detects the text encoding of a table or a recording."""

from __future__ import annotations

import codecs
import re
from typing import Final

lazy import chardet  # most commands read no table

_UNICODE: Final = ("ascii", "utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32")
# With all of its encodings, chardet misreads short Chinese files and files of ticks.
_CANDIDATES: Final = (*_UNICODE, "gb18030")
_CODE_PAGES: Final = ("gb18030", "big5hkscs", "cp1252")  # a table of people may have these
# These only compete, so that their files are refused and not misread.
_OTHER_CODE_PAGES: Final = ("mac-roman", "cp850", "cp1250", "cp1251", "koi8-r", "cp1253", "cp1254", "cp932", "cp949")
_ASCII_LINES: Final = re.compile(rb"^[\t\r -~]*\n", re.MULTILINE)  # they would drown the few names that matter
_CLOSE: Final = 0.95  # a reading with this share of the best one's confidence is as likely
_ENOUGH_BYTES: Final = 8  # a table needs this many bytes outside ASCII to show its code page
_SHORT_WORD: Final = re.compile(r"(?<!\w)[\x80-\u07ff]+(?!\w)", re.ASCII)  # a GBK name can be valid UTF-8 too
# Two misreadings that chardet prefers: MÜLLER in Windows-1252 as Big5, and UTF-8 with one stray byte as Windows-1252.
_GARBLED: Final = re.compile("[A-Z][^\0-\xff][A-Z](?![^\0-\xff])|Ã[\x80-\xbf]")
_LABELS: Final = {"gb18030": "GBK", "big5hkscs": "Big5", "utf-8-sig": "UTF-8", "cp1252": "Windows-1252"}


def detect(data: bytes) -> str:
    """Return the name of the codec for `data`. Binary data gets UTF-8, so the caller must check the text."""
    encoding = chardet.detect(
        data,
        include_encodings=_CANDIDATES,
        no_match_encoding="gb18030",
        empty_input_encoding="utf-8",
        max_bytes=len(data) + 1,
    )["encoding"]
    # Other characters may follow the start of a recording, so ASCII counts as UTF-8.
    return "utf-8" if encoding in (None, "ascii") else codecs.lookup(encoding).name


def detect_for_names(data: bytes) -> str | None:
    """Return the name of the codec for a table of people, or None if its names could be misread."""
    guesses = chardet.detect_all(
        _ASCII_LINES.sub(b"", data),
        ignore_threshold=True,
        include_encodings=(*_UNICODE, *_CODE_PAGES, *_OTHER_CODE_PAGES),
        no_match_encoding="utf-8",
        compat_names=False,
        max_bytes=len(data) + 1,
    )
    best = guesses[0]
    codec = "utf-8" if best["encoding"] in (None, "ascii") else best["encoding"]
    text = data.decode(codec, "replace")
    is_short = len(data) - len(data.decode("ascii", "ignore")) < _ENOUGH_BYTES
    if codec in _UNICODE:
        return None if codec == "utf-8" and is_short and _SHORT_WORD.search(text) else codec
    rivals = [guess["encoding"] for guess in guesses if guess["confidence"] >= _CLOSE * best["confidence"]]
    is_contested = any(data.decode(rival, "replace") != text for rival in rivals if rival)
    if is_short or is_contested or _GARBLED.search(text):
        return None
    return next((name for name in _CODE_PAGES if data.decode(name, "replace") == text), None)


def label(codec: str) -> str:
    """Return the name by which people know an encoding.

    >>> label("gb18030"), label("utf-16")
    ('GBK', 'UTF-16')
    """
    return _LABELS.get(codec, codec.upper())
