"""The report on reading market data files: what they contain, and which rows were skipped or corrected."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

import msgspec

NAMES_SHOWN: Final = 5


class FileSummary(msgspec.Struct):
    """The name, layout, format and row count of a market data file that was read."""

    name: str
    layout: str  # such as "CTP ticks" or "RiceQuant 1m bars, stamped at the end"
    format: str  # such as "CSV, GBK"
    rows: int


class LeftOut(msgspec.Struct):
    """The number of market data rows that were skipped for one reason, with the file and line of the first such row."""

    reason: str
    rows: int
    file: str
    line: int


class Report(msgspec.Struct):
    """A report on reading market data: the files read, the rows skipped, and the corrections made."""

    files: list[FileSummary] = []
    left_out: list[LeftOut] = []
    notes: dict[str, list[str]] = {}  # what the reader concluded or changed -> the contracts or files it concerns
    repaired: list[LeftOut] = []  # rows that were changed and kept
    note_days: dict[str, list[str]] = {}  # a note -> the days it concerns, such as "SHFE.ru1901 on 20181009"

    def leave_out(self, reason: str, rows: int, file: str, line: int) -> None:
        _count(self.left_out, LeftOut(reason, rows, file, line))

    def repair(self, reason: str, rows: int, file: str, line: int) -> None:
        _count(self.repaired, LeftOut(reason, rows, file, line))

    def add(self, other: Report) -> None:
        """Add the skipped and repaired rows and the notes of another report."""
        for one in other.left_out:
            self.leave_out(one.reason, one.rows, one.file, one.line)
        for one in other.repaired:
            self.repair(one.reason, one.rows, one.file, one.line)
        for text, subjects in other.notes.items():
            for subject in subjects:
                self.note(text, subject)
        for text, days in other.note_days.items():
            known = self.note_days.get(text, [])
            self.note_days[text] = list(dict.fromkeys([*known, *days]))

    def note(self, text: str, subject: str) -> None:
        subjects = self.notes.setdefault(text, [])
        if subject not in subjects:
            subjects.append(subject)

    def note_day(self, text: str, instrument_id: str, trading_day: int) -> None:
        """Add a note on one day of a contract. `notes` gets only the contract, because scripts match its id there."""
        self.note(text, instrument_id)
        days = self.note_days.setdefault(text, [])
        day = f"{instrument_id} on {trading_day}"
        if day not in days:
            days.append(day)

    def findings(self) -> Iterator[str]:
        """Yield a message for each reason for which rows were skipped or repaired, and then the notes on the files."""
        for verb, counts in (("Left out", self.left_out), ("Repaired", self.repaired)):
            for one in counts:
                rows = "1 row" if one.rows == 1 else f"{one.rows:,} rows"
                yield f"{verb} {rows}: {one.reason} (first in {one.file}, line {one.line})"
        for note, subjects in (self.notes | self.note_days).items():
            more = f" and {len(subjects) - NAMES_SHOWN} more" if len(subjects) > NAMES_SHOWN else ""
            yield f"{', '.join(subjects[:NAMES_SHOWN])}{more}: {note}"


def _count(counts: list[LeftOut], new: LeftOut) -> None:
    known = next((one for one in counts if one.reason == new.reason), None)
    if known is None:
        counts.append(new)
    else:
        known.rows += new.rows
        if new.file == known.file:  # rows are read by contract and day
            known.line = min(known.line, new.line)
