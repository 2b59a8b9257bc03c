"""Replays the entries after a restored one on a copy of its state, to learn which access they took away.

The replay follows the source and then the shipped log. Where that log ends or cannot be read, it continues from a later
backup or a node's data directory. If there is none, it skips what it cannot read, and applies the entries after that as
well as it can. No failure here stops a restore. All functions block.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import Final, NamedTuple

from consensus.log import entry
from consensus.log.log_records import LogEntryRecord
from node.backup import log_archive
from node.backup.archive import BackupError, open_archive
from node.backup.later_data import LaterData
from node.backup.log_archive import Segment
from node.backup.rebuild import rebuild
from node.backup.revocations import AffectedUser, Revocations
from node.backup.sources import Source, open_source
from node.backup.stores import Store, StoredBackup, fetch, open_store
from node.exchange.levels.rules import LaterRelease
from node.exchange.machine import Machine
from storage.errors import StorageError

DOWNLOAD: Final = "later.tar"


@dataclass(frozen=True, slots=True)
class AccessReport:
    """The access that users had after the restored entry, as far as the restore could read it."""

    last_index: int = 0  # the last entry that was read
    affected: list[AffectedUser] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)


class _LaterState(NamedTuple):
    """A backup or a data directory, from which the replay can continue without the entries before it."""

    last: int
    name: str
    open: Callable[[], Source]


def revoke_later_losses(restored: Machine, index: int, source: Source, later: LaterData, scratch: Path) -> AccessReport:
    """Take from `restored`, the state after entry `index`, the access that later entries took away."""
    last = max(source.last, later.last_stored, *(disk.last for disk in later.disks))
    if last <= index:
        return AccessReport(index)
    return _Replay(restored, index, later, scratch / DOWNLOAD).run(source, last)


class _Replay:
    def __init__(self, restored: Machine, index: int, later: LaterData, download: Path) -> None:
        self._revocations = Revocations(restored)
        self._machine = Machine.restore(restored.snapshot())
        self._index = index  # the last entry that was applied or skipped
        self._later = later
        self._download = download
        self._problems: list[str] = []
        self._skipped: list[tuple[int, int]] = []  # the entries that `_machine` lacks

    def run(self, source: Source, last: int) -> AccessReport:
        with self._reading(source.path.name):
            self._apply(source.entries(self._index + 1, source.last), source.hashes)
        # A segment without an identity may belong to another exchange.
        segments = [one for one in reversed(self._later.segments) if one.exchange]
        states = self._states()
        while True:
            while segments and segments[-1].last <= self._index:
                segments.pop()
            states = [one for one in states if one.last > self._index]
            continues = segments and segments[-1].first <= self._index + 1 and not self._skipped
            if states and not continues:
                needed = segments[-1].first - 1 if segments else last
                state = next((one for one in states if one.last >= needed), states[-1])
                states.remove(state)
                with self._reading(state.name):
                    self._continue_from(state.open())
            elif segments:
                segment = segments.pop()
                with self._reading(segment.name):
                    self._apply_segment(segment)
            else:
                return self._finish(last)

    def _finish(self, last: int) -> AccessReport:
        self._revocations.observe_state(self._machine)
        reached = self._index
        self._skip_to(last)
        if self._skipped:
            ranges = ", ".join(f"{first} to {end}" for first, end in self._skipped)
            self._problems.append(f"entries {ranges} could not be replayed, so access that they took away works again")
        return AccessReport(reached, self._revocations.finish(), self._problems)

    @contextmanager
    def _reading(self, name: str) -> Iterator[None]:
        """Report any failure, because a later entry may be the very one that crashed the exchange."""
        try:
            yield
        except Exception as error:
            self._problems.append(f"the later entries in {name} cannot be read: {_reason(error)}")
        finally:
            self._download.unlink(missing_ok=True)

    def _states(self) -> list[_LaterState]:
        states = [_LaterState(one.entry, one.name, partial(self._open_backup, one)) for one in self._later.backups]
        states += [_LaterState(disk.last, str(disk.path), lambda disk=disk: disk) for disk in self._later.disks]
        return sorted(states, key=lambda one: one.last)

    def _open_backup(self, backup: StoredBackup) -> Source:
        config = self._later.config
        fetch(open_store(config, config.backup), backup.name, self._download)
        return open_source(self._download)

    def _continue_from(self, source: Source) -> None:
        rebuilt = rebuild(source, max(source.first, self._index))
        self._revocations.observe_state(self._machine)
        self._machine = rebuilt.machine
        self._index = rebuilt.index
        self._skipped.clear()
        self._revocations.observe_state(self._machine)
        self._apply(source.entries(self._index + 1, source.last), source.hashes)

    def _apply_segment(self, segment: Segment) -> None:
        fetch(self._log_store, segment.name, self._download)
        archive = open_archive(self._download)
        manifest = archive.manifest
        hashes = {manifest.log_last: manifest.state_hash} if manifest.state_hash else {}
        self._apply(archive.entries(self._index + 1, manifest.log_last), hashes)

    @cached_property
    def _log_store(self) -> Store:
        return log_archive.open_log_store(self._later.config)

    def _apply(self, entries: Iterable[LogEntryRecord], hashes: Mapping[int, str]) -> None:
        for item in entries:
            self._skip_to(item.index - 1)
            try:
                self._execute(item)
            except Exception as error:
                if not self._skipped:  # further failures may follow from the first
                    self._problems.append(f"the later entry {item.index} cannot be replayed: {_reason(error)}")
                self._skip_to(item.index)
            self._index = item.index
            expected = hashes.get(item.index)
            if expected and not self._skipped and expected != self._machine.digest().hex():
                self._problems.append(f"the later entry {item.index} does not give the state hash that was recorded")
                self._skipped.append((item.index, item.index))

    def _execute(self, item: LogEntryRecord) -> None:
        if entry.is_commands(item.command):
            time_ns, commands = entry.decode(item.command)
            for events in self._machine.apply(item.index, time_ns, commands):
                self._revocations.observe_events(events)

    def _skip_to(self, index: int) -> None:
        if index <= self._index:
            return
        first = self._index + 1
        if self._skipped and self._skipped[-1][1] == self._index:
            first = self._skipped.pop()[0]
        self._skipped.append((first, index))
        self._index = index


def _reason(error: Exception) -> str:
    """Describe a failure. The text of an unexpected exception could hold a command, with its password hash."""
    return str(error) if isinstance(error, BackupError | StorageError | LaterRelease) else type(error).__name__
