"""Reads spreadsheet files for CLI commands (using `api.operations.tables`), and escapes the cells of the CSV files that
they write.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from pathlib import Path

from api.operations.tables import encodings
from api.operations.tables.problems import Unreadable
from api.operations.tables.reader import BYTES_MAX, HEADER_WITHIN, ROWS_MAX, Column, Row, Table, read_table
from node.host.errors import OperatorError
from storage.formulas import escape_formulas

__all__ = ["BYTES_MAX", "ROWS_MAX", "TITLES_WITHIN", "Row", "Table", "TableError", "as_text", "read", "read_file"]

TITLES_WITHIN = HEADER_WITHIN


class TableError(OperatorError):
    """A spreadsheet file cannot be read or has invalid values. Nothing was changed."""


def read_file(path: Path, columns: Mapping[str, Column]) -> Table:
    """Read a spreadsheet file. Raises TableError if it is unreadable. The caller must report the errors in single rows
    (`Table.problems`).
    """
    try:
        with path.open("rb") as file:
            return read_table(file.read(BYTES_MAX + 1), columns, has_names=True)
    except OSError as error:
        raise TableError(f"{path}: cannot be read: {error.strerror or error}") from None
    except Unreadable as error:
        raise TableError(f"{path}: {error}") from None


def read(path: Path, titles: Mapping[str, Collection[str]], needed: str) -> Table:
    """Read a spreadsheet file with text columns. Raises TableError.

    `titles` maps each column to its accepted headings, and `needed` names the one required column.
    """
    table = read_file(path, {name: Column(known, required=name == needed) for name, known in titles.items()})
    if table.problems:
        raise TableError("\n".join(f"{path}: {one}" for one in table.problems))
    return table


def encoding_note(path: Path, codec: str) -> str:
    """Say how a table of people was decoded. A few names are too little text to be sure of that."""
    return f"{path} is read as {encodings.label(codec)}. If a name looks wrong, save the file as CSV (UTF-8)."


def as_text(cell: str) -> str:
    """Prefix a quote if a spreadsheet would take the cell for a number, a date or a formula.

    >>> as_text("ada"), as_text("00123"), as_text("=1+1"), as_text("1-2"), as_text("3e5")
    ('ada', "'00123", "'=1+1", "'1-2", "'3e5")
    """
    is_converted = re.match(r"[\d.,:/\-\s]+(e\d+)?$", cell, re.IGNORECASE)
    return f"'{cell}" if is_converted else escape_formulas(cell)
