"""Parses a list of students (a roster): names and, optionally, student numbers. The header row may be missing."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from itertools import takewhile
from typing import Final

from api.access.identity.names import reads_like_an_id
from api.access.identity.normalization import canonical_name
from api.operations.tables import roster_gaps
from api.operations.tables.problems import Unreadable, problem
from api.operations.tables.reader import Column, Header, Row, find_header, read_table, rows_below
from api.operations.tables.text import Record, check_name, decode
from api.operations.tables.text import records as read_records
from node.exchange.admin.contests import ENTRANTS_MAX
from node.exchange.texts import is_label
from node.exchange.types import TEXT_MAX
from qaexchange.bodies.admin.tables import TableProblem
from qaexchange.bodies.contests import Roster, RosterRow

BYTES_MAX: Final = 1024 * 1024
CELLS_PER_PERSON_MAX: Final = 100
_FORMER_COLUMNS: Final = {
    "name": Column(
        ("name", "full name", "student name", "real name", "姓名", "学生姓名", "真实姓名", "选手姓名", "学员姓名"),
        ("student", "entrant", "participant", "名字", "学生", "选手", "学员", "参赛者"),
    ),
    "student_number": Column(
        ("student number", "student id", "student no", "student #", "学号", "学生学号", "学籍号", "學號", "学工号"),
        ("id", "id number", "employee id", "matriculation number", "工号", "编号", "考号", "准考证号"),
    ),
    "username": Column(("username", "login", "login name", "用户名", "登录名", "登录账号")),
    "group": Column(
        ("class", "section", "team", "group", "班级", "班級", "行政班", "教学班", "小组", "队伍"),
        ("class name", "team name", "班级名称", "专业班级", "行政班级", "班", "组别", "队名"),
    ),
    "given_name": Column(("first name", "given name", "forename", "名")),
    "family_name": Column(("last name", "family name", "surname", "姓")),
}
# Releases up to 0.15.0 ignored these titles, and so chose other user names.
_ADDED_TITLES: Final = {"student_number": ("学号/工号", "工号/学号"), "family_name": ("姓氏",)}
COLUMNS: Final = {
    name: Column((*column.titles, *_ADDED_TITLES.get(name, ())), column.fallbacks)
    for name, column in _FORMER_COLUMNS.items()
}
_SEPARATORS: Final = "\t;；|,，、"
_HAN: Final = "[\u3400-\u9fff]"
_PADDING: Final = re.compile(f"(?<={_HAN}) (?={_HAN})")  # two-character names are often padded to the width of three
_NUMBER: Final = re.compile(r"(?=.*\d)[A-Za-z0-9][A-Za-z0-9_/.-]*")
_ROW_NUMBER: Final = re.compile(r"[1-9]\d{0,2}\.?")
_ROUNDED: Final = re.compile(r"\d([.,]\d+)?e\+\d+", re.IGNORECASE)  # scientific notation, from a narrow column
_AS_DECIMAL: Final = re.compile(r"(?<=\d)\.0+$")
_TOTAL: Final = re.compile(r"(合计|总计|小计|共计?\s*\d+\s*人|total\b|sum$)", re.IGNORECASE)
_SIGNATURE: Final = re.compile(r".*[:：][\s_]*$|.*(签字|签名|盖章)|(任课教师|signature)\b", re.IGNORECASE)
_CLASS: Final = re.compile(r".+班")
_COUNT: Final = re.compile(r"\d+\s*(人|名|students?|people)|\d{1,4}", re.IGNORECASE)
_LIST_MARK: Final = re.compile(r"^\d{1,4}[.、)]\s*(?=\D|\d{4})")
_NUMBER_IN_TEXT: Final = re.compile(r"[A-Za-z]{0,4}\d[\dA-Za-z-]{2,}")


@dataclass
class _Sheet:
    """The rows of a roster, and what was left out of them."""

    rows: list[Row]
    unused: dict[str, dict[int, str]] = field(default_factory=dict)  # cells by title and line
    titles: Mapping[str, str] = field(default_factory=dict)


def read_roster(source: bytes | str) -> Roster:
    """Parse a list of students, and choose a user name for each.

    That is the user name in the list if there is one, else the student number, else the person's name.
    """
    return _read(source, COLUMNS)


def read_with_former_titles(source: bytes | str) -> Roster:
    """Parse a roster as releases up to 0.15.0 did, to find the users that they created from it."""
    return _read(source, _FORMER_COLUMNS)


def _read(source: bytes | str, columns: Mapping[str, Column]) -> Roster:
    try:
        text, encoding = decode(source, BYTES_MAX, has_names=True)
        roster = Roster(encoding=encoding)
        _check_size(text)
        header = find_header(text, columns)
        if header is not None and any(len(places) > 1 for places in header.positions.values()):
            columns = _FORMER_COLUMNS  # 学号 wins over 学号/工号
            header = find_header(text, columns)
        if (
            header is None
            or set(header.positions) == {"group"}
            or any(re.fullmatch(r"[A-Za-z]{0,2}\d{5,}", cell) for cell in header.record.cells)
        ):
            sheet = _without_header(text)
        else:
            sheet = _with_header(text, columns, header, roster)
    except Unreadable as error:
        return Roster(problems=[error.at()])
    rows = sheet.rows
    people = []
    last_person = max((row.line for row in rows if _is_person(row)), default=0)
    for row in rows:
        name, number = row.cells.get("name", ""), row.cells.get("student_number", "")
        at_end = row.line > last_person
        unnamed_total = at_end and _COUNT.fullmatch(name + number) and not number.isdecimal()
        if _TOTAL.match(number) or (_TOTAL.match(name) and len(number) <= 3) or unnamed_total:
            roster.warnings.append(problem(row.line, "", "", "a totals row was skipped", "已跳过合计行"))
        elif at_end and _SIGNATURE.match(name or number):
            roster.warnings.append(problem(row.line, "", name or number, "a footer was skipped", "已跳过落款行"))
        elif row.cells.keys() - {"group"}:
            people.append(_person(row))
    roster.problems = sorted((*roster.problems, *_problems(people)), key=lambda one: one.line)
    roster.warnings += _short_numbers(people)
    roster.warnings += roster_gaps.in_columns(people, sheet.unused)
    roster.warnings += roster_gaps.in_names(people, sheet.titles)
    roster.warnings += roster_gaps.in_classes(people)
    roster.rows = [] if roster.problems else people
    return roster


def _with_header(text: str, columns: Mapping[str, Column], header: Header, roster: Roster) -> _Sheet:
    """Read the rows below a header, and report the table's faults in `roster`. Raises Unreadable."""
    table = read_table(text, columns, rows_max=ENTRANTS_MAX + 1)
    if not {"name", "given_name", "family_name"} & table.titles.keys():
        raise Unreadable("no column is titled Name or 姓名", "找不到“姓名”列", table.header_line)
    roster.problems = [*table.problems]
    roster.unknown_columns = [*table.unused]
    above = takewhile(lambda record: record.line < table.header_line, read_records(text, header.separator))
    below = rows_below(text, header.separator, header.record, ENTRANTS_MAX + 1)
    nameless = {row.line for row in table.rows if row.cells.keys() <= {"group"}}
    skipped = [*above, *(record for record in below if record.line in nameless)]
    roster.warnings += roster_gaps.in_rows(skipped, table.header_line)
    used = [places[0] for places in header.positions.values()]
    return _Sheet([*table.rows], _unused_cells(below, used, header.record.cells), table.titles)


