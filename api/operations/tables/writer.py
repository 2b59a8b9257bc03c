"""Writes CSV files that a spreadsheet opens safely and without changing any text."""

from __future__ import annotations

import codecs
import csv
import io
import re
from collections.abc import Iterable
from decimal import Decimal
from typing import Final

from storage.formulas import escape_formulas

_KEPT_NUMBER: Final = re.compile(r"[1-9][0-9]{0,10}")  # longer ones are shown in scientific notation
_CONVERTED: Final = re.compile(r"[0-9][0-9.:/\- ]*([eE][0-9]+)?")  # read as a number or a date


def write_csv(rows: Iterable[Iterable[str | int | Decimal | None]]) -> bytes:
    """Encode rows as a CSV file in UTF-8, with the byte order mark that Excel needs to show Chinese correctly."""
    text = io.StringIO()
    csv.writer(text).writerows([_cell(value) for value in row] for row in rows)
    return codecs.BOM_UTF8 + text.getvalue().encode()


def _cell(value: str | int | Decimal | None) -> str:
    """Format a CSV cell so that a spreadsheet neither runs its text as a formula nor drops its leading zeros.

    >>> _cell("=1+1"), _cell("007"), _cell("20260001"), _cell(Decimal("-1E-7")), _cell("a;=1")
    ("'=1+1", '="007"', '20260001', '-0.0000001', "a;'=1")
    """
    if not isinstance(value, str):
        return "" if value is None else format(Decimal(value), "f")
    if _CONVERTED.fullmatch(value) and not _KEPT_NUMBER.fullmatch(value):
        return f'="{value}"'
    return escape_formulas(value)
