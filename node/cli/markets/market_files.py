"""`qaexchange market inspect`, and helpers with which other commands read files of recorded ticks and bars."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from itertools import groupby
from pathlib import Path
from typing import Annotated, Any, Final

import msgspec
import typer
lazy from rich.console import Console
lazy from rich.progress import Progress as ProgressBar

from api.base.schemas.encoding import encode
from node.cli.markets.read_options import with_read_options
from node.cli.subcommands import group
from node.exchange.types import MONEY_SCALE
from node.host.runtime.plain_text import plain
from node.host.terminal.screen import console
from node.host.terminal.tables import Columns
from node.recordings.model import Day, period_name
from node.recordings.options import ReadOptions
from node.recordings.report import Report
lazy from node.recordings.reader import Progress, Recording, open_recording

app = group("")

ROWS_SHOWN: Final = 30  # more days than this are summarized by contract
SHANGHAI: Final = timezone(timedelta(hours=8))
_PRICES: Final = ("open", "high", "low", "close", "pre_settlement", "lower_limit", "upper_limit", "settlement")

Files = Annotated[
    list[Path],
    typer.Argument(
        metavar="FILE...", help="Files or directories of recorded ticks or bars: CSV or Parquet, optionally compressed."
    ),
]


@contextmanager
def progress_bar() -> Iterator[Progress]:
    """Yield a function that shows progress on standard error, if that is a terminal."""
    screen = Console(stderr=True)
    with ProgressBar(console=screen, transient=True, disable=not screen.is_terminal) as bar:
        task = bar.add_task("Reading", total=None)
        yield lambda step, done, total: bar.update(task, description=step, completed=done, total=total)


def read_files(paths: Sequence[Path], options: ReadOptions, *, split_series: bool = False) -> Recording:
    """Open files of recorded ticks or bars, showing a progress bar. The caller must close the returned recording.
    Raises RecordingError.
    """
    with progress_bar() as progress:
        return open_recording(paths, options, progress, split_series=split_series)


@app.command()
@with_read_options
def inspect(
    files: Files,
    options: ReadOptions,
    every_day: Annotated[
        bool, typer.Option("--days", help="List every file and trading day, instead of summarising long lists.")
    ] = False,
    json: Annotated[bool, typer.Option("--json", help="Print JSON, with all fields.")] = False,
) -> None:
    """Show the format, contracts and trading days of tick or bar files, and which rows would be skipped."""
    with read_files(files, options, split_series=True) as recording:
        report, days = recording.report, [_described(day) for day in recording.days]
    if json:
        typer.echo(encode({**msgspec.structs.asdict(report), "days": days}))
        return
    for file in report.files[: None if every_day else ROWS_SHOWN]:
        typer.echo(plain(f"{file.name}: {file.layout} ({file.format}), {file.rows:,} rows"))
    if not every_day and len(report.files) > ROWS_SHOWN:
        typer.echo(f"and {len(report.files) - ROWS_SHOWN:,} more files")
    console().print("", _day_table(days) if every_day or len(days) <= ROWS_SHOWN else _contract_table(days))
    for line in findings(report):
        typer.echo(line)


def findings(report: Report) -> Iterator[str]:
    """Return the report's findings, made safe for a terminal."""
    return map(plain, report.findings())


def _described(day: Day) -> dict[str, Any]:
    contract = day.contract
    tick = Decimal(contract.tick_units) / MONEY_SCALE
    return {
        "instrument_id": contract.instrument_id,
        "trading_day": datetime.strptime(str(day.trading_day), "%Y%m%d").date(),
        "price_tick": tick,
        "volume_multiple": contract.volume_multiple,
        "data": f"{period_name(day.period)} bars" if day.period else "ticks",
        **{name: getattr(day, name) for name in ("rows", "depth", "first_ns", "last_ns", "volume", "open_interest")},
        **{name: getattr(day, name) * tick or None for name in _PRICES},
    }


def _cell(value: object) -> str:
    return "" if value is None else f"{value:,}" if isinstance(value, int) else str(value)


def _day_table(days: list[dict[str, Any]]) -> Columns:
    shown = ("rows", "open", "high", "low", "close", "settlement", "volume")
    rows = []
    for day in days:
        times = (datetime.fromtimestamp(day[end] // 10**9, SHANGHAI) for end in ("first_ns", "last_ns"))
        hours = "" if day["data"] == "1d bars" else "-".join(f"{time:%H:%M}" for time in times)
        rows.append([day["instrument_id"], str(day["trading_day"]), hours, *(_cell(day[name]) for name in shown)])
    titles = ["contract", "trading day", "hours", *shown]
    spare = {titles.index(name): rank for rank, name in enumerate(("open", "settlement", "hours"), 1)}
    return Columns(titles, rows, right=range(3, len(titles)), spare=spare)


def _contract_table(days: list[dict[str, Any]]) -> Columns:
    rows = []
    for name, found in groupby(sorted(days, key=lambda day: day["instrument_id"]), lambda day: day["instrument_id"]):
        own = list(found)
        high, low = (
            pick((day[key] for day in own if day[key]), default=None) for pick, key in ((max, "high"), (min, "low"))
        )
        count, volume = (sum(day[key] for day in own) for key in ("rows", "volume"))
        rows.append(
            [name, *map(_cell, (own[0]["trading_day"], own[-1]["trading_day"], len(own), count, high, low, volume))]
        )
    titles = ["contract", "first day", "last day", "days", "rows", "high", "low", "volume"]
    return Columns(titles, rows, right=range(3, len(titles)))
