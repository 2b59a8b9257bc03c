"""Finds the header of a table and maps the cells below it to columns."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from api.operations.tables.problems import Unreadable, problem, shortened
from api.operations.tables.text import SEPARATORS, Record, decode, records
from qaexchange.bodies.admin.tables import TableProblem

BYTES_MAX: Final = 16 * 1024 * 1024
ROWS_MAX: Final = 10_000
HEADER_WITHIN: Final = 50  # rows from the top
_ANNOTATION: Final = re.compile(r"\([^()]*\)|\[[^\[\]]*\]|【[^【】]*】")  # a unit or a note in a title
_PUNCTUATION: Final = re.compile(r"[\s_\-/.:*]")
_LEADING_GROUP: Final = re.compile(r"\D{0,4}\d{1,3}")
_NEXT_GROUP: Final = re.compile(r"\d{3}(\.\d+)?")


@dataclass(frozen=True, slots=True)
class Column:
    """The definition of a column that an uploaded table may have: its accepted titles, and whether it is required."""

    titles: Collection[str]
    fallbacks: Collection[str] = ()  # titles that count only if the header has none of `titles`
    required: bool = False
    numeric: bool = False


@dataclass(frozen=True, slots=True)
class Row:
    """A data row of an uploaded table, with its non-empty cells keyed by column name."""

    line: int  # where it starts in the file
    cells: Mapping[str, str]


@dataclass(frozen=True, slots=True)
class Table:
    rows: tuple[Row, ...]
    unused: tuple[str, ...]  # titles of the unknown columns; "#3" for a third column with values but no title
    encoding: str
    separator: str = ","
    header_line: int = 1
    titles: Mapping[str, str] = field(default_factory=dict)  # as written in the file, by column name
    problems: tuple[TableProblem, ...] = ()  # rows that do not fit the header; they are not in `rows`


@dataclass(frozen=True, slots=True)
class Header:
    record: Record
    separator: str
    positions: Mapping[str, list[int]]  # by column name; more than one is a conflict


def read_table(
    source: bytes | str,
    columns: Mapping[str, Column],
    *,
    rows_max: int = ROWS_MAX,
    bytes_max: int = BYTES_MAX,
    has_names: bool = False,
) -> Table:
    """Read a table that has a header. Rows above the header are skipped. Raises Unreadable."""
    text, encoding = decode(source, bytes_max, has_names=has_names)
    header = _checked(find_header(text, columns), columns)
    positions = {name: places[0] for name, places in header.positions.items()}
    heads = header.record.cells
    body = rows_below(text, header.separator, header.record, rows_max)
    if not body:
        raise Unreadable("there are no rows below the header", "表头下面没有数据", header.record.line)
    numeric = [at for name, at in positions.items() if columns[name].numeric]
    rows, problems = [], []
    for record in body:
        line, cells, _ = record
        if misfit := _split_number(record, header, numeric, positions.values()) or _extra_cells(record, header):
            problems.append(misfit)
        else:
            rows.append(Row(line, {name: cells[at] for name, at in positions.items() if at < len(cells) and cells[at]}))
    filled = {at for record in body for at, cell in enumerate(record.cells[: header.record.width]) if cell}
    others = sorted((filled | {at for at, head in enumerate(heads) if head}) - set(positions.values()))
    unused = tuple(shortened(heads[at]) if at < len(heads) and heads[at] else f"#{at + 1}" for at in others)
    titles = {name: heads[at] for name, at in positions.items()}
    return Table(tuple(rows), unused, encoding, header.separator, header.record.line, titles, tuple(problems))


def find_header(text: str, columns: Mapping[str, Column]) -> Header | None:
    """Find a table's header row and its cell separator.

    The combination that matches the most known column titles is chosen, counting required columns first.
    """
    tiers = [
        {title_key(title): name for name, column in columns.items() for title in column.titles},
        {title_key(title): name for name, column in columns.items() for title in column.fallbacks},
    ]

    def candidates() -> Iterator[Header]:
        for separator in filter(lambda one: one == "," or one in text, SEPARATORS):
            with suppress(Unreadable):  # with the right separator it is raised again when the rows are read
                for record in islice(records(text, separator), HEADER_WITHIN + 1):
                    if positions := _match(record.cells, tiers):
                        yield Header(record, separator, positions)

    def score(header: Header) -> tuple[int, int]:
        return sum(columns[name].required for name in header.positions), len(header.positions)

    return max(candidates(), key=score, default=None)


def rows_below(text: str, separator: str, header: Record | None, rows_max: int) -> list[Record]:
    """Return the rows below the header, skipping rows that repeat the header. Raises Unreadable."""
    found = records(text, separator)
    if header is not None:
        repeated = header.cells if len(header.cells) > 1 else None  # a one-word header may also be a real value
        found = (one for one in found if one.line > header.line and one.cells != repeated)
    body = list(islice(found, rows_max + 1))
    if len(body) > rows_max:
        raise Unreadable(f"more than {rows_max} rows; split the table", f"超过 {rows_max} 行，请拆分表格")
    return body


def title_key(title: str) -> str:
    """Normalize a column title for matching: drop bracketed text, spaces and punctuation, and convert to lower case.

    >>> title_key("User_Name *"), title_key("初始资金(元)"), title_key("Open/Close")
    ('username', '初始资金', 'openclose')
    """
    return _PUNCTUATION.sub("", _ANNOTATION.sub("", title)).lower()


def annotation(title: str) -> str:
    """Return the bracketed text of a column title in lower case. It is usually a unit."""
    return " ".join(found[1:-1].strip() for found in _ANNOTATION.findall(title)).lower()


def _match(cells: list[str], tiers: list[dict[str, str]]) -> dict[str, list[int]]:
    keys = [title_key(cell) for cell in cells]
    positions: dict[str, list[int]] = {}
    for names in tiers:
        taken = set(positions)
        for at, key in enumerate(keys):
            if key in names and names[key] not in taken:
                positions.setdefault(names[key], []).append(at)
    return positions


def _checked(header: Header | None, columns: Mapping[str, Column]) -> Header:
    """Validate and return a table's header. Raises Unreadable if a required column is missing or one appears twice."""
    found = header.positions if header else {}
    missing = {name: column for name, column in columns.items() if column.required and name not in found}
    if missing or header is None:
        wanted = "; ".join(f"{name} ({', '.join(column.titles)})" for name, column in missing.items())
        raise Unreadable(
            f"the first {HEADER_WITHIN} rows have no header with these columns: {wanted}",
            f"前 {HEADER_WITHIN} 行中找不到包含这些列的表头：{wanted}",
        )
    for name, places in found.items():
        if len(places) > 1:
            first, second = (shortened(header.record.cells[at]) for at in places[:2])
            raise Unreadable(
                f"the columns {first!r} and {second!r} are both {name}; remove one of them, "
                "or put two lists below each other",
                f"“{first}”和“{second}”含义相同，请删除其中一列；如果是并排的两张表，请改为上下排列",
                header.record.line,
            )
    return header