def _unused_cells(records: list[Record], used: Collection[int], heads: list[str]) -> dict[str, dict[int, str]]:
    """Return the cells of the columns that were not read, by title and line. A third column without a title is #3."""
    titles = dict(enumerate(heads))
    unused: dict[str, dict[int, str]] = {}
    for record in records:
        for at, cell in enumerate(record.cells[:CELLS_PER_PERSON_MAX]):
            if cell and at not in used:
                unused.setdefault(titles.get(at) or f"#{at + 1}", {})[record.line] = cell
    return unused


def _check_size(text: str) -> None:
    """Raise Unreadable for a text with more cells than a roster can have, before any of them is parsed."""
    most = (ENTRANTS_MAX + 1) * CELLS_PER_PERSON_MAX
    if sum(map(text.count, _SEPARATORS)) > most or text.count("、") > ENTRANTS_MAX * 2:
        raise Unreadable(
            f"too many names or cells; a contest has at most {ENTRANTS_MAX} entrants",
            f"姓名或单元格过多，每场比赛最多 {ENTRANTS_MAX} 人",
        )


def _is_person(row: Row) -> bool:
    name = row.cells.get("name") or row.cells.get("family_name") or row.cells.get("given_name")
    return bool(name and not _COUNT.fullmatch(name) and not _SIGNATURE.match(name))


