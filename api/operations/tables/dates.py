"""Date parsing. A date like 01/02/2027 is accepted only if the table's other dates show whether the day comes first."""

from __future__ import annotations

import re
from collections.abc import Iterable
from contextlib import suppress
from datetime import date
from typing import Final

from api.operations.tables.problems import Unreadable

_MONTHS: Final = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_MONTH: Final = rf"\b(?:{'|'.join(_MONTHS)})[a-z]{{0,6}}\.?"
_DAY: Final = r"\d{1,2}(?:st|nd|rd|th)?"
_MIDNIGHT: Final = r"(?:[T ](?:0?0:00(?::00(?:\.0+)?)?(?: AM)?|12:00(?::00)? AM)(?:Z|\+08:?00)?)?"
DATE: Final = re.compile(
    r"(?<!\d)(?P<date>"
    r"\d{4}[-/.]\d{1,2}[-/.]\d{1,2}|\d{4} ?年 ?\d{1,2} ?月 ?\d{1,2} ?[日号]|\d{8}|\d{1,2}[-/.]\d{1,2}[-/.]\d{4}"
    rf"|{_DAY}[- ]{_MONTH},?[- ]\d{{4}}|{_MONTH} {_DAY},? \d{{4}}"
    rf"){_MIDNIGHT}(?!\d)",
    re.IGNORECASE,
)
# Text that was probably meant as a date but is not a complete one: 1/10, 10月1日, Oct 1, a spreadsheet's day number.
DATE_LIKE: Final = re.compile(
    rf"\d[-/.]\d{{1,2}}(?!\d)|\d ?月 ?\d|\d[- ]{_MONTH}|{_MONTH} \d{{1,2}}(?!\d)|^\d{{5,}}(\.0+)?$", re.IGNORECASE
)


class AmbiguousDate(Unreadable):
    """Both the day and the month could come first."""


class Dates:
    """Parses the dates of one table, using all of them to tell whether the day or the month comes first."""

    def __init__(self, texts: Iterable[str]) -> None:
        self._orders = {next(iter(one)) for one in map(_readings, texts) if len(one) == 1} & {"dmy", "mdy"}

    def read(self, text: str) -> date:
        """Parse one date. Raises Unreadable if it is invalid or ambiguous."""
        readings = _readings(text)
        days = sorted(set(readings.values()))
        if not days:
            raise not_a_date()
        if len(days) == 1:
            return days[0]
        if len(self._orders) == 1:
            return readings[next(iter(self._orders))]
        raise AmbiguousDate(
            f"the date is ambiguous; write {days[0]} or {days[1]}", f"日期有歧义，请写成 {days[0]} 或 {days[1]}"
        )


def not_a_date() -> Unreadable:
    return Unreadable("expected a date like 2027-01-01", "应为日期，例如 2027-01-01")


def _readings(text: str) -> dict[str, date]:
    """Return every valid date that a text could mean, keyed by the order of day, month and year that it assumes."""
    parts = re.findall(r"\d+", text)
    if month := re.search(_MONTH, text, re.IGNORECASE):
        fields = {"named": (parts[1], str(_MONTHS.index(month[0][:3].casefold()) + 1), parts[0])}
    elif len(parts) == 1:
        fields = {"ymd": (text[:4], text[4:6], text[6:])}
    elif len(parts[0]) == 4:
        fields = {"ymd": (parts[0], parts[1], parts[2])}
    else:
        fields = {"dmy": (parts[2], parts[1], parts[0]), "mdy": (parts[2], parts[0], parts[1])}
    readings = {}
    for order, (year, month_number, day) in fields.items():
        with suppress(ValueError):
            if int(year) >= 1970:  # 01102027 is not in the year 110
                readings[order] = date(int(year), int(month_number), int(day))
    return readings
