"""Converts the text columns of a market data file to numbers."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import polars as pl

from node.recordings.errors import RecordingError, quoted
from node.recordings.options import ReadOptions
from node.recordings.tables import LINE, Table

NO_VALUE: Final = ("", "-", "--", "n/a", "na", "#n/a", "nan", "nat", "null", "none", "<na>", "\\n")
_PADDING: Final = " \t\"'=\u00a0\u200b\ufeff"
_PROVES_COMMA: Final = r"^-?(\d+,(\d{1,2}|\d{4,})([eE].*)?|(0|\d{4,}),\d+|[\d.]+\.\d{3},\d+|\d+(\.\d{3}){2,})$"
_PROVES_POINT: Final = r"^-?(\d+\.(\d{1,2}|\d{4,})([eE].*)?|(0|\d{4,})\.\d+|[\d,]+,\d{3}\.\d+|\d+(,\d{3}){2,})$"
_AMBIGUOUS: Final = r"^-?[1-9]\d{0,2}[.,]\d{3}$"


def cleaned(text: pl.Expr) -> pl.Expr:
    """Remove padding, full-width characters and spreadsheet markers from cells. A cell without a value becomes null."""
    bare = text.str.normalize("NFKC").str.strip_chars(_PADDING)
    return pl.when(~bare.str.to_lowercase().is_in(NO_VALUE)).then(bare)


def cleaned_column(texts: pl.Series) -> pl.Series:
    """Apply `cleaned` to a column of dates or times, which rarely needs it."""
    if texts.str.contains(r"^[0-9][0-9:./ -]*[0-9]$").all():
        return texts
    return texts.to_frame().select(cleaned(pl.col(texts.name))).to_series()


class Numbers:
    """Parses the numbers in one market data file. It detects from the first rows whether the decimal mark is a point or
    a comma.
    """

    def __init__(self, table: Table, first: pl.DataFrame, fields: Sequence[str], options: ReadOptions) -> None:
        """Take the decimal mark from the options, or detect it in the file's first rows. Raises RecordingError if it is
        ambiguous.
        """
        self._table = table
        self._mark = options.decimal_mark or self._find_mark(first.head(2_000), fields)

    def _find_mark(self, sample: pl.DataFrame, fields: Sequence[str]) -> str:
        if sample[fields[0]].dtype == pl.Float64:  # the table has parsed them
            return "."
        cells = (
            sample.cast(dict.fromkeys(fields, pl.String))
            .unpivot(fields, index=LINE)
            .with_columns(value=cleaned(pl.col("value")))
        )
        value = cells["value"].str.replace_all("[ '’]", "")
        if value.str.contains(_PROVES_POINT).any():
            return "."
        if value.str.contains(_PROVES_COMMA).any():
            return ","
        doubtful = cells.filter(value.str.contains(_AMBIGUOUS))
        if doubtful.height and (
            self._table.separator == ";" or (self._table.separator != "," and "," in doubtful["value"][0])
        ):
            line, field, cell = doubtful.row(0)
            problem = (
                f"cannot tell whether {quoted(cell)} has a decimal mark or a thousands separator; "
                "give --decimal-mark . or --decimal-mark ,"
            )
            raise RecordingError(problem, self._table.name, line, self._table.columns.label(field))
        return "."

    def parse(self, chunk: pl.DataFrame, field: str) -> pl.Series:
        """Return a column as floats, with null for a cell without a value. Raises RecordingError."""
        texts = chunk[field]
        if texts.dtype == pl.Float64:
            return texts
        values = texts.cast(pl.Float64, strict=False)
        if self._mark == "," or values.null_count() > texts.null_count():
            odd = texts.drop_nulls() if self._mark == "," else texts.filter(values.is_null()).drop_nulls()
            spellings = odd.unique(maintain_order=True).to_frame("text").with_columns(bare=cleaned(pl.col("text")))
            spellings = spellings.drop_nulls().with_columns(value=self._spelled(pl.col("bare")))
            if (wrong := spellings.filter(pl.col("value").is_null())).height:
                cell = wrong["text"][0]
                line = chunk.filter(texts == cell)[LINE][0]
                problem = f"expected a number, found {quoted(cell)}"
                raise RecordingError(problem, self._table.name, line, self._table.columns.label(field))
            if spellings.height:
                values = texts.replace_strict(spellings["text"], spellings["value"], default=values)
        return values

    def _spelled(self, text: pl.Expr) -> pl.Expr:
        """Parse numbers that may have thousands separators or a decimal comma."""
        group, mark = ("[, '’]", r"\.") if self._mark == "." else ("[. '’]", ",")
        valid = text.str.contains(rf"^[+-]?(\d*|[1-9]\d{{0,2}}({group}\d{{3}})+)({mark}\d*)?([eE][+-]?\d+)?$")
        return pl.when(valid).then(text.str.replace_all(group, "").str.replace(",", ".").cast(pl.Float64, strict=False))
