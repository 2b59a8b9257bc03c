"""Reads a CSV, Parquet or Feather file of market data in batches. Each batch is a data frame with one column per field,
plus the line numbers.
"""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterator, Sequence
from itertools import islice
from pathlib import PurePath
from typing import Final

import polars as pl
import pyarrow as pa
import pyarrow.ipc
import pyarrow.parquet as pq

from api.operations.tables import encodings
from node.recordings import columns as column_titles
from node.recordings import naming
from node.recordings.columns import CTP_TITLES, TEXT_FIELDS, TIME_FIELDS, Columns
from node.recordings.errors import RecordingError, quoted
from node.recordings.files import Opened
from node.recordings.options import ReadOptions
from node.recordings.report import Report

CHUNK_CHARACTERS: Final = 8 * 1024 * 1024
BLOCK_CHARACTERS: Final = 65_536
CHUNK_ROWS: Final = 100_000  # of a Parquet or Feather file
LINE_CHARACTERS_MAX: Final = 65_536
TITLE_LINES_MAX: Final = 30  # lines before the header
FOOTER_LINES_MAX: Final = 10  # of those with numbers, such as totals
NOTE_LINES_MAX: Final = 200
SEPARATORS: Final = ",;\t|"
LINE: Final = "line"
_TDX_TITLE: Final = re.compile(r"(\w+) .*(日线|分钟线)")  # 通达信 names the contract above the header
_EXCHANGE_TITLE: Final = re.compile("交易所.*行情")
_CTP_ROW: Final = re.compile(r"\d{8}")
_WORD: Final = re.compile(r"[^\W\d_]{2}")
_UNCLOSED: Final = 'a quote (") is opened and not closed in the same line'
_TOTALS: Final = r"^([^,;|\t]*[,;|\t]+)?[^,;|\t]*(小计|总计|合计)"  # in the first or second cell
_NO_CONTENT: Final = r"""^[\s,;|"'\x1a\x00-]*$|^\s*#"""


class ArrowTable:
    """Reads the rows of a Parquet or Feather file of market data."""

    separator = ""

    def __init__(self, name: str, file: Opened, options: ReadOptions) -> None:
        """Open the file and read its column names. Raises RecordingError."""
        self.name, self.format = name, file.encoding.title()
        try:
            self._file = pq.ParquetFile(file.data) if self.format == "Parquet" else pa.ipc.open_file(file.data)
        except (pa.ArrowException, OSError) as error:
            raise RecordingError(f"the {self.format} file cannot be read: {error}", name) from None
        self._schema = self._file.schema_arrow if self.format == "Parquet" else self._file.schema
        titles = self._schema.names
        named = ["datetime" if title == "__index_level_0__" and self._is_time(title) else title for title in titles]
        self.columns = column_titles.recognize(
            named, options.columns, options.instrument, name, 0, is_frame=file.is_frame, day=_day_of(name, (), options)
        )
        if len(self.columns.titles) > len(titles):
            raise RecordingError(
                f"--columns lists {len(self.columns.titles)} columns, but the file has {len(titles)}", name
            )
        self._titles = {field: titles[place] for field, place in self.columns.places.items()}

    def _is_time(self, title: str) -> bool:
        return bool(pa.types.is_timestamp(self._schema.field(title).type))

    def _text(self, field: str, title: str) -> pl.Expr:
        kind, column = self._schema.field(title).type, pl.col(title)
        if pa.types.is_duration(kind):
            if field in ("duration", "millisecond"):
                return (column.dt.total_milliseconds() / (1_000 if field == "duration" else 1)).cast(pl.String)
            column = column.dt.total_nanoseconds().cast(pl.Time)  # since midnight
        elif not pa.types.is_time(kind):
            return column.cast(pl.String)
        return column.dt.to_string("%H:%M:%S%.f")  # a cast would drop the fraction

    def _batches(self) -> Iterator[pa.RecordBatch]:
        titles = list(dict.fromkeys(self._titles.values()))
        if self.format == "Parquet":
            yield from self._file.iter_batches(CHUNK_ROWS, columns=titles)
            return
        for index in range(self._file.num_record_batches):
            batch = self._file.get_batch(index).select(titles)
            yield from (batch.slice(start, CHUNK_ROWS) for start in range(0, batch.num_rows, CHUNK_ROWS))

    def chunks(self) -> Iterator[pl.DataFrame]:
        """Yield the file's rows in batches, as data frames. Raises RecordingError."""
        first = 1
        try:
            for batch in self._batches():
                texts = [self._text(field, title).alias(field) for field, title in self._titles.items()]
                yield pl.DataFrame(batch).select(texts).with_row_index(LINE, first)
                first += batch.num_rows
        except (pa.ArrowException, pl.exceptions.PolarsError) as error:
            raise RecordingError(f"the {self.format} file cannot be read: {error}", self.name) from None


