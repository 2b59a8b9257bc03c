"""Detects the encoding of a table of people, or finds that it is in doubt.

A few names are too little text for statistics, and their bytes are often valid in several code pages. So a code page is
accepted only if it is the one reading that looks like names. Mac Roman, which Excel for Mac writes, only competes.
"""

from __future__ import annotations

import re
from typing import Final

from api.tables import encodings

_LOWER: Final = "ß-öø-ÿšœž"
_UPPER: Final = "À-ÖØ-ÞŠŒŽŸ"
# Three bytes above ASCII at the start of a word, or four in a row, are not Western.
_CLEARLY_NOT_WESTERN: Final = re.compile(rb"(?<![A-Za-z])[\x80-\xff]{3}|[\x80-\xff]{4}")
_MISFIT: Final = re.compile(
    f"[a-z{_LOWER}][{_UPPER}]|[{_LOWER}](?<!ß)[A-Z]|[A-Z][{_UPPER}][a-z]"  # an accented letter in the wrong case
    "|(?<![A-Za-z])[^\0-\x7f]{2}(?![A-Za-z])"  # a word of two such characters
)
_ODD_IN_WINDOWS: Final = re.compile(f"[^\0-\x7f{_LOWER}{_UPPER}€„…‘’“”–—\xa0£§ª«°´·º»]")
_ODD_IN_MAC: Final = re.compile(
    f"[^\0-\x7f{_LOWER}{_UPPER}’]|ÿ"
    "|(?<![A-Za-z])([^\0-\x7f]|[ÁÂÈÊËÌÍÎÏÒÓÔÙÚÛ][A-Z])(?![A-Za-z])"  # a letter alone, or a pair that is one in GBK
)
_RUN: Final = re.compile("(?<=(.))([^\0-\x7f]+)(?=(.))", re.DOTALL)  # with the characters before and after it
# One or two Chinese characters in GBK can be valid UTF-8 too.
_MAYBE_GBK: Final = re.compile(
    rb'(?<![^,;\t|"\r\n])(?:[\xc2-\xdf][\xa1-\xbf]){1,2}(?![^,;\t|"\r\n])'  # a whole cell
    rb"|(?<![\x80-\xff])(?:[\xc9-\xcb\xcd-\xdf][\xa1-\xbf]){1,2}(?![\x80-\xff])"  # letters that are not Latin
)


def detect(data: bytes) -> str | None:
    """Return the name of the codec for `data`, or None if the names could be misread."""
    codec = encodings.detect(data)
    if codec == "utf-8" and not data.isascii() and _MAYBE_GBK.sub(b"", data).isascii():
        return None if _looks_chinese(data.decode("gb18030", "replace")) else codec
    if codec != "gb18030" or _CLEARLY_NOT_WESTERN.search(data):
        return codec
    readings = {
        "gb18030": _looks_chinese(data.decode("gb18030", "replace")),
        "cp1252": _looks_western(data.decode("cp1252", "replace"), _ODD_IN_WINDOWS),
        None: _looks_western(data.decode("mac_roman"), _ODD_IN_MAC),
    }
    plausible = [name for name, is_plausible in readings.items() if is_plausible]
    return plausible[0] if len(plausible) == 1 else None


def _looks_western(text: str, odd_sign: re.Pattern[str]) -> bool:
    return not odd_sign.search(text) and not _MISFIT.search(text)


def _looks_chinese(text: str) -> bool:
    """Return False if a Chinese character stands inside a Latin word, or a rare one stands beside such a word."""
    if "\ufffd" in text:
        return False
    for before, run, after in set(_RUN.findall(f" {text} ")):
        letter_count = before.isalpha() + after.isalpha()
        is_common = run.encode("gb2312", "ignore").decode("gb2312") == run
        has_chinese = any("一" <= character <= "鿿" for character in run)
        if (letter_count and not is_common) or (letter_count == 2 and has_chinese):
            return False
    return True
