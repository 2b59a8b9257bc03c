"""Backs up and restores the trading history: the storage engine's tables and the archived files of older days.

A node's tables lag behind its log, and are copied before the backup's last log index is chosen. Replaying the log
therefore produces the rows that they lack. Rows after the restored index are removed (`storage.engine.truncation`).
"""

from __future__ import annotations

import logging
import math
import shutil
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from node.backup.sources import ARCHIVE, HISTORY, Source
from storage import archive, system
from storage.archive import Archive
from storage.engine.lsm import Lsm
from storage.engine.options import Options
from storage.engine.truncation import truncate, unfinished_days
from storage.errors import DamagedHistory, WriteFailed
from storage.files import copy, link, make_directory, replace, sync_directory
from storage.history import TABLES

PART: Final = HISTORY
_OPTIONS: Final = Options(view_seconds=math.inf)  # no view timeout, because truncating a large history is slow
_TRIES: Final = 3

log = logging.getLogger(__name__)


class HistoryPart:
    """The history tables, as a set of files to include in a backup (`node.backup.stream.Part`)."""

    name = PART

    def __init__(self, lsm: Callable[[], Lsm], scratch: Path) -> None:
        """Set up the backup of the history tables. `scratch` is a directory on the same file system, for hard links to
        the tables.
        """
        self._lsm = lsm
        self._scratch = scratch

    def open(self, stack: ExitStack) -> Sequence[tuple[str, Path]]:
        _clear(self._scratch, stack)
        self._lsm().checkpoint(self._scratch)
        return _files(self._scratch)


class ArchivePart:
    """The archived history of older trading days, as a set of files to include in a backup.

    Open it after the tables of recent history (`HistoryPart`). Otherwise a day that is archived in between would be
    missing from both.
    """

    name = ARCHIVE

    def __init__(self, directory: Path, scratch: Path, check: Callable[[], None] = lambda: None) -> None:
        """Set up the backup of the history archive in `directory`. `scratch` is a directory on the same file system,
        for hard links to its files. `check` records lost files in the manifest, so that the backup names them as gaps.
        """
        self._directory = directory
        self._check = check
        self._scratch = scratch

    def open(self, stack: ExitStack) -> Sequence[tuple[str, Path]]:
        for attempt in range(_TRIES):
            _clear(self._scratch, stack)
            make_directory(self._scratch)
            self._check()
            try:
                self._link()
                break
            except WriteFailed:  # a day was pruned after the manifest was read
                if attempt == _TRIES - 1:
                    raise
        return _files(self._scratch)

    def _link(self) -> None:
        manifest = self._directory / archive.NAME
        if not manifest.exists():
            return
        data = manifest.read_bytes()  # read once, so that the linked days match the copied manifest
        for table, days in archive.parse(manifest, data).items():
            make_directory(self._scratch / table)
            for day in (day for day, entry in days.items() if entry is not None and not entry.damaged):
                name = archive.file_name(day)
                link(self._directory / table / name, self._scratch / table / name)
        replace(self._scratch / archive.NAME, data)


def _clear(scratch: Path, stack: ExitStack) -> None:
    system.discard_tree(scratch)  # left over from a backup that crashed
    stack.callback(system.discard_tree, scratch)


def _files(directory: Path) -> list[tuple[str, Path]]:
    """Return the relative name and path of every file under a directory. Names have slashes on every system."""
    return [(path.relative_to(directory).as_posix(), path) for path in sorted(directory.rglob("*")) if path.is_file()]


def open_tables(source: Source, place: Path, to: int | None = None) -> Lsm:
    """Copy the source's history into the directory `place`, verify every block, and open the copy. If it reaches
    beyond log entry `to`, return empty tables instead.

    Damaged rows are recorded as missing, and `gaps` lists them. Blocks. Raises BackupError, StorageError or OSError.
    """
    source.copy_history(place)
    days = Archive(place / ARCHIVE, on_damage=_log_damage, inventory=place / PART / archive.INVENTORY)
    days.find_losses()
    for files in days.files().values():
        for file in filter(None, files.values()):
            days.mark_if_damaged(Path(file.path))
    lsm = Lsm.open(place / PART, _OPTIONS, on_damage=_log_damage)
    try:
        while damage := _first_damage(lsm):
            lsm.repair(damage)
            _log_damage(damage)
    except BaseException:
        lsm.close()
        raise
    if to is None or lsm.last_index <= to:
        return lsm
    lsm.close()
    for part in (PART, ARCHIVE):
        if (place / part).exists():
            shutil.rmtree(place / part)
    return Lsm.open(place / PART, _OPTIONS)


def _first_damage(lsm: Lsm) -> DamagedHistory | None:
    try:
        for _ in lsm.verify():
            pass
    except DamagedHistory as damage:
        return damage
    return None


def _log_damage(damage: DamagedHistory) -> None:
    log.warning("%s, offset %d: %s", damage.path.name, damage.offset, damage.reason)


def truncate_history(lsm: Lsm, place: Path, index: int, open_day: int) -> Lsm:
    """Remove the rows of log entries after `index` from the history in the directory `place`, and return the storage
    engine that holds the result.

    That is `lsm` itself if it has no such rows, and a new engine otherwise. Blocks. Raises StorageError.
    """
    days = Archive(place / ARCHIVE)
    if lsm.last_index <= index and not any(unfinished_days(days, table, index, open_day) for table in TABLES):
        return lsm
    with lsm.view() as view:
        truncate(view, days, index, open_day, place / "cut")
    return Lsm.open(place / "cut", _OPTIONS)


def gaps(lsm: Lsm, place: Path) -> list[str]:
    """Describe, for the operator, the data missing from the history in the directory `place`."""
    ranges = sorted({(one.first_index, one.last_index) for one in lsm.missing})
    found = [f"rows of entries {first} to {last}" for first, last in ranges]
    return found + [f"{table} of {day}" for table, day, _ in Archive(place / ARCHIVE).damaged()]


def copy_to_nodes(lsm: Lsm, place: Path, targets: Sequence[Path]) -> None:
    """Copy the restored history durably into each node's data directory. Blocks. Raises StorageError or OSError.

    These are copies rather than hard links, so that one damaged block cannot affect all nodes.
    """
    lsm.flush()
    lsm.checkpoint(place / "copies")
    for target in targets:
        for source, part in ((place / "copies", PART), (place / ARCHIVE, ARCHIVE)):
            for name, path in _files(source):
                destination = target / part / name
                make_directory(destination.parent)
                copy(path, destination)
                sync_directory(destination.parent)
