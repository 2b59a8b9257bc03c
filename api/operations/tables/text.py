"""Decodes the bytes of a CSV file or pasted table, and splits the text into rows of cells."""

from __future__ import annotations

import csv
import io
import re
import unicodedata
from collections.abc import Iterator
from itertools import chain
from typing import Final, NamedTuple

from api.operations.tables import encodings
from api.operations.tables.problems import Unreadable

SEPARATORS: Final = ",;\t|，；"
COLUMNS_MAX: Final = 256
_WORKBOOKS: Final = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0")  # .xlsx and .ods, .xls
_INVISIBLE: Final = re.compile("[\u200b\u200e\u200f\u202a-\u202e\u2060\ufeff\x1a]")
_TEXT_FORMULA: Final = re.compile(r'="(.*)"', re.DOTALL)  # ="007" keeps a spreadsheet from dropping the zeros
_MARKDOWN: Final = re.compile(r"```\w*|:?---[-:]*")  # a fence, or the rule under the header
_END: Final = "\0"  # appended as a last line to detect an unclosed quote, which would absorb it


class Record(NamedTuple):
    line: int  # where it starts in the file
    cells: list[str]  # without empty cells at the end
    width: int  # the number of cells including those


def decode(source: bytes | str, bytes_max: int, *, has_names: bool = False) -> tuple[str, str]:
    """Decode an uploaded file or pasted table, and return the text and its encoding. Raises Unreadable.

    Set `has_names` for a table of people.
    """
    data = source.encode(errors="replace") if isinstance(source, str) else source
    if len(data) > bytes_max:
        raise Unreadable(
            f"the table is larger than {bytes_max} bytes; split it into several tables",
            f"超过 {bytes_max} 字节，请拆分表格",
        )
    if data.startswith(_WORKBOOKS):
        raise Unreadable(
            "the file is a workbook; save the sheet as CSV (UTF-8)",
            "这是工作簿文件，请将工作表另存为 CSV (UTF-8)",
        )
    encoding: str | None = "utf-8"
    if isinstance(source, bytes):
        encoding = encodings.detect_for_names(data) if has_names else encodings.detect(data)
    if encoding is None:
        raise Unreadable(
            "the file's encoding is unclear, so names could be misread; save it as CSV (UTF-8) with a byte-order mark",
            "无法确定文件的编码，姓名可能读错，请另存为带 BOM 的 CSV (UTF-8)",
        )
    try:
        text = data.decode(encoding)
    except UnicodeDecodeError:
        name = encodings.label(encoding)
        raise Unreadable(
            f"the file cannot be read as {name}; save it as CSV (UTF-8)",
            f"无法按 {name} 编码读取文件，请另存为 CSV (UTF-8)",
        ) from None
    if _END in text:
        line = text.count("\n", 0, text.index(_END)) + 1
        raise Unreadable("contains a zero byte; remove it", "含有空字节，请删除", line)
    return text.lstrip("\ufeff"), encoding.removesuffix("-sig")


def check_name(name: str) -> None:
    """Raise Unreadable for a name with `?`, which Excel writes for each character that its code page lacks."""
    if "?" in name:
        raise Unreadable(
            "the spreadsheet has replaced characters with ?; type the name again, and save the file as CSV (UTF-8)",
            "电子表格已把部分字符替换成 ?，请重新输入，并另存为 CSV (UTF-8)",
        )


def records(text: str, separator: str) -> Iterator[Record]:
    """Split CSV text into rows, and yield those that are not empty. Raises Unreadable."""
    reader = csv.reader(chain(io.StringIO(text, newline=""), [_END]), delimiter=separator, skipinitialspace=True)
    line = 1
    try:
        for raw in reader:
            if raw == [_END]:
                return
            if raw and raw[-1].endswith(_END):
                raise Unreadable('a quote (") is opened and never closed', '引号 (") 没有闭合', line)
            if any(raw[COLUMNS_MAX:]):
                raise Unreadable(f"more than {COLUMNS_MAX} columns", f"超过 {COLUMNS_MAX} 列", line)
            cells = [_clean(cell) for cell in raw[:COLUMNS_MAX]] if any(raw) else []
            while cells and not cells[-1]:
                cells.pop()
            if cells and not _MARKDOWN.fullmatch("".join(cells)):
                yield Record(line, cells, len(raw))
            line = reader.line_num + 1
    except csv.Error:
        limit = csv.field_size_limit()
        raise Unreadable(
            f"a cell is longer than {limit} characters; is a quote not closed?",
            f"单元格超过 {limit} 个字符，请检查引号是否闭合",
            line,
        ) from None


def _clean(cell: str) -> str:
    """Convert full-width characters in a cell, and remove padding and spreadsheet text markers such as `="007"`."""
    text = unicodedata.normalize("NFKC", _INVISIBLE.sub("", cell)).strip()
    if found := _TEXT_FORMULA.fullmatch(text):
        text = found[1].replace('""', '"')
    return text.removeprefix("'")