def _person(row: Row) -> RosterRow:
    cells = row.cells
    given, family = cells.get("given_name", ""), cells.get("family_name", "")
    name = cells.get("name", "")
    if name and (given or family) not in name:  # "Name" beside "Surname" is the given name, and the reverse
        given, family = given or name, family or name
    if given and family:
        name = f"{family}{given}" if re.match(_HAN, family) else f"{given} {family}"
    name = _PADDING.sub("", " ".join((name or given or family).split()))
    number = _AS_DECIMAL.sub("", cells.get("student_number", ""))
    username = cells.get("username") or number or name
    username = f"s-{username}" if reads_like_an_id(username) else username
    return RosterRow(row.line, name, number, username, group=" ".join(cells.get("group", "").split()))


def _problems(people: list[RosterRow]) -> Iterator[TableProblem]:
    if not people:
        yield problem(0, "", "", "the roster is empty", "名单是空的")
    if len(people) > ENTRANTS_MAX:
        yield problem(0, "", "", f"a contest has at most {ENTRANTS_MAX} entrants", f"每场比赛最多 {ENTRANTS_MAX} 人")
    numbered = any(one.student_number for one in people)
    seen: dict[tuple[str, str], int] = {}
    for one in people:
        try:
            _check(one, numbered)
        except Unreadable as error:
            yield error.at(one.line, "", f"{one.student_number} {one.name}".strip())
            continue
        for key in (("number", one.student_number), ("user", canonical_name(one.username))):
            first = seen.setdefault(key, one.line) if key[1] else one.line
            if first != one.line:
                advice = ("", "") if numbered else ("; add student numbers to tell them apart", "，请加上学号以便区分")
                yield problem(
                    one.line, "", key[1], f"also on line {first}{advice[0]}", f"与第 {first} 行重复{advice[1]}"
                )
                break


def _check(one: RosterRow, numbered: bool) -> None:
    number = one.student_number
    if not one.name:
        raise Unreadable("the name is missing", "缺少姓名")
    for name in (one.name, one.username, one.group):
        check_name(name)
    if not is_label(one.name):
        raise Unreadable(f"a name must be at most {TEXT_MAX} printable characters", f"姓名最多 {TEXT_MAX} 个字符")
    if one.group and not is_label(one.group):
        raise Unreadable(f"a class must be at most {TEXT_MAX} printable characters", f"班级最多 {TEXT_MAX} 个字符")
    if numbered and not number:
        raise Unreadable("the student number is missing", "缺少学号")
    if _ROUNDED.fullmatch(number):
        raise Unreadable(
            "the spreadsheet has rounded this student number; format the column as text and enter it again",
            "学号已被电子表格转成科学计数法，请将该列设为文本格式后重新输入",
        )
    if number and not (_NUMBER.fullmatch(number) and len(number) <= TEXT_MAX):
        raise Unreadable(
            f"a student number must be at most {TEXT_MAX} digits and letters, with at least one digit",
            f"学号只能由数字和字母组成，须含数字，最多 {TEXT_MAX} 位",
        )


