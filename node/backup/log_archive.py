"""Storage layout of the Raft log that nodes upload for point-in-time recovery: segment files in `log/`, next to the
scheduled backups.

A segment is a file in the backup format (`node.backup.archive`) that holds only log entries. Its name gives the range
of its entries, the time of the last one and the identity of the exchange, so a listing shows what can be restored.
Committed entries are the same on every node, so segments of different nodes may overlap. All functions block.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from datetime import UTC, datetime
from typing import Final, NamedTuple

import msgspec
from msgspec import structs

from consensus.log.log_records import LogEntryRecord
from node.backup.archive import FORMAT, FORMAT_FILE, BackupError, FormatFile, Manifest, Packer
from node.backup.stores import EXCHANGE_PATTERN, S3, Store, StoredBackup, directory_of, open_store
from node.host.config.loader import ClusterConfig
from storage.release import RELEASE

DIRECTORY: Final = "log"
_MOMENT: Final = "%Y%m%dT%H%M%SZ"


class Segment(NamedTuple):
    """A file of log entries in the backup store, described by the fields of its file name."""

    first: int
    last: int
    time_ns: int  # time of its last entry, truncated to seconds
    node: str
    name: str
    exchange: str = ""  # the identity of its exchange; empty if a release before 0.11.0 wrote it


class Window(msgspec.Struct, frozen=True):
    """A gapless range of restorable log entries: a backup plus the log uploaded after it. Times are whole seconds."""

    first_index: int
    first_ns: int
    last_index: int
    last_ns: int


def open_log_store(config: ClusterConfig) -> Store:
    """Open the directory or S3 location to which the nodes upload their log. Raises BackupError, SecretsError."""
    return open_store(config, structs.replace(config.backup, to=f"{config.backup.to.rstrip('/')}/{DIRECTORY}"))


def create_log_directory(config: ClusterConfig) -> None:
    """Create the `log` subdirectory of the backup directory, unless backups go to S3. Raises BackupError.

    The backup directory itself is never created, because it may be a mount point.
    """
    if not config.backup.to.startswith(S3):
        path = directory_of(config, config.backup) / DIRECTORY
        try:
            path.mkdir(mode=0o700, exist_ok=True)
        except OSError as error:
            raise BackupError(f"{path}: cannot be created: {error.strerror or error}") from error


def list_segments(config: ClusterConfig, store: Store) -> list[Segment]:
    """Return the log segments of every exchange with this cluster's name, in log order. Raises BackupError."""
    if not config.backup.to.startswith(S3) and not (directory_of(config, config.backup) / DIRECTORY).exists():
        return []
    return sorted(filter(None, (parse_name(config.id, name) for name, _ in store.names())))


def unidentified(segments: Iterable[Segment], since_ns: int) -> list[Segment]:
    """Return the segments without an identity whose last entry is not older than `since_ns`."""
    return [one for one in segments if not one.exchange and one.time_ns + 10**9 > since_ns]


def restorable(segments: Sequence[Segment], exchange: str, since_ns: int) -> list[Segment]:
    """Return the segments of an exchange, and those without an identity that may fill its gaps after `since_ns`.

    Only a replay shows whether the latter belong to this exchange.
    """
    own = [one for one in segments if one.exchange and one.exchange == exchange]
    gaps = uncovered(own, 0, max((one.last for one in segments), default=0))
    older = unidentified(segments, since_ns)
    return sorted(own + [one for one in older if any(one.first <= last and first <= one.last for first, last in gaps)])


def parse_name(cluster: str, name: str) -> Segment | None:
    """Parse the file name of an uploaded log segment. Return None for any other file.

    >>> parse_name("local", "local-19700101T000100Z-n-1-11-20.log")[:4], parse_name("local", "notes.log")
    ((11, 20, 60000000000, 'n-1'), None)
    """
    fields = r"-(\d{8}T\d{6}Z)-([A-Za-z0-9_-]{1,32})-(\d{1,19})-(\d{1,19})"
    pattern = re.escape(cluster) + fields + EXCHANGE_PATTERN + r"\.log"
    if (match := re.fullmatch(pattern, name)) and int(match[3]) <= int(match[4]):
        with suppress(ValueError):
            time_ns = int(datetime.fromisoformat(match[1]).timestamp()) * 10**9
            return Segment(int(match[3]), int(match[4]), time_ns, match[2], name, match[5] or "")
    return None


def pack_segment(
    cluster: str,
    node: str,
    pieces: Sequence[list[LogEntryRecord]],
    time_ns: int,
    state_hash: str,
    exchange: str = "",
    previous_hash: str = "",
) -> tuple[str, bytes]:
    """Serialize Raft log entries as a segment file for the backup store, and return its name and content.

    `state_hash` is the hash after the last entry, and `previous_hash` that before the first. Each is empty if unknown.
    """
    packer, first, last = Packer(), pieces[0][0], pieces[-1][-1]
    data = [packer.file(FORMAT_FILE, msgspec.json.encode(FormatFile(FORMAT, RELEASE))), *map(packer.entries, pieces)]
    manifest = Manifest(
        format=FORMAT,
        qaexchange=RELEASE,
        cluster=cluster,
        node=node,
        created_ns=time_ns,
        snapshots=[],
        log_first=first.index,
        log_last=last.index,
        index=last.index,
        term=last.term,
        time_ns=time_ns,
        state_hash=state_hash,
        parts=[],
        members=packer.members,
        previous_hash=previous_hash or msgspec.UNSET,
    )
    moment = datetime.fromtimestamp(time_ns // 10**9, UTC).strftime(_MOMENT)
    name = f"{cluster}-{moment}-{node}-{first.index}-{last.index}{exchange and '.'}{exchange}.log"
    return name, b"".join((*data, packer.finish(manifest)))


def chain(segments: Iterable[Segment], after: int) -> Iterator[Segment]:
    """Yield the log segments that continue the log after index `after`, up to the first gap. `segments` must be
    sorted.
    """
    for segment in segments:
        if segment.first > after + 1:
            return
        if segment.last > after:
            after = segment.last
            yield segment


def uncovered(segments: Iterable[Segment], after: int, last: int) -> list[tuple[int, int]]:
    """Return the gaps in the uploaded log between entries `after + 1` and `last`, as (first, last) pairs.

    >>> uncovered([Segment(1, 10, 0, "", ""), Segment(4, 6, 0, "", ""), Segment(15, 20, 0, "", "")], 5, 25)
    [(11, 14), (21, 25)]
    """
    ranges = []
    for segment in segments:
        if after + 1 < segment.first and after < last:
            ranges.append((after + 1, min(segment.first - 1, last)))
        after = max(after, segment.last)
    return [*ranges, (after + 1, last)] if after < last else ranges


def windows(backups: Iterable[StoredBackup], segments: Sequence[Segment]) -> list[Window]:
    """Return the ranges of log entries that the backups and uploaded log segments can restore, oldest first.

    Entries in the gap between two ranges cannot be restored.
    """
    found: list[Window] = []
    for backup in sorted(backups, key=lambda one: (one.entry, one.made_ns)):
        if found and backup.entry <= found[-1].last_index:
            found[-1] = structs.replace(found[-1], last_ns=max(found[-1].last_ns, backup.made_ns))
            continue
        last, last_ns = backup.entry, backup.made_ns
        for segment in chain(segments, backup.entry):
            last, last_ns = segment.last, max(last_ns, segment.time_ns)
        found.append(Window(backup.entry, backup.made_ns, last, last_ns))
    return found
