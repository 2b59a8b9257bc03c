"""Reads a list of holidays: one date per line in any column, with or without a header and remarks."""

from __future__ import annotations

import re
from collections.abc import Collection
from datetime import date, timedelta
from typing import Final, NamedTuple

from api.operations.tables.dates import DATE, DATE_LIKE, Dates, not_a_date
from api.operations.tables.problems import Unreadable, problem, shortened
from api.operations.tables.reader import ROWS_MAX, Column, find_header, rows_below
from api.operations.tables.text import SEPARATORS, Record, decode
from qaexchange.bodies.admin.tables import HolidayTable

BYTES_MAX: Final = 1_048_576
COLUMNS: Final = {
    "date": Column(("date", "holiday date", "日期", "休市日期", "休市日", "放假日期"), required=True),
    "remark": Column(
        (
            *("name", "holiday", "holiday name", "what", "description", "remark", "remarks", "note", "notes"),
            *(
                "comment",
                "reason",
                "day",
                "weekday",
                "no",
                "名称",
                "节日",
                "节假日",
                "假日",
                "说明",
                "备注",
                "星期",
                "序号",
            ),
        )
    ),
}

# Exchanges cancel the night session before a holiday, and their notices say so next to either of the two dates.
_NIGHT: Final = re.compile(r"\bnights?\b|夜盘", re.IGNORECASE)
_ABOUT_THE_NIGHT_BEFORE: Final = re.compile(
    r"前一|前晚|上一|\bbefore\W*$|\b(previous|preceding|prior) (day|evening|night)", re.IGNORECASE
)
_ABOUT_THIS_NIGHT: Final = re.compile(
    r"节前|假期?前|前夕|当晚|当[日天]晚|\b(this (evening|night)|tonight|eve|before \w+)\b"
    r"|^(no night( session| trading)?|night( session| trading)? (closed|cancell?ed)"
    r"|(晚上)?(无|没有|不进行|暂停)夜盘(交易)?|夜盘(休市|暂停|不交易))\W*$",
    re.IGNORECASE,
)
_MARKET_IS_OPEN: Final = re.compile(
    r"(market |trading )?(open|(re)?opens|reopen|resumes)|(trading|working|half)[ -]day|workday|early close|false"
    r"|(照常|正常|恢复)(开市|交易)|开市|交易日|工作日|否",
    re.IGNORECASE,
)
_DAY_NUMBER: Final = re.compile(r"\d{5}(\.0+)?")  # a date in a cell that is formatted as a number
_OPEN_FLAG: Final = re.compile(r"is[ _]?(open|trad\w+( day)?)|是否(开市|交易日?)", re.IGNORECASE)


class _Entry(NamedTuple):
    line: int
    day: date
    remark: str


def read_holidays(source: bytes | str) -> HolidayTable:
    """Parse a table of holidays, and return its dates or every problem found."""
    result = HolidayTable()
    try:
        text, result.encoding = decode(source, BYTES_MAX)
        body = _body(text, result)
    except Unreadable as error:
        result.problems.append(error.at())
        return result
    dates = Dates(found["date"] for record in body for cell in record.cells for found in DATE.finditer(cell))
    entries = [entry for record in body for entry in _entries(record, dates, result)]
    days = _closed_days(entries, result)
    if not days and not result.problems:
        message = "there are no dates; write one per line, like 2027-01-01"
        result.problems.append(problem(0, "", "", message, "没有日期，请每行写一个，例如 2027-01-01"))
    result.problems.sort(key=lambda one: one.line)
    if not result.problems:
        result.holidays = [str(day) for day in sorted(days) if day.weekday() < 5]
        result.weekends = [str(day) for day in sorted(days) if day.weekday() >= 5]
    return result


def _body(text: str, result: HolidayTable) -> list[Record]:
    """Return the rows of a holiday table that should hold dates, leaving out titles and the header.

    Skipped title rows and unknown columns are reported in `result`.
    """
    header = find_header(text, COLUMNS)
    if header is not None and ("date" not in header.positions or any(map(_has_date, header.record.cells))):
        header = None
    lines = text.splitlines()[:ROWS_MAX]
    separator = header.separator if header else max(SEPARATORS, key=lambda one: sum(one in line for line in lines))
    found = [one for one in rows_below(text, separator, None, ROWS_MAX) if not _first(one).startswith("#")]
    if header is None:
        start = next((at for at, one in enumerate(found) if any(map(_has_date, one.cells))), len(found))
        above, body = found[:start], found[start:]
    else:
        heads = header.record
        if flag := next(filter(_OPEN_FLAG.fullmatch, heads.cells), None):
            raise Unreadable(
                f"the column {flag!r} suggests that the table also lists trading days; delete those rows and that "
                "column, so that only holidays remain",
                f"“{flag}”列表明表中也有交易日，请只保留休市日并删除该列",
                heads.line,
            )
        known = {at for places in header.positions.values() for at in places}
        result.unknown_columns = [shortened(head) for at, head in enumerate(heads.cells) if head and at not in known]
        before = [one for one in found if one.line < heads.line]
        above = [one for one in before if not DATE.fullmatch(_first(one))]
        titles = {one.line for one in above}
        body = [one for one in found if one.line not in titles and one.cells != heads.cells]
    result.warnings += [
        problem(one.line, "", " ".join(one.cells).strip(), "skipped as a title", "视为标题，已跳过") for one in above
    ]
    return body


