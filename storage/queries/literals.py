"""Converts query literals from their API notation to the stored form of history columns.

order_id 'O0000000042' → 42      trading_day '2026-12-21' → 20261221      period '5m' → 300
timestamp '2026-12-21 09:30' → ns      state 'PartiallyFilled' → PARTIALLY_FILLED
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from storage.history import TABLES
from storage.schema import Kind
from storage.times import day_or_time_ns

NOTES_MAX: Final = 10

_ID: Final = re.compile(r"[A-Z]0*([1-9][0-9]{0,17})")
_DAY: Final = re.compile(r"([0-9]{4})([-/]?)([0-9]{2})\2([0-9]{2})")
_PERIOD: Final = re.compile(r"([1-9][0-9]{0,5})([smhd])")
_SECONDS: Final = {"s": 1, "m": 60, "h": 3_600, "d": 86_400}
DAYS: Final = frozenset(column.name for table in TABLES for column in table.columns if column.kind is Kind.DAY)
TIMES: Final = frozenset(column.name for table in TABLES for column in table.columns if column.kind is Kind.TIME)


def _normalize(word: str) -> str:
    return word.replace("_", "").casefold()


_WORDS: Final = {  # code column -> normalized name -> stored name
    name: {
        _normalize(word): word
        for table in TABLES
        for column in table.columns
        if column.name == name
        for word in column.codes.values()
    }
    for name in {column.name for table in TABLES for column in table.columns if column.codes}
}


def parse_int_literal(column: str, text: str) -> int | None:
    """Convert a string in a query, such as an order id, a date or "5m", to the integer that `column` stores. Return
    None if the string is not valid for that column.

    >>> parse_int_literal("order_id", "O0000000042"), parse_int_literal("trading_day", "2026/12/21")
    (42, 20261221)
    >>> parse_int_literal("period", "5m"), parse_int_literal("volume", "5m")
    (300, None)
    """
    if column.endswith("_id") and (found := _ID.fullmatch(text)):
        return int(found[1])
    if column in DAYS and (found := _DAY.fullmatch(text)):
        return int(found[1] + found[3] + found[4])
    if column == "period" and (found := _PERIOD.fullmatch(text)):
        return int(found[1]) * _SECONDS[found[2]]
    return day_or_time_ns(text) if column in TIMES else None


class NameResolver:
    """Converts the instrument names and enum values (such as "buy") in a query to their stored spelling. `notes` lists
    the unknown ones.
    """

    def __init__(self, instruments: Mapping[str, str]) -> None:
        """Create a resolver. `instruments` maps short or lowercase instrument names to instrument ids. If it is empty,
        no instrument is reported as unknown.
        """
        self._instruments = instruments
        self.notes: list[str] = []

    def read(self, column: str, text: str) -> str:
        """Convert a name that a query compares with `column` to its stored spelling. An unknown name is returned
        unchanged.
        """
        if column == "instrument_id":
            known, problem = self._instruments, "is an unknown or ambiguous instrument name"
            found = known.get(text.casefold())
        elif column in _WORDS:
            known, problem = _WORDS[column], f"is not one of {', '.join(_WORDS[column].values())}"
            found = known.get(_normalize(text))
        else:
            return text
        if found is None and known:
            self.add_note(f"{column} {text[:40]!r} {problem}")
        return found or text

    def add_note(self, note: str) -> None:
        if note not in self.notes and len(self.notes) < NOTES_MAX:
            self.notes.append(note)
