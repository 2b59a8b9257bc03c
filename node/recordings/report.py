"""The report on reading market data files: what they contain, and which rows were skipped or corrected."""

from __future__ import annotations

import msgspec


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

    def leave_out(self, reason: str, rows: int, file: str, line: int) -> None:
        known = next((one for one in self.left_out if one.reason == reason), None)
        if known is None:
            self.left_out.append(LeftOut(reason, rows, file, line))
        else:
            known.rows += rows

    def note(self, text: str, subject: str) -> None:
        subjects = self.notes.setdefault(text, [])
        if subject not in subjects:
            subjects.append(subject)
