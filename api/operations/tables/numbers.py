"""Parses the numbers in one column of a table.

`500.000` may mean 500 or 500000, so the other cells of the column are used to decide.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from decimal import Decimal
from typing import Final

from api.operations.tables.problems import Unreadable
from api.operations.tables.reader import Table, annotation

CHARACTERS_MAX: Final = 40
_CURRENCY: Final = re.compile(r"^(¥|\$|CNY|RMB)\s*|\s*(元|¥|CNY|RMB|yuan)$", re.IGNORECASE)
_SCIENTIFIC: Final = re.compile(r"\d+([.,]\d+)?e[+-]?\d+", re.IGNORECASE)
_SUFFIXES: Final = {"万": 10**4, "亿": 10**8}
_TITLE_UNITS: Final = (  # the first match counts
    (re.compile("百万|million|^(m|mn)$"), 10**6),
    (re.compile("千万"), 10**7),
    (re.compile("十万"), 10**5),
    (re.compile("亿"), 10**8),
    (re.compile("万|^10k$"), 10**4),
    (re.compile("千|thousand|^k$|^['’]?000s?$"), 10**3),
)
_UNIT_ONLY: Final = re.compile(r"(单位:?\s*|in )?(人民币|cny |rmb )?(?P<unit>\S+?)(元|人民币| yuan| cny| rmb)?")
_FORMATS: Final = {  # by decimal mark
    mark: re.compile(
        rf"(?P<whole>[+-]?(\d*|[1-9]\d{{0,2}}(?P<group>[{other} '’_])\d{{3}}((?P=group)\d{{3}})*))"
        rf"([{mark}](?P<fraction>\d*))?"
    )
    for mark, other in (".,", ",.")
}
_GROUPED_BY_WAN: Final = re.compile(r"[1-9]\d{0,3},\d{4}")  # 100,0000 is a million in Chinese grouping


class NumberColumn:
    """Parses the numbers in one column of a table, using all its cells to tell the decimal mark from separators."""

    def __init__(self, table: Table, name: str) -> None:
        self._separator = table.separator
        self._unit = annotation(table.titles.get(name, ""))
        readings = (_readings(_bare(row.cells.get(name, ""))[0]) for row in table.rows)
        self._marks = {next(iter(one)) for one in readings if len(one) == 1}  # from unambiguous cells

    def read(self, cell: str, plausible: Callable[[Decimal], bool] | None = None) -> Decimal:
        """Parse a cell as an exact number. Raises Unreadable.

        If the cell has two possible values, such as 1.000, `plausible` is called to choose between them.
        """
        text, scale = _bare(cell)
        if _SCIENTIFIC.fullmatch(text):
            raise Unreadable(
                "the spreadsheet may have rounded this value in scientific notation; format the column as a number",
                "科学计数法可能已被舍入，请将该列设为数值格式",
            )
        readings = _readings(text)
        if not readings:
            raise Unreadable("expected a number like 70010 or 12.5", "应为数字，例如 70010 或 12.5")
        scale = scale if scale != 1 else self._title_scale()
        values = set(readings.values())
        if len(values) == 1:
            if set(readings) == {","} and ("." in self._marks or _GROUPED_BY_WAN.fullmatch(text)) and "." not in text:
                raise _ambiguous(readings[","], Decimal(re.sub(r"[^\d+-]", "", text)))
            return values.pop() * scale
        if plausible is not None and len(likely := [one for one in values if plausible(one * scale)]) == 1:
            return likely[0] * scale
        if mark := self._decimal_mark(text):
            return readings[mark] * scale
        raise _ambiguous(*sorted(values, key=abs))

    def _decimal_mark(self, text: str) -> str:
        """Return the decimal mark ("." or ",") of an ambiguous number like 1,000, or "" if it cannot be determined."""
        if self._separator == ";":  # usual where the comma is the decimal mark, but not only there
            return next(iter(self._marks)) if len(self._marks) == 1 else ""
        if "," in self._marks:
            return "," if "." in text and "." not in self._marks else ""
        # A trailing zero suggests a round amount such as 1.500, because fractions are rarely padded to three places.
        return "." if self._marks or "," in text or not text.endswith("0") else ""

    def _title_scale(self) -> int:
        """Return the multiplier given by a unit in the column title, such as 10000 for 资金(万元)."""
        found = _UNIT_ONLY.fullmatch(self._unit)
        unit = found["unit"].removesuffix("s") if found else ""
        for pattern, factor in _TITLE_UNITS:
            if pattern.fullmatch(unit):
                return factor
            if pattern.search(self._unit):
                raise Unreadable(
                    "the unit in the column title is unclear; remove the unit and write the amounts in full",
                    "列名中的单位无法确定，请删除并写出完整数额",
                )
        return 1


def _bare(cell: str) -> tuple[str, int]:
    """Remove the currency from a table cell. Return the number's text and its multiplier, such as 10000 for 万."""
    if len(cell) > CHARACTERS_MAX:
        return "", 1
    text = _CURRENCY.sub("", cell).replace("−", "-")
    return (text[:-1].rstrip(), _SUFFIXES[text[-1]]) if text[-1:] in _SUFFIXES else (text, 1)


def _readings(text: str) -> dict[str, Decimal]:
    """Return the possible values of a number, keyed by the decimal mark ("." or ",") that each one assumes."""
    readings = {}
    for mark, pattern in _FORMATS.items():
        if (found := pattern.fullmatch(text)) and re.search(r"\d", text):
            whole = found["whole"].replace(found["group"] or " ", "")
            readings[mark] = Decimal(f"{whole}.{found['fraction'] or ''}")
    return readings


def _ambiguous(small: Decimal, large: Decimal) -> Unreadable:
    """Return the error for an ambiguous number, suggesting an unambiguous spelling of each reading."""
    short = f"{small.normalize():f}"
    short += "0" if len(short.partition(".")[2]) == 3 else ""
    return Unreadable(
        f"the number is ambiguous; write {short} or {large:f}", f"数字有歧义，请写成 {short} 或 {large:f}"
    )