def _first(record: Record) -> str:
    return next(filter(None, record.cells))


def _has_date(cell: str) -> bool:
    return bool(DATE.search(cell) or DATE_LIKE.search(cell))


def _entries(record: Record, dates: Dates, result: HolidayTable) -> list[_Entry]:
    """Parse the dates on one line of a holiday table. Errors and warnings are added to `result`."""
    try:
        texts, remarks = _split(record.cells)
    except Unreadable as error:
        result.problems.append(error.at(record.line, "", " ".join(record.cells).strip()))
        return []
    remark = " ".join(remarks)
    if any(map(_has_date, remarks)):
        message = "dates in a remark are not read as holidays"
        result.warnings.append(problem(record.line, "remark", remark, message, "备注中的日期不会作为休市日"))
    entries = []
    for text in texts:
        try:
            entries.append(_Entry(record.line, dates.read(text), remark))
        except Unreadable as error:
            result.problems.append(error.at(record.line, "date", text))
    if entries and entries[0].day.weekday() < 5 and any(map(_MARKET_IS_OPEN.fullmatch, remarks)):
        message = "the remark says that the market is open; remove the line, or only the remark if the day is a holiday"
        message_zh = "备注表明当天开市；请删除本行，若确为休市日则删除备注"
        result.problems.append(problem(record.line, "remark", remark, message, message_zh))
    return entries


def _split(cells: list[str]) -> tuple[list[str], list[str]]:
    """Separate the dates on one line of a holiday table from the remarks. Raises Unreadable."""
    texts, remarks, date_cells = [], [], 0
    for cell in filter(None, cells):
        rest = DATE.sub("", cell).strip(" ,;、\t")
        if not DATE.match(cell):
            remarks.append(cell)
            continue
        found = [one["date"] for one in DATE.finditer(cell)]
        if rest and (len(found) > 1 or re.search(r"\d", rest)):
            raise _not_one_date()
        texts += found
        remarks += [rest] if rest else []
        date_cells += 1
    if not texts and any(map(_DAY_NUMBER.fullmatch, remarks)):
        raise Unreadable(
            "expected a date like 2027-01-01, not a spreadsheet's day number; format the column as dates, and save the "
            "file again",
            "应为日期，例如 2027-01-01，而不是表格软件的日期序号；请将该列设为日期格式后重新保存",
        )
    if not texts:
        raise not_a_date()
    if len(texts) > 1 and (remarks or len(texts) == date_cells == 2):  # perhaps the two ends of a range
        raise _not_one_date()
    return texts, remarks


def _not_one_date() -> Unreadable:
    return Unreadable(
        "expected one date, without a range or a time; write each holiday on its own line",
        "应为单个日期，不能是区间或带时间；请每行写一个休市日",
    )


def _closed_days(entries: list[_Entry], result: HolidayTable) -> set[date]:
    """Return the dates of a holiday table that are full holidays.

    Days on which only the night trading session is cancelled are left out.
    """
    days, unclear = set(), []
    for entry in entries:
        if entry.day.weekday() >= 5 or not _NIGHT.search(entry.remark) or _ABOUT_THE_NIGHT_BEFORE.search(entry.remark):
            days.add(entry.day)
        else:
            unclear.append(entry)
    for line, day, remark in unclear:
        if day in days:
            continue
        if _ABOUT_THIS_NIGHT.search(remark) and _next_weekday_in(day, days):
            message = f"{day} stays a trading day; the night session before a holiday is always closed"
            result.warnings.append(problem(line, "remark", remark, message, f"{day} 仍是交易日；节前夜盘总是休市"))
        else:
            message = (
                f"is {day} a holiday? If so, remove the remark; if only its night session is closed, remove the line"
            )
            message_zh = f"{day} 是否全天休市？若是，请删除备注；若只是夜盘休市，请删除本行"
            result.problems.append(problem(line, "remark", remark, message, message_zh))
    return days


def _next_weekday_in(day: date, days: Collection[date]) -> bool:
    step = timedelta(days=3 if day.weekday() == 4 else 1)
    return day <= date.max - step and day + step in days
