"""Read-only inspection of a history directory, whether or not its node is running."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from storage import archive
from storage.cache import Cache
from storage.engine import manifest
from storage.engine.manifest import State
from storage.engine.sstable import TableInfo, TableReader
from storage.errors import DamagedHistory


def read_state(directory: Path) -> tuple[State, list[DamagedHistory]]:
    """Read the list of SSTables from the history's manifest, or from its backup copy if the manifest is damaged. Return
    it with any damage found.

    Raises DamagedHistory if both copies are damaged; also UnknownFormat, WriteFailed.
    """
    try:
        return manifest.load(directory / manifest.NAME) or State(), []
    except DamagedHistory as damage:
        twin = manifest.load(directory / manifest.TWIN)
        if twin is None:
            raise
        return twin, [damage]


def damaged_blocks(directory: Path, state: State) -> Iterator[DamagedHistory]:
    """Verify every SSTable and yield an error for each damaged block or file. Tables that a running node removes by
    compaction in the meantime are skipped.
    """
    for info in state.tables():
        for damage in _of_table(directory, info):
            if info in read_state(directory)[0].tables():
                yield damage


def _of_table(directory: Path, info: TableInfo) -> Iterator[DamagedHistory]:
    try:
        reader = TableReader(directory, info, Cache(0))
    except DamagedHistory as damage:
        yield damage
        return
    for number in range(reader.block_count):
        try:
            reader.verify(number)
        except DamagedHistory as damage:
            yield damage


def damaged_days(directory: Path, inventory: Path | None = None) -> Iterator[DamagedHistory]:
    """Yield an error for every archived day whose file is damaged or lost, skipping days that a running node prunes
    meanwhile. Raises DamagedHistory if the archive manifest is unreadable.
    """
    for table, days in archive.expected_days(directory, inventory).items():
        for day, entry in days.items():
            path = directory / table / archive.file_name(day)
            if entry is None or archive.matches_digest(path, entry.digest):
                continue
            if archive.expected_days(directory, inventory).get(table, {}).get(day) == entry:
                reason = f"the archived day {day} of {table} does not match its checksum ({entry.rows} rows)"
                if not path.exists():
                    reason += ", because the file is missing"
                yield DamagedHistory(path, 0, reason)
