"""Read-only sources from which a state can be rebuilt: a backup, or a node's data directory."""

from __future__ import annotations

import shutil
from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from typing import Final, Protocol

from xxhash import xxh3_128

from consensus.log.log_records import LogEntryRecord
from consensus.log.log_scan import LogScan, entries, log_directory, scan_log
from consensus.log.recovery import LOG_DIRECTORY, SNAPSHOTS_DIRECTORY
from node.backup.archive import Archive, BackupError, open_archive
from storage import archive as archived_days
from storage import snapshot_store
from storage.engine import inspection
from storage.engine import manifest as tables_manifest
from storage.errors import StorageError, WriteFailed
from storage.snapshot_store import DamagedSnapshot, Snapshot

HISTORY: Final = "history"  # name of a node's directory, and of the backup part
ARCHIVE: Final = "archive"  # name of a node's directory, and of the backup part
_TRIES: Final = 3  # attempts to get a consistent copy from a running node


class Source(Protocol):
    """A backup or data directory from which the exchange's state can be rebuilt. It has snapshots, and the log entries
    after the oldest of them.
    """

    path: Path
    cluster: str
    node: str
    first: int  # the first index whose state can be rebuilt; 0 is the state before the first entry
    last: int  # the index of the last entry
    committed: int  # the last index known to be committed

    @property
    def snapshots(self) -> list[Snapshot]:
        """The verified snapshots, newest first."""
        ...

    @property
    def hashes(self) -> Mapping[int, str]:
        """The recorded state hashes by log index."""
        ...

    def entries(self, first: int, last: int) -> Iterator[LogEntryRecord]:
        """Yield the entries `first` to `last`. Raises BackupError, StorageError."""
        ...

    def copy_history(self, place: Path) -> None:
        """Copy the history tables and the archive, if there are any, into `place`. Raises BackupError, OSError."""
        ...


class BackupSource:
    """A fully verified backup."""

    def __init__(self, archive: Archive) -> None:
        self.archive = archive
        manifest = archive.manifest
        if manifest.log_first > 1 and not manifest.snapshots:
            raise BackupError(f"{archive.path}: a log segment, not a backup; use `qaexchange restore --until`")
        self.path = archive.path
        self.cluster, self.node = manifest.cluster, manifest.node
        self.first = manifest.log_first - 1
        self.last = self.committed = manifest.index
        self.snapshots = archive.snapshots()
        self.hashes = {one.index: one.state_hash for one in manifest.snapshots} | {manifest.index: manifest.state_hash}

    def entries(self, first: int, last: int) -> Iterator[LogEntryRecord]:
        return self.archive.entries(first, last)

    def copy_history(self, place: Path) -> None:
        for part in (HISTORY, ARCHIVE):
            self.archive.extract(part, place / part)

    def history_damage(self) -> Iterator[str]:
        """Describe the archived days that were damaged or lost before the backup was made. Raises StorageError."""
        manifest = b"".join(self.archive.chunks(f"{ARCHIVE}/{archived_days.NAME}"))
        if not manifest:
            return
        for table, days in archived_days.parse(self.path, manifest).items():
            for day, entry in days.items():
                digest = xxh3_128()
                for chunk in self.archive.chunks(f"{ARCHIVE}/{table}/{archived_days.file_name(day)}"):
                    digest.update(chunk)
                if entry is not None and digest.hexdigest() != entry.digest:
                    yield f"the archived day {day} of {table} is damaged or missing ({entry.rows} rows)"


