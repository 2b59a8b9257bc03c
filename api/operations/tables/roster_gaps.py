"""Warns of the parts of a roster that were not read.

A roster is read in full, or says what it left out. Otherwise a teacher finds out at the end of term, when the grades
have no student numbers. Schools use too many titles to list, so these checks look at the cells.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from api.operations.tables.problems import problem
from api.operations.tables.text import Record
from qaexchange.bodies.admin.tables import TableProblem
from qaexchange.bodies.contests import RosterRow

_STUDENT_NUMBER: Final = re.compile(r"(?=(\D*\d){3})[A-Za-z0-9][A-Za-z0-9_/.+-]*")
_LONG_NUMBER: Final = re.compile(r"[A-Za-z]{0,4}\d{5,}")
_ROW_NUMBER: Final = re.compile(r"([1-9]\d{0,2})?")
_CLASS: Final = re.compile(r".+[班组]|(class|section|group|team) ?\w+", re.IGNORECASE)
_CELL_MAX: Final = 64  # characters that the patterns look at

Cells = Mapping[int, str]  # a column's non-empty cells, by line


def in_columns(people: Sequence[RosterRow], unused: Mapping[str, Cells]) -> Iterator[TableProblem]:
    """Warn of the unused columns, given by title, that seem to hold the numbers or classes that the people lack."""
    lacks_numbers = all(_ROW_NUMBER.fullmatch(person.student_number) for person in people)
    lacks_classes = not any(person.group for person in people)
    lines = {person.line for person in people}
    for title, column in unused.items():
        cells = [cell[:_CELL_MAX] for line, cell in column.items() if line in lines]
        numbers = {cell for cell in cells if _STUDENT_NUMBER.fullmatch(cell)}
        classes = [cell for cell in cells if _CLASS.fullmatch(cell)]
        if lacks_numbers and len(numbers) * 2 > len(cells):
            message = "this column was not read; if it holds student numbers, give it the title Student number"
            yield problem(0, title, cells[0], message, "未读取此列；如果这是学号，请以“学号”为列名")
        elif lacks_classes and cells and (len(classes) * 2 > len(cells) or "班级" in title):
            message = "this column was not read; if it holds classes, give it the title Class"
            yield problem(0, title, cells[0], message, "未读取此列；如果这是班级，请以“班级”为列名")


def in_classes(people: Sequence[RosterRow]) -> Iterator[TableProblem]:
    """Warn if only some people have a class. An empty cell may be merged or really empty, so it is not filled in."""
    without = [person for person in people if not person.group]
    if 0 < len(without) < len(people):
        yield problem(
            without[0].line,
            "",
            without[0].name,
            f"no class for {len(without)} of {len(people)} people; if cells are merged, unmerge and fill them",
            f"{len(people)} 人中有 {len(without)} 人没有班级；如有合并单元格，请取消合并并逐行填写",
        )


def in_names(people: Sequence[RosterRow], titles: Mapping[str, str]) -> Iterator[TableProblem]:
    """Warn if the names seem to lack their family or given part."""
    parts = titles.keys() & {"name", "given_name", "family_name"}
    has_one_part = parts in ({"given_name"}, {"family_name"})
    single_characters = [person for person in people if len(person.name) == 1 and not person.name.isascii()]
    doubtful = people if has_one_part else single_characters
    if doubtful:
        yield problem(
            doubtful[0].line,
            "",
            doubtful[0].name,
            "this may be only part of a name; if names take two columns, title them First name and Last name",
            "姓名可能不完整；如果姓名分为两列，请以“姓”和“名”为列名",
        )


def in_rows(skipped: Sequence[Record], header_line: int) -> Iterator[TableProblem]:
    """Warn of the rows that were skipped, such as those above the header, but seem to have a student number."""
    for record in skipped:
        if not any(_LONG_NUMBER.fullmatch(cell) for cell in record.cells):
            continue
        text = " ".join(filter(None, record.cells))
        if record.line < header_line:
            yield problem(record.line, "", text, "a row above the header was skipped", "已跳过表头上方的行")
        else:
            yield problem(record.line, "", text, "a row without a name was skipped", "已跳过没有姓名的行")
