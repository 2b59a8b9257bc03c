"""Replays the entries after a restored one on a copy of its state, to learn which access they took away.

The replay follows the source and then the shipped log. Where that log ends or cannot be read, it continues from a later
backup or a node's data directory. If there is none, it skips what it cannot read, and applies the entries after that as
well as it can. The exchanges that have taken over since are replayed too. No failure here stops a restore. All
functions block.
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
from node.backup.id_jump import PLACEHOLDER_REASON
from node.backup.later_data import LaterData, find_successors
from node.backup.log_archive import Segment
from node.backup.rebuild import rebuild
from node.backup.revocations import AffectedUser, Revocations
from node.backup.sources import Source, open_source
from node.backup.stores import Store, StoredBackup, fetch, open_store
from node.exchange.levels.rules import LaterRelease
from node.exchange.machine import Machine
from node.host.errors import SecretsError
from storage.errors import StorageError

DOWNLOAD: Final = "later.tar"


@dataclass(frozen=True, slots=True)
class AccessReport:
    """The access that users had after the restored entry, as far as the restore could read it."""

    last_index: int = 0  # the last entry that was read
    affected: list[AffectedUser] = field(default_factory=list)
    problems: list[str] = field(default_factory=list)
    successors: list[str] = field(default_factory=list)  # the exchanges that took over, and were read too


class _LaterState(NamedTuple):
    """A backup or a data directory, from which the replay can continue without the entries before it."""

    last: int
    name: str
    open: Callable[[], Source]


def revoke_later_losses(restored: Machine, index: int, source: Source, later: LaterData, scratch: Path) -> AccessReport:
    """Take from `restored`, the state after entry `index`, the access that later entries took away."""
    revocations = Revocations(restored)
    download = scratch / DOWNLOAD
    problems: list[str] = []
    last = max(source.last, later.last_stored, *(disk.last for disk in later.disks))
    if last > index:
        replay = _Replay(revocations, Machine.restore(restored.snapshot()), index, later, download)
        index = replay.run(source, last)
        problems += replay.problems
    try:
        successors = find_successors(later, restored.real_ns) if later.has_store else []
    except (BackupError, SecretsError) as error:
        successors = []
        problems.append(f"the backups of later exchanges cannot be listed, so access may work again: {error}")
    names = []
    for successor in successors:
        name = f"{successor.config.id} (exchange {successor.exchange.id})"
        names.append(name)
        problems += [f"{name}: {problem}" for problem in _observe_successor(revocations, restored, successor, download)]
    return AccessReport(index, revocations.finish(), problems, names)


def _observe_successor(revocations: Revocations, restored: Machine, successor: LaterData, download: Path) -> list[str]:
    """Take the losses that the last state of a successor shows, and return the problems of reading it."""
    replay = _Replay(Revocations(Machine()), Machine(), 0, successor, download)
    replay.run(None, successor.last_stored)
    user_ids = None
    branch_index = _latest_branch_index(replay.machine, restored)
    if branch_index < restored.index:
        # What the entries after the branch granted is missing there too, although nobody took it away.
        with replay.reading(successor.backups[-1].name):
            oldest = replay.open_backup(successor.backups[-1])
            if oldest.first <= branch_index:  # otherwise the successor's first losses look the same
                user_ids = _losers(rebuild(oldest, oldest.first).machine, replay.machine)
                user_ids |= _losers(rebuild(oldest, oldest.last).machine, replay.machine)
    revocations.observe_last_state(replay.machine, user_ids)
    return replay.problems


def _losers(earlier: Machine, later: Machine) -> set[str]:
    """Return the ids of the users who have less access in a later state. Changes `earlier`."""
    losses = Revocations(earlier)
    losses.observe_last_state(later)
    return {user.user_id for user in losses.finish()}


def _latest_branch_index(successor: Machine, restored: Machine) -> int:
    """Return the last entry that a successor can have in common with the restored state."""
    indexes = [user.created_index - 1 for user in restored.users.values() if user.user_id not in successor.users]
    new_users = [user for user in successor.users.values() if user.user_id not in restored.users]
    indexes += [user.created_index for user in new_users if user.status_reason == PLACEHOLDER_REASON]
    return min([restored.index, *indexes])


class _Replay:
    def __init__(
        self, revocations: Revocations, machine: Machine, index: int, later: LaterData, download: Path
    ) -> None:
        self._revocations = revocations
        self.machine = machine
        self._index = index  # the last entry that was applied or skipped
        self._later = later
        self._download = download
        self.problems: list[str] = []
        self._skipped: list[tuple[int, int]] = []  # the entries that `machine` lacks

    def run(self, source: Source | None, last: int) -> int:
        """Replay up to entry `last`, starting with `source`. Return the last entry that was read."""
        if source is not None:
            with self.reading(source.path.name):
                self._apply(source.entries(self._index + 1, source.last), source.hashes)
        # A segment without an identity may belong to another exchange.
        segments = [segment for segment in reversed(self._later.segments) if segment.exchange]
        states = self._states()
        while True:
            while segments and segments[-1].last <= self._index:
                segments.pop()
            states = [state for state in states if state.last > self._index]
            continues = segments and segments[-1].first <= self._index + 1 and not self._skipped
            if states and not continues:
                needed = segments[-1].first - 1 if segments else last
                state = next((state for state in states if state.last >= needed), states[-1])
                states.remove(state)
                with self.reading(state.name):
                    self._continue_from(state.open())
            elif segments:
                segment = segments.pop()
                with self.reading(segment.name):
                    self._apply_segment(segment)
            else:
                return self._finish(last)

    def _finish(self, last: int) -> int:
        self._revocations.observe_last_state(self.machine)
        reached = self._index
        self._skip_to(last)
        if self._skipped:
            ranges = ", ".join(f"{first} to {end}" for first, end in self._skipped)
            self.problems.append(f"entries {ranges} could not be replayed, so access that they took away works again")
        return reached

    @contextmanager
    def reading(self, name: str) -> Iterator[None]:
        """Report any failure, because a later entry may be the very one that crashed the exchange."""
        try:
            yield
        except Exception as error:
            self.problems.append(f"the later entries in {name} cannot be read: {_reason(error)}")
        finally:
            self._download.unlink(missing_ok=True)

    def _states(self) -> list[_LaterState]:
        states = [
            _LaterState(backup.entry, backup.name, partial(self.open_backup, backup)) for backup in self._later.backups
        ]
        states += [_LaterState(disk.last, str(disk.path), lambda disk=disk: disk) for disk in self._later.disks]
        return sorted(states, key=lambda state: state.last)

    def open_backup(self, backup: StoredBackup) -> Source:
        config = self._later.config
        fetch(open_store(config, config.backup), backup.name, self._download)
        return open_source(self._download)

    def _continue_from(self, source: Source) -> None:
        rebuilt = rebuild(source, max(source.first, self._index))
        self._revocations.observe_state(self.machine)
        self.machine = rebuilt.machine
        self._index = rebuilt.index
        self._skipped.clear()
        self._revocations.observe_state(self.machine)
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
                    self.problems.append(f"the later entry {item.index} cannot be replayed: {_reason(error)}")
                self._skip_to(item.index)
            self._index = item.index
            expected = hashes.get(item.index)
            if expected and not self._skipped and expected != self.machine.digest().hex():
                self.problems.append(f"the later entry {item.index} does not give the state hash that was recorded")
                self._skipped.append((item.index, item.index))

    def _execute(self, item: LogEntryRecord) -> None:
        if entry.is_commands(item.command):
            time_ns, commands = entry.decode(item.command)
            for events in self.machine.apply(item.index, time_ns, commands):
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