def _split_number(record: Record, header: Header, numeric: list[int], known: Collection[int]) -> TableProblem | None:
    """Report a number such as 1,000 that was split into two CSV cells because it was not quoted."""
    if header.separator not in ",，":
        return None
    for at in numeric:
        if at + 1 >= len(record.cells):
            continue
        first, second = record.cells[at : at + 2]
        if not (_LEADING_GROUP.fullmatch(first) and _NEXT_GROUP.fullmatch(second)):
            continue
        group = second[:3]
        if at + 1 in numeric and group != "000":
            continue  # probably two separate numbers, such as 2 lots at a price of 500
        if record.width > header.record.width or group == "000" or (at + 1 not in known and group.endswith("00")):
            return problem(
                record.line,
                header.record.cells[at],
                f"{first},{second}",
                "this looks like a number that was split at a comma; write it without commas, or in quotes",
                "数字似乎被逗号分开了，请去掉逗号或加上引号",
            )
    return None


def _extra_cells(record: Record, header: Header) -> TableProblem | None:
    # Empty titles at the end of the header do not count: they would hide the cents of an unquoted 12,50.
    count, titled = len(record.cells), len(header.record.cells)
    if count <= titled or (count <= header.record.width and not record.cells[titled].isdecimal()):
        return None
    return problem(
        record.line,
        "",
        header.separator.join(record.cells),
        f"the row has {count} cells, but the header has {titled}; quote values that contain {header.separator!r}, or "
        "add a title",
        f"本行有 {count} 个单元格，表头只有 {titled} 个；请给含分隔符的值加上引号，或补上列名",
    )
