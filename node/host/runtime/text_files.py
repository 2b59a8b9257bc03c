"""Decodes the files that people edit, such as settings and scenarios. They must be UTF-8."""

from __future__ import annotations

from api.operations.tables import encodings


def text_of(data: bytes) -> str:
    """Decode a file as UTF-8, with or without a byte-order mark, and with any system's line endings.

    Raises ValueError that names the file's likely encoding if it is not UTF-8.
    """
    try:
        text = data.decode("utf-8-sig")
    except UnicodeDecodeError as error:
        raise _not_utf8(data, error.object[: error.start].count(b"\n") + 1) from None
    if "\0" in text:  # English text in UTF-16 is also valid UTF-8
        raise _not_utf8(data, text.count("\n", 0, text.index("\0")) + 1)
    return text.replace("\r\n", "\n").replace("\r", "\n")


def _not_utf8(data: bytes, line: int) -> ValueError:
    codec = encodings.detect_for_names(data)
    if codec is None or codec.startswith("utf-8"):
        return ValueError(f"line {line} is not UTF-8 text; correct it, and save it as UTF-8")
    return ValueError(f"line {line} is not UTF-8; the file seems to be {encodings.label(codec)}, so save it as UTF-8")
