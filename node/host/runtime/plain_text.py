"""Safe terminal output of untrusted text: escapes control characters and characters that the encoding lacks."""

from __future__ import annotations

import codecs
import re
import sys
from typing import Any, Final

# Control characters, which start escape sequences, plus bidirectional controls, line separators and surrogates.
_CONTROL_CHARACTERS: Final = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff]"
)
_SAME_IN_ASCII: Final = str.maketrans(
    {"–": "-", "—": "-", "─": "-", "…": "...", "×": "x", "≥": ">=", "≤": "<=", "’": "'", "“": '"', "”": '"', "·": "-"}
)
_HANDLER: Final = "qaexchange.readable"


def plain(text: str) -> str:
    """Make `text` safe for a terminal: keep line breaks, replace tabs with spaces and escape other control characters.

    >>> plain("ada\\x1b[2Jeve"), plain("two\\r\\nlines")
    ('ada\\\\x1b[2Jeve', 'two\\nlines')
    """
    return _CONTROL_CHARACTERS.sub(lambda found: _escaped(found[0]), text.replace("\r\n", "\n").replace("\t", "    "))


def _escaped(text: str) -> str:
    return text.encode("ascii", "backslashreplace").decode() if not text.isascii() else repr(text)[1:-1]


def json_text(document: bytes, encoding: str | None) -> str:
    """Return JSON for a terminal or pipe, with JSON escapes for control characters and those that `encoding` lacks.

    >>> json_text('"沪铜 é"'.encode(), "latin-1")
    '"\\\\u6caa\\\\u94dc é"'
    """
    text = _CONTROL_CHARACTERS.sub(
        lambda found: found[0] if found[0] in "\n\r" else _json_escaped(found[0]), document.decode()
    )
    try:
        text.encode(encoding or "utf-8")
    except UnicodeEncodeError:
        pass
    else:
        return text
    return "".join(one if _fits(one, encoding) else _json_escaped(one) for one in text)


def _fits(character: str, encoding: str | None) -> bool:
    try:
        character.encode(encoding or "utf-8")
    except UnicodeEncodeError:
        return False
    return True


def _json_escaped(character: str) -> str:
    units = character.encode("utf-16-be", "surrogatepass")
    return "".join(f"\\u{int.from_bytes(units[at : at + 2]):04x}" for at in range(0, len(units), 2))


def make_streams_tolerant() -> None:
    """Make stdout and stderr substitute or escape characters that their encoding lacks, instead of raising."""
    codecs.register_error(_HANDLER, _readable)
    handlers = ["strict", "backslashreplace"]
    if sys.platform == "win32":
        handlers.append("surrogateescape")  # redirected output has it, with a code page that lacks most characters
    for stream in (sys.stdout, sys.stderr):
        if getattr(stream, "errors", None) in handlers and hasattr(stream, "reconfigure"):
            stream.reconfigure(errors=_HANDLER)


def _readable(error: UnicodeError) -> tuple[str | bytes, int]:
    if not isinstance(error, UnicodeEncodeError):
        raise error
    lacking: Any = error.object[error.start : error.end]
    alike = lacking.translate(_SAME_IN_ASCII)
    return "".join(one if one.isascii() else _escaped(one) for one in alike), error.end
