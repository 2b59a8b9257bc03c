"""One contract's market data for one trading day, as raw rows from the files, with the settings for interpreting
them.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass
from typing import Any

import polars as pl

from node.recordings import contracts
from node.recordings.contracts import Hours
from node.recordings.errors import RecordingError
from node.recordings.model import Day
from node.recordings.options import ReadOptions
from node.recordings.report import Report
from node.recordings.rows import DAY_PRICES
from node.recordings.tables import LINE, Table

FILE = "file"  # the column with the index of a row's file
OUTSIDE = "outside trading hours"
FINER = "another file has the same day at a finer resolution"
OWN_MONTH = "another file has the month itself, and this one a series of main contracts"
NO_PRICE = "a price is missing or not above zero"
REPEATS = "repeats of another row"
TURNOVER = "the turnover did not fit the bar's prices, and became the value of its volume at the close"
NO_TURNOVER = "the turnover is missing, and counts as 0 in longer bars"
NO_INTEREST = "the open interest was missing or negative, and became that of the day's previous bar, or 0"
HALVED = "volume, turnover and open interest count both sides of each trade, and are halved"


def clash(file: str, line: int, spellings: Collection[str]) -> str:
    """Describe a bar that contradicts the one in `file` and `line`. `spellings` are the codes of its contract."""
    problem = f"another bar has the same time and different prices ({file}, line {line})"
    if len(spellings) > 1:
        problem += f"; {' and '.join(sorted(spellings)[:4])} are read as one contract, so keep only one of them"
    return problem


@dataclass(frozen=True)
class DayRows:
    """One contract's file rows for one trading day, from which its ticks or bars are built."""

    day: Day  # only its contract, trading day, calendar and period are set
    rows: pl.DataFrame  # from `rows.RowReader`, in file order
    counted: int  # 2 if volume, turnover and open interest count both sides of each trade, otherwise 1
    tables: Sequence[Table]
    options: ReadOptions
    report: Report
    records: Sequence[dict[str, Any]] = ()  # in place of `rows` for bars, of which a day has too few for polars
    spellings: Collection[str] = ()  # the contract's codes in the files

    @property
    def hours(self) -> Hours | None:
        return None if self.day.calendar is None else contracts.hours(self.day.calendar, self.day.trading_day)

    def note(self, text: str) -> None:
        self.report.note(text, self.day.contract.instrument_id)

    def leave_out(self, reason: str, row: dict[str, Any], count: int = 1) -> None:
        self.report.leave_out(reason, count, self.tables[row[FILE]].name, row[LINE])

    def repair(self, reason: str, row: dict[str, Any]) -> None:
        self.report.repair(reason, 1, self.tables[row[FILE]].name, row[LINE])

    def keep(self, rows: pl.DataFrame, wanted: pl.Expr | pl.Series, reason: str) -> pl.DataFrame:
        """Return the market data rows for which `wanted` is true, and report the others as skipped for `reason`."""
        others = rows.filter(~wanted)
        if not others.height:
            return rows
        self.leave_out(reason, others.row(0, named=True), others.height)
        return rows.filter(wanted)

    def error(self, problem: str, row: dict[str, Any], field: str) -> RecordingError:
        table = self.tables[row[FILE]]
        return RecordingError(problem, table.name, row[LINE], table.columns.label(field))

    def day_prices(self, rows: pl.DataFrame) -> dict[str, Any]:
        """Return the day's price limits and settlement prices in ticks, each from the last row that has a value for
        it.
        """
        unit = self.day.contract.tick_units
        columns = (rows[field].drop_nulls() for field in DAY_PRICES if field in rows.columns)
        return {column.name: (column[-1] + unit // 2) // unit for column in columns if len(column)}
