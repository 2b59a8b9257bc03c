"""Point-in-time recovery: parses `restore --until`, and extends a backup with the Raft log that was uploaded after it.
All functions block.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime, timedelta
from pathlib import Path
from typing import Final, NamedTuple

from consensus.log import entry
from consensus.log.log_records import LogEntryRecord
from node.backup import log_archive
from node.backup.archive import Archive, BackupError, open_archive
from node.backup.identity import UNIDENTIFIED, exchange_in
from node.backup.owners import Choice, choose
from node.backup.rebuild import Diverged, rebuild
from node.backup.sources import BackupSource, Source
from node.backup.stores import fetch
from node.host.config.loader import ClusterConfig
from storage import times
from storage.errors import StorageError

LATEST: Final = "latest"


class Target(NamedTuple):
    """The point to restore to: a log index or a time. If neither is set, restore to the newest available entry."""

    index: int | None = None
    time_ns: int | None = None

    def within(self, index: int, time_ns: int) -> bool:
        """Return whether a log whose last entry has this index and time is long enough to restore to this target."""
        if self.index is not None:
            return self.index <= index
        return self.time_ns is not None and self.time_ns <= time_ns


def parse_target(text: str, now_ns: int) -> Target:
    """Parse the value of `restore --until`: a log index or a time. A time without a date means its most recent
    occurrence. Raises BackupError.

    >>> now_ns = times.time_ns("2027-01-05 10:00")
    >>> [shown(parse_target(text, now_ns).time_ns) for text in ("9:30", "21:05:30", "2027-01-04T01:00Z")]
    ['2027-01-05 09:30:00+08:00', '2027-01-04 21:05:30+08:00', '2027-01-04 09:00:00+08:00']
    """
    if text == LATEST:
        return Target()
    if re.fullmatch(r"[0-9]{1,19}", text):
        return Target(index=int(text))
    if (time_ns := times.time_ns(text)) is not None:
        return Target(time_ns=time_ns)
    today = datetime.fromtimestamp(now_ns // 10**9, times.SHANGHAI).date()
    time_of_day = f"0{text}" if text[1:2] == ":" else text
    for days in (-1, 0, 1, 2):  # a time with its own UTC offset may fall on another date
        time_ns = times.time_ns(f"{today - timedelta(days=days)} {time_of_day}")
        if time_ns is not None and time_ns <= now_ns:
            return Target(time_ns=time_ns)
    raise BackupError(
        f"--until {text!r}: must be a log index, a time like 14:30:05 or '2027-01-05 14:30:05' (China time unless it "
        f"ends in Z or an offset), or {LATEST}"
    )


def shown(time_ns: int) -> str:
    return datetime.fromtimestamp(time_ns // 10**9, times.SHANGHAI).isoformat(" ")


class ContinuedBackup(BackupSource):
    """A restore source that consists of a backup and the Raft log segments uploaded after it."""

    def __init__(self, archive: Archive) -> None:
        super().__init__(archive)
        self._logs = [archive]
        self.last_ns = archive.manifest.time_ns
        self.gap: tuple[int, int] | None = None  # entries that are missing before further segments
        self.exchange = exchange_in(self) or UNIDENTIFIED
        self._unproven = 0  # the first entry that came from a segment without an identity
        self._is_linked = True  # the last segment names the state hash that the file before it ends with

    def extend(self, config: ClusterConfig, target: Target, scratch: Path) -> None:
        """Download the log segments after the backup into `scratch`, stopping at `target` or at a gap in the log.

        Raises BackupError or SecretsError.
        """
        if target.within(self.last, self.last_ns):
            return
        store = log_archive.open_log_store(config)
        segments = log_archive.restorable(log_archive.list_segments(config, store), self.exchange.id, self.last_ns)
        for segment in log_archive.chain(segments, self.last):
            try:
                fetch(store, segment.name, scratch / segment.name)
                self._append(segment, open_archive(scratch / segment.name))
            except BackupError as error:
                if target.within(self.last, self.last_ns) and not self._unproven:
                    return  # the segment was wanted only for its state hash
                raise BackupError(
                    f"{error}. Without this log segment, `--until {self.last}` is the limit of what can be restored"
                ) from error
            if target.within(self.last, self.last_ns) and (self.last in self.hashes or self._is_linked):
                return
        self.gap = next(((self.last + 1, one.first - 1) for one in segments if one.first > self.last), None)

    def check_owner(self) -> None:
        """Raise BackupError if a segment without an identity belongs to another exchange.

        Only the state hash at the end of such a segment shows that, so the log is replayed to its end.
        """
        if not self._unproven:
            return
        try:
            rebuild(self, self.last)
        except (BackupError, AssertionError) as error:  # the state machine asserts that time advances
            raise BackupError(
                f"the log from entry {self._unproven} on was shipped by a release before 0.11.0, and does not continue "
                f"this backup: another exchange named {self.cluster} may have used the store. `--until "
                f"{self._unproven - 1}` restores the entries before it. The replay failed with: {error}"
            ) from error

    def check_history(self, index: int) -> None:
        """Raise Diverged if the entries up to `index` are of two histories, and a replay to there would not show it."""
        if index not in self.hashes and not self._is_linked and not self._unproven:
            try:
                rebuild(self, self.last)
            except Diverged:
                raise
            except Exception:  # an entry up to `index` fails again in the restore, and a later one is reported there
                return

    def _append(self, segment: log_archive.Segment, archive: Archive) -> None:
        manifest = archive.manifest
        if (manifest.cluster, manifest.log_first, manifest.log_last) != (self.cluster, segment.first, segment.last):
            raise BackupError(
                f"{segment.name}: holds entries {manifest.log_first} to {manifest.log_last} of {manifest.cluster}, "
                "which does not match its file name; remove it from the backup store"
            )
        if not segment.exchange and not self._unproven:
            self._unproven = self.last + 1
        self._is_linked = manifest.previous_hash == self.hashes.get(self.last)
        self._logs.append(archive)
        self.last = self.committed = manifest.log_last
        self.last_ns = manifest.time_ns
        if manifest.state_hash:
            self.hashes[manifest.log_last] = manifest.state_hash

    def entries(self, first: int, last: int) -> Iterator[LogEntryRecord]:
        for archive in self._logs:
            end = min(last, archive.manifest.log_last)
            if first <= end:
                yield from archive.entries(first, end)
                first = end + 1


@contextmanager
def one_history(source: Source) -> Iterator[None]:
    """Explain a replay that fails because the shipped log is of another history than the entries before it."""
    try:
        yield
    except Diverged as error:
        if not isinstance(source, ContinuedBackup) or error.index <= source.archive.manifest.index:
            raise
        raise BackupError(
            f"the shipped log after entry {error.agreed} does not continue {source.path.name}, so the exchange was "
            f"probably rolled back or copied. Two histories cannot be joined: restore with `--until {error.agreed}`, "
            "or name another backup; see chaos/runbooks/rollback.md"
        ) from error


def scheduled_backups(config: ClusterConfig, exchange: str | None = None) -> Choice:
    """Choose the exchange to restore when no source is named. Raises BackupError."""
    if not config.backup.to:
        raise BackupError(
            f"name a backup or a node's data directory to restore from: [backup] in {config.path} has no "
            "location for scheduled backups"
        )
    return choose(config, exchange)


def fetch_backup(config: ClusterConfig, target: Target, scratch: Path, choice: Choice | None = None) -> Path:
    """Download the newest scheduled backup made before `target`, or the oldest one if none was. Raises BackupError."""
    store, _, backups, _ = choice or scheduled_backups(config)
    # Names are cut to whole seconds, so a backup may have begun up to a second later than its name says.
    chosen = next((one for one in backups if not target.within(one.entry - 1, one.made_ns + 10**9)), backups[-1])
    fetch(store, chosen.name, scratch / chosen.name)
    return scratch / chosen.name


def index_of(source: Source, target: Target) -> int:
    """Return the log index to restore to. If the target is a time, that is the last entry at or before it. Raises
    BackupError.
    """
    if target.time_ns is None:
        index = source.last if target.index is None else target.index
        if index > source.last and (gap := gap_message(source)):
            raise BackupError(f"cannot restore to entry {index}: {gap}")
        return index
    asked = shown(target.time_ns)
    last_ns = next((one.header.time_ns for one in source.snapshots if one.header.index == source.first), 0)
    if target.time_ns < last_ns:
        raise BackupError(
            f"cannot restore to {asked}: {source.path.name} begins at {shown(last_ns)}; choose a later time or an "
            "older backup"
        )
    try:
        for item in source.entries(source.first + 1, source.last):
            if (time_ns := entry.time_of(item.command)) is None:
                continue
            if time_ns > target.time_ns:
                if not last_ns:
                    raise BackupError(
                        f"cannot restore to {asked}: {source.path.name} begins at {shown(time_ns)}; choose a later "
                        "time or an older backup. A time before a rollback needs `--exchange` with the old identity"
                    )
                return item.index - 1
            last_ns = time_ns
    except StorageError as error:
        raise BackupError(str(error)) from error
    if last_ns < target.time_ns:
        why = gap_message(source) or "later entries may exist that it does not have"
        raise BackupError(
            f"cannot restore to {asked}: the log ends with entry {source.last} of {shown(last_ns)}, and {why}. "
            f"`--until {source.last}` restores that entry"
        )
    return source.last


def gap_message(source: Source) -> str:
    """Describe the entries missing from the log uploaded after the backup, or return an empty string if none are."""
    if not isinstance(source, ContinuedBackup) or source.gap is None:
        return ""
    return f"the shipped log lacks entries {source.gap[0]} to {source.gap[1]}"
