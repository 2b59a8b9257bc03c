"""`qaexchange history prune`: free disk space by exporting and deleting the archived history of old trading days."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from contextlib import suppress
from datetime import date
from pathlib import Path
from typing import Final

import typer

from node.cli.storage.history import HistoryError
from node.history.store import ARCHIVE, DIRECTORY
from node.host.terminal.screen import console
from node.host.terminal.tables import Columns
from storage import pruning
from storage.archive import INVENTORY, Archive
from storage.errors import StorageError
from storage.history import BY_NAME
from storage.pruning import ArchivedDay

DEFAULT_TABLES: Final = ("quotes", "books")  # no account, statement or audit depends on them


def run(
    node_dir: Path, before: str, tables: Sequence[str], export_to: Path | None, *, no_export: bool, dry_run: bool
) -> None:
    """Export and delete the archived history of old trading days. Nothing is deleted unless every export succeeded.
    Raises HistoryError.
    """
    before_day, names = _day(before), _tables(tables)
    if (export_to is not None and no_export) or not (export_to or no_export or dry_run):
        raise HistoryError("give either --export DIR to keep a copy, or --no-export to delete the days without one")
    directory = _archive_directory(node_dir)
    if export_to is not None:
        if not export_to.is_dir():
            raise HistoryError(f"--export {export_to}: is not a directory; create or mount it first")
        if export_to.resolve().is_relative_to(node_dir.resolve()):
            raise HistoryError(f"--export {export_to}: is inside {node_dir}; choose a directory on another disk")
    try:
        archive = Archive(directory, inventory=node_dir / DIRECTORY / INVENTORY)
        days = pruning.days_before(archive, names, before_day)
        if not days:
            typer.echo(f"Nothing to prune: {', '.join(names)} have no archived day before {before_day}.")
            return
        _show(days)
        size = f"{sum(day.entry.bytes for day in days) / 2**20:,.1f} MiB"
        if dry_run:
            typer.echo(f"Dry run: {len(days)} files ({size}) would be pruned.")
            return
        if export_to is not None:
            _export(archive, days, export_to)
        archive.prune([(day.table, day.trading_day) for day in days])
    except StorageError as error:
        raise HistoryError(str(error)) from error
    typer.echo(f"Pruned {len(days)} files ({size}) from {node_dir}. Other nodes keep their copies.")


def _export(archive: Archive, days: Sequence[ArchivedDay], directory: Path) -> None:
    try:
        for day in days:
            pruning.export(archive, day, directory)
    except StorageError as error:
        raise HistoryError(f"{error}. Nothing was pruned") from error
    typer.echo(f"Exported and verified {len(days)} files in {directory}.")


def _day(text: str) -> int:
    with suppress(ValueError):
        day = date.fromisoformat(text.replace("/", "-"))
        return day.year * 10_000 + day.month * 100 + day.day
    raise HistoryError(f"--before {text!r}: must be a date, like 2026-12-21 or 20261221")


def _tables(given: Sequence[str]) -> list[str]:
    names = [name.strip().lower() for text in given for name in text.split(",")] or DEFAULT_TABLES
    for name in names:
        if name != "all" and name not in BY_NAME:
            raise HistoryError(f"--table {name!r}: must be all, or one of {', '.join(BY_NAME)}")
    return [name for name in BY_NAME if name in names or "all" in names]


def _archive_directory(node_dir: Path) -> Path:
    directory = node_dir / ARCHIVE
    try:
        owner = directory.stat().st_uid
    except OSError as error:
        raise HistoryError(f"{directory}: {error.strerror}; name a node's data directory, like data/n1") from error
    if sys.platform != "win32" and owner != os.geteuid():  # the node could not read a manifest that another user wrote
        raise HistoryError(f"{directory}: belongs to user id {owner}; run this command as that user")
    return directory


def _show(days: Sequence[ArchivedDay]) -> None:
    rows = []
    for table in dict.fromkeys(day.table for day in days):
        own = [day for day in days if day.table == table]
        totals = f"{sum(day.entry.rows for day in own):,}", f"{sum(day.entry.bytes for day in own) / 2**20:,.1f}"
        rows.append([table, str(own[0].trading_day), str(own[-1].trading_day), str(len(own)), *totals])
    console().print(Columns(["table", "first", "last", "days", "rows", "MiB"], rows, right=(3, 4, 5)))