def _short_numbers(people: list[RosterRow]) -> list[TableProblem]:
    """Warn about the first student number that is shorter than most, because spreadsheets drop leading zeros."""
    digits = [one for one in people if one.student_number.isdecimal()]
    usual = max(Counter(len(one.student_number) for one in digits).items(), key=lambda pair: pair[::-1], default=(0,))
    return [
        problem(one.line, "", one.student_number, "student number is shorter than the others; were leading zeros lost?",
                "比其他学号短，开头的 0 是否丢失？")
        for one in digits
        if len(one.student_number) < usual[0] > 2
    ][:1]  # fmt: skip


def _without_header(text: str) -> _Sheet:
    """Read a roster that has no header, telling the columns apart by their contents. Raises Unreadable."""
    lines = [line for line in text.splitlines() if line.strip()]
    separator = next((one for one in "\t;；|,，" if sum(one in line for line in lines) * 2 > len(lines)), "\t")
    if len(lines) == 1 and not re.search(r"\d", text):  # names in one line
        listed = [name for name in map(str.strip, re.split("[\t;；,，、]", lines[0])) if name]
        del listed[ENTRANTS_MAX + 1 :]  # one too many is enough to reject it
        return _Sheet([Row(1, {"name": name}) for name in listed])
    records = rows_below(text, separator, None, ENTRANTS_MAX + 1)
    if all(len(record.cells) == 1 for record in records):
        return _Sheet([row for record in records for row in _typed(record)])
    columns = [[record.cells[at] if at < len(record.cells) else "" for record in records]
               for at in range(max(len(record.cells) for record in records))]  # fmt: skip
    varied = {at: cells for at, cells in enumerate(columns) if len({*cells} - {""}) * 2 > len(cells)}
    numbers = [at for at, cells in enumerate(columns) if _mostly(cells, _NUMBER) or _mostly(cells, _ROUNDED)]
    names = [at for at, cells in varied.items() if _mostly(cells, re.compile(r"(?![男女MF]$)[^\d@]+"))]
    groups = [at for at, cells in enumerate(columns) if _mostly(cells, _CLASS)]
    names = [at for at in names if at not in groups] or names
    numbers = [at for at in numbers if not _mostly(columns[at], _ROW_NUMBER)]
    numbers = [at for at in numbers if at in varied] or numbers  # a year or a class is the same in most rows
    if len(names) != 1 or len(numbers) > 1:
        raise Unreadable(
            "cannot tell which columns hold the names and student numbers; add a first row with the titles "
            "Name and Student number",
            "无法判断哪一列是姓名、哪一列是学号，请在第一行加上列名“姓名”和“学号”",
        )
    places = dict(zip(("name", "student_number"), names + numbers, strict=False))
    if groups and groups[0] not in names:
        places["group"] = groups[0]
    rows = [
        Row(record.line, {key: columns[at][index] for key, at in places.items() if columns[at][index]})
        for index, record in enumerate(records)
    ]
    return _Sheet(rows, _unused_cells(records, places.values(), []))


def _mostly(cells: list[str], pattern: re.Pattern[str]) -> bool:
    return sum(bool(pattern.fullmatch(cell)) for cell in cells) * 2 > len(cells)


def _typed(record: Record) -> Iterator[Row]:
    """Parse a free-form roster line such as `1. 2026001 Ada Lovelace`, or several Chinese names separated by 、."""
    for text in filter(str.strip, _LIST_MARK.sub("", record.cells[0]).split("、")):
        found = _NUMBER_IN_TEXT.search(text)
        if found is None:
            yield Row(record.line, {"name": text})
        else:
            name = re.sub(r"^\d{1,3} ", "", f"{text[: found.start()]} {text[found.end() :]}").strip(" -:,()")
            yield Row(record.line, {"name": name, "student_number": found[0]})