class NodeSource:
    """A running or stopped node's data directory, read as a source for a restore. A running node may still truncate its
    uncommitted entries.
    """

    def __init__(self, path: Path, *, up_to_damage: bool = False) -> None:
        """Scan the node's log. Raises BackupError if it is damaged, or StorageError.

        With `up_to_damage`, a damaged log ends with the last committed entry before the damage, and `unread` says so.
        """
        self.path = path
        self._log = log_directory(path)
        self._directory = self._log.parent if self._log.name == LOG_DIRECTORY else self._log
        self.damaged: list[str] = []  # each damaged snapshot, with the reason
        for _ in range(_TRIES):
            self.damaged.clear()
            names = self._snapshot_paths()
            self._scan: LogScan = scan_log(self._log, up_to_damage=up_to_damage)
            self.snapshots = self._valid_snapshots()
            if self._snapshot_paths() == names:
                break  # otherwise the node replaced a snapshot meanwhile
        self.cluster, _, self.node = (self._scan.identity or "/").partition("/")
        self.last, self.committed = self._scan.last_index, self._scan.commit_index
        self.unread = ""
        if self._scan.findings:
            finding = self._scan.findings[0]
            damage = f"{finding.path}, offset {finding.offset}: {finding.reason}"
            self.committed = max([self.committed, *(snapshot.header.index for snapshot in self.snapshots)])
            self.last = self.committed
            if not up_to_damage or not self._scan.base_index <= self.last <= self._scan.last_index:
                raise BackupError(f"{damage}; `qaexchange wal verify {path}` has details")
            self.unread = f"the log cannot be read after entry {self.last}: {damage}"
        self.hashes = {one.header.index: one.header.digest for one in self.snapshots}
        base = self._scan.base_index
        self.first = min((one.header.index for one in self.snapshots), default=0) if base else 0
        if base and not self.snapshots:
            raise BackupError(
                f"{path}: the log begins after entry {base}, and no valid snapshot covers that entry; nothing can be "
                "rebuilt from this directory" + "".join(f"; {damage}" for damage in self.damaged)
            )

    def entries(self, first: int, last: int) -> Iterator[LogEntryRecord]:
        return entries(self._log, self._scan, first, last)

    def copy_history(self, place: Path) -> None:
        # Tables first: a running node archives a day before it erases the day's rows.
        _copy_directory(self._directory / HISTORY, place / HISTORY, tables_manifest.NAME)
        _copy_directory(self._directory / ARCHIVE, place / ARCHIVE, archived_days.NAME)

    def history_damage(self) -> Iterator[str]:
        """Describe the damaged or lost files of the history tables and the archive. Raises StorageError."""
        tables = self._directory / HISTORY
        state, found = inspection.read_state(tables)
        found += inspection.damaged_blocks(tables, state)
        found += inspection.damaged_days(self._directory / ARCHIVE, tables / archived_days.INVENTORY)
        for damage in found:
            yield f"{damage.path}: {damage.reason}"

    def _valid_snapshots(self) -> list[Snapshot]:
        """Return the node's undamaged snapshots whose index lies within its log, so that replay can start from them."""
        found = []
        for path in self._snapshot_paths():
            try:
                snapshot = snapshot_store.verify(path)
            except DamagedSnapshot as error:
                self.damaged.append(str(error))
                continue  # use another one; the node quarantines this one at its next start
            except WriteFailed:
                if path.exists():
                    raise
                continue
            if self._scan.base_index <= snapshot.header.index <= self._scan.last_index:
                found.append(snapshot)
        return found

    def _snapshot_paths(self) -> list[Path]:
        """Return the snapshot paths, newest first."""
        return sorted((self._directory / SNAPSHOTS_DIRECTORY).glob("*.snapshot"), reverse=True)


def _copy_directory(source: Path, target: Path, manifest: str) -> None:
    """Copy a directory of immutable files listed by a manifest, retrying if the manifest changes meanwhile."""
    if not source.is_dir():
        return
    for _ in range(_TRIES):
        before = _content(source / manifest)
        shutil.rmtree(target, ignore_errors=True)
        for path in source.rglob("*"):
            if path.is_file():
                copy = target / path.relative_to(source)
                copy.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                with suppress(FileNotFoundError):  # compacted away just now
                    shutil.copyfile(path, copy)
        if _content(source / manifest) == before:
            return
    raise BackupError(f"{source}: keeps changing while it is copied; stop the node, or use `qaexchange backup`")


def _content(path: Path) -> bytes | None:
    return path.read_bytes() if path.exists() else None


def open_source(path: Path, *, up_to_damage: bool = False) -> BackupSource | NodeSource:
    """Open a backup file or a node's data directory, and verify it. Blocks. Raises BackupError."""
    if path.is_dir():
        try:
            return NodeSource(path, up_to_damage=up_to_damage)
        except StorageError as error:
            raise BackupError(str(error)) from error
    return BackupSource(open_archive(path))