class TextTable:
    """Reads the rows of a text file whose cells are separated by commas, semicolons, tabs or `|`."""

    def __init__(self, name: str, file: Opened, options: ReadOptions, report: Report) -> None:
        """Read the start of the file to find its columns and its separator. Raises RecordingError."""
        self.name, self._report = name, report
        self.format = f"CSV, {encodings.label(file.encoding)}"
        self._text = io.TextIOWrapper(file.data, file.encoding, errors="replace")
        self._head = list(islice(iter(self._line, ""), TITLE_LINES_MAX + 2))
        self._header = ""
        self.columns, self._skipped = self._find_columns(options)
        first_row = next(
            (line for line in self._head[self._skipped :] if re.search(r"\d", line) and line[0] != "#"), ""
        )
        self.separator = _separator(first_row)  # 通达信 separates its titles by tabs, and its cells by commas
        self._plain_numbers = self.separator == "," and options.decimal_mark != ","

    def _line(self) -> str:
        line = self._text.readline(LINE_CHARACTERS_MAX)
        if len(line) == LINE_CHARACTERS_MAX:
            raise RecordingError(
                f"a line has more than {LINE_CHARACTERS_MAX:,} characters; is this a CSV file?", self.name
            )
        return line

    def _find_columns(self, options: ReadOptions) -> tuple[Columns, int]:
        """Identify the columns of a CSV file. Return them with the number of header lines that precede the first data
        row.
        """
        listed = column_titles.listed_fields(options.columns)
        titled = ""
        for number, line in enumerate(self._head[:TITLE_LINES_MAX], 1):
            cells = [
                cell.strip() for cell in next(csv.reader([line], delimiter=_separator(line), skipinitialspace=True), [])
            ]
            origin, skipped = "通达信" if titled else "", number
            if column_titles.is_header(cells, options.columns):
                self._header = line.rstrip("\n")
            elif listed and len(cells) > 1 and sum(cell[:1].isdigit() for cell in cells) > 1:
                skipped -= 1
            elif len(cells) >= len(CTP_TITLES) and _CTP_ROW.fullmatch(cells[0]) and ":" in cells[20]:
                cells, skipped, origin = list(CTP_TITLES), number - 1, "CTP (no header)"
            else:
                titled = titled or (match[1] if (match := _TDX_TITLE.match(line)) else "")
                continue
            day = _day_of(self.name, self._head[: number - 1], options)
            found = column_titles.recognize(cells, options.columns, options.instrument, self.name, number, day=day)
            if found.groups_contracts and "".join(self._head[number : number + 1]).startswith("Contract"):
                skipped += 1  # SHFE repeats the header in English
            return found._replace(instrument=found.instrument or titled, origin=origin or found.origin), skipped
        first = next(((number, line.strip()) for number, line in enumerate(self._head, 1) if line.strip()), None)
        if first is None:
            raise RecordingError("the file is empty", self.name)
        raise RecordingError(
            f"found no header with known titles in {quoted(first[1])}; list the fields of all columns with --columns, "
            "such as --columns date,time,open,high,low,close,volume",
            self.name,
            first[0],
        )

    def chunks(self) -> Iterator[pl.DataFrame]:
        """Yield the file's rows in batches, as data frames. Raises RecordingError."""
        first = self._skipped + 1
        data = self._read("".join(self._head[self._skipped :]))
        while data:
            following = self._read()
            if len(following) < LINE_CHARACTERS_MAX:  # end of the file: keep the footer in the last chunk
                data, following = data + following, self._read()
            lines = pl.read_lines(data, name="text").with_row_index(LINE, first)
            count = lines.height
            first += count
            lines = lines.filter(~pl.col("text").str.contains(_NO_CONTENT), pl.col("text") != self._header)
            if self.columns.has_bars and not data.isascii():
                lines = self._without_totals(lines)
            lines = lines.with_columns(cells=pl.col("text").str.count_matches(self.separator, literal=True) + 1)
            if (lines["cells"] != len(self.columns.titles)).any():  # a quoted cell may contain the separator
                lines = lines.with_columns(cells=self._count(pl.col("text")))
            if not following:
                lines = self._without_footer(lines, data.endswith(b"\n"))
            if lines.height:
                self._check_widths(lines)
                yield self._split(lines, data if lines.height == count else "\n".join(lines["text"]).encode())
            data = following

    def _read(self, head: str = "") -> bytes:
        """Return `head` and the next chunk's whole lines as UTF-8. Decoding in small blocks saves large copies."""
        data, left = io.BytesIO(), CHUNK_CHARACTERS
        data.write(head.encode())
        while block := self._text.read(min(left, BLOCK_CHARACTERS)):
            data.write(block.encode())
            left -= len(block)
        data.write(self._line().encode())
        return data.getvalue()

    def _count(self, text: pl.Expr) -> pl.Expr:
        """Return the number of cells in each line."""
        return text.str.replace_all('"[^"]*"', "").str.count_matches(self.separator, literal=True) + 1

    def _without_totals(self, lines: pl.DataFrame) -> pl.DataFrame:
        """Drop the lines in which an exchange adds up the months of a product."""
        is_total = lines["text"].str.contains(_TOTALS)
        if is_total.any():
            self._report.leave_out("totals", int(is_total.sum()), self.name, lines.filter(is_total)[LINE][0])
        return lines.filter(~is_total)

    def _without_footer(self, lines: pl.DataFrame, complete: bool) -> pl.DataFrame:
        """Drop the notes and totals at the end of a CSV file, and the last row if it was only partly written."""
        places = self.columns.places
        # Every row has digits in this column.
        time = next(places[field] for field in (*TIME_FIELDS, "volume") if field in places)
        with_numbers = 0
        for _ in range(min(NOTE_LINES_MAX, lines.height - 1)):
            number, text, count = lines.row(-1)
            is_note = _is_note(text)
            with_numbers += not is_note
            if with_numbers > FOOTER_LINES_MAX:
                break
            cells = next(csv.reader([text], delimiter=self.separator))
            has_time = len(cells) > time and re.search(r"\d", cells[time])
            if is_note or not has_time or (count == 1 and not text[0].isdigit()):
                self._report.leave_out("text below the rows", 1, self.name, number)
            elif not complete and count < lines["cells"][-2]:
                self._report.leave_out("incomplete last line", 1, self.name, number)
            else:
                break
            lines, complete = lines.head(-1), True
        return lines

    def _check_widths(self, lines: pl.DataFrame) -> None:
        titles, places = self.columns.titles, self.columns.places
        needed = max(places.values()) + 1
        filled = self._count(pl.col("text").str.strip_chars_end(f"{self.separator} "))
        longer = lines.filter(pl.col("cells") > len(titles)).filter(filled > len(titles))
        wrong = pl.concat([lines.filter(pl.col("cells") < needed), longer]).sort(LINE)
        if wrong.height:
            number, text, count = wrong.row(0)
            if text.count('"') % 2:
                raise RecordingError(_UNCLOSED, self.name, number)
            problem = f"expected {len(titles)} cells, found {count} in {quoted(text)}"
            raise RecordingError(problem, self.name, number, str(min(count, len(titles)) + 1))

    def _split(self, lines: pl.DataFrame, data: bytes) -> pl.DataFrame:
        """Split lines, which `data` joins, into cells. Numbers stay text unless polars can parse all of them, which is
        much faster.
        """
        places = self.columns.places
        texts = {str(place): pl.String() for place in range(lines.select(pl.max("cells")).item())}
        numbers = {str(place): pl.Float64() for field, place in places.items() if field not in TEXT_FIELDS}
        problem = "a cell spans several lines"
        for schema in ({**texts, **numbers}, texts) if self._plain_numbers else (texts,):
            try:
                frame = pl.read_csv(
                    data,
                    has_header=False,
                    separator=self.separator,
                    schema=schema,
                    truncate_ragged_lines=True,
                    columns=sorted(set(places.values())),
                    null_values=["N/A", ""],
                )
            except pl.exceptions.PolarsError as error:
                problem = str(error).splitlines()[0]
                continue
            if frame.height == lines.height:
                return frame.select(lines[LINE], *(pl.col(str(place)).alias(field) for field, place in places.items()))
        unclosed = lines.filter(pl.col("text").str.count_matches('"', literal=True) % 2 == 1)
        if unclosed.height:
            raise RecordingError(_UNCLOSED, self.name, unclosed[LINE][0])
        raise RecordingError(f"the lines from here on cannot be split into cells: {problem}", self.name, lines[LINE][0])


def _is_note(line: str) -> bool:
    """Return True for a line in which no cell is a number or a time."""
    return all(_WORD.search(cell) for cell in re.split(f"[{SEPARATORS}]", line) if re.search(r"\d", cell))


def _day_of(name: str, titles: Sequence[str], options: ReadOptions) -> int:
    """Return the date in an exchange's title above the header, or else that in the file's name or its folder's, or
    else that of `--day`. Other lines above the header may have the date of an export.
    """
    path = PurePath(name)
    official = [title for title in titles if _EXCHANGE_TITLE.search(title)]
    return naming.stated_day([*official, path.name, path.parent.name]) or options.day


def _separator(line: str) -> str:
    """Guess which character separates the cells of a line. Commas get less weight, because they may also be decimal
    marks.
    """
    bare = re.sub('"[^"]*"', "", line)
    return max(SEPARATORS, key=lambda one: bare.count(one) * (1 if one == "," else 3))


Table = ArrowTable | TextTable
