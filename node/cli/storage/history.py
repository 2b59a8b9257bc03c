"""`qaexchange history verify` and `rebuild`: check or recreate one node's stored trading history."""

from __future__ import annotations

from pathlib import Path

import typer

from node.history.store import ARCHIVE, DIRECTORY, quarantine
from node.host.errors import OperatorError
from storage.archive import INVENTORY
from storage.engine import inspection
from storage.engine.manifest import Missing
from storage.errors import DamagedHistory, StorageError
from storage.files import DirectoryLock
from storage.history import TABLES
from storage.keys import after


class HistoryError(OperatorError):
    """A node's stored trading history is missing or cannot be read."""


def verify(node_dir: Path) -> int:
    """Check all history files and return 1 if any data is damaged or missing. Raises HistoryError."""
    directory = _of(node_dir)
    try:
        state, found = inspection.read_state(directory)
        found += inspection.damaged_blocks(directory, state)
        found += inspection.damaged_days(node_dir / ARCHIVE, directory / INVENTORY)
    except DamagedHistory as damage:
        typer.echo(f"damaged: {damage.path}, offset {damage.offset}: {damage.reason}")
        typer.echo(f"The rest of the history cannot be checked. {_advice(node_dir)}")
        return 1
    except StorageError as error:
        raise HistoryError(str(error)) from error
    tables = list(state.tables())
    typer.echo(
        f"{directory}: history up to entry {state.durable_index}; {sum(info.rows for info in tables):,} rows in "
        f"{len(tables)} tables, {sum(info.size for info in tables):,} bytes"
    )
    for each in found:
        typer.echo(f"damaged: {each.path}, offset {each.offset}: {each.reason}")
    for missing in state.missing:
        typer.echo(f"missing: rows of the entries {missing.first_index} to {missing.last_index} in {_tables(missing)}")
    if found or state.missing:
        typer.echo(_advice(node_dir))
        return 1
    typer.echo("No data is damaged or missing.")
    return 0


def rebuild(node_dir: Path) -> None:
    """Move a stopped node's history files out of the way, so that it rebuilds them at its next start. Raises
    HistoryError.
    """
    directory = _of(node_dir)
    try:
        DirectoryLock(directory).release()
        kept = quarantine(directory)
    except StorageError as error:
        raise HistoryError(str(error)) from error
    except OSError as error:
        raise HistoryError(f"{error.filename}: {error.strerror or error}; nothing was changed") from error
    typer.echo(
        f"Start {node_dir.name}: it will rebuild its history from its log and fetch older rows from the other nodes. "
        f"Once the history is complete, it deletes {' and '.join(map(str, kept))}."
    )


def _of(node_dir: Path) -> Path:
    directory = node_dir / DIRECTORY
    if not directory.is_dir():
        raise HistoryError(f"{node_dir}: not a node's data directory (it has no {DIRECTORY})")
    return directory


def _tables(missing: Missing) -> str:
    names = [table.name for table in TABLES if missing.meets(table.prefix(), after(table.prefix()))]
    return "all tables" if len(names) == len(TABLES) else ", ".join(names)


def _advice(node_dir: Path) -> str:
    return (
        f"While {node_dir.name} runs, it repairs this automatically from the other nodes and logs its progress. To "
        f"recreate the whole history, stop it and run `qaexchange history rebuild {node_dir}`."
    )
