"""The identity of an exchange, which tells its backups from those of another exchange with the same cluster name.

The identity is a hash of two attributes of the first user: the nanosecond of the registration, and the request id. They
are part of the replicated state at every rules level. All nodes therefore agree without a new log entry, and the
backups of every release contain the identity.

A new history replaces that request id with a random one. A restore does so directly, and an exchange that was rolled
back (`node.backup.divergence`) with the command `RenewIdentity`.
"""

from __future__ import annotations

import io
import tarfile
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import IO, Any, Final, NamedTuple

from consensus.log import entry
from consensus.log.log_records import LogEntryRecord, decode_entry
from node.backup.archive import LOG, SNAPSHOTS, BackupError
from node.backup.rebuild import Rebuilt
from node.backup.sources import Source, open_source
from node.exchange.codec import decode_command
from node.exchange.commands import RenewIdentity
from node.exchange.levels.rules import LaterRelease
from node.exchange.machine import Machine
from node.exchange.snapshots import snapshot_frames
from node.history.snapshots import views
from node.host.config.loader import ClusterConfig
from node.host.runtime import entropy
from node.views.exchange_identity import identity_from
from storage import record, snapshot_store
from storage.errors import StorageError

_RENEWAL: Final = "renewal-"  # begins each nonce, so that a search of the log decodes few entries


class Exchange(NamedTuple):
    """The identity of one exchange."""

    id: str  # hexadecimal; empty for an owner of file names without an identity
    created_ns: int


UNIDENTIFIED: Final = Exchange("", 0)


def exchange_of(machine: Machine) -> Exchange | None:
    """Return the identity of the exchange with this state, or None until it has a user."""
    first = next(iter(machine.users.values()), None)
    return None if first is None else _identity(first.created_ns, first.registration_id)


def renew(machine: Machine) -> None:
    """Give a restored state an identity of its own. The state hash does not change."""
    if (first := next(iter(machine.users.values()), None)) is not None:
        first.registration_id = f"restore-{entropy.random_bytes(16).hex()}"


def renewal() -> RenewIdentity:
    """Return a command that gives a running exchange a new identity."""
    return RenewIdentity(_RENEWAL + entropy.random_bytes(16).hex())


def exchange_in(source: Source) -> Exchange | None:
    """Return the identity at the end of a backup or data directory, or None if it cannot be read. Blocks."""
    with suppress(ValueError, LaterRelease, StorageError):
        if source.snapshots and (found := exchange_in_snapshot(source.snapshots[0].body())):
            return _after(found, source.entries(source.snapshots[0].header.index + 1, source.last))
        if source.first == 0 and (found := _in_log(source.entries(1, source.last))):
            return _after(found, source.entries(1, source.last))
    return None


def _after(exchange: Exchange, entries: Iterable[LogEntryRecord]) -> Exchange:
    """Return the identity that an exchange has after these entries."""
    prefix = _RENEWAL.encode()
    for item in entries:
        if prefix in item.command and entry.is_commands(item.command):
            for command in map(decode_command, entry.decode(item.command).commands):
                if isinstance(command, RenewIdentity):
                    exchange = _identity(exchange.created_ns, command.nonce)
    return exchange


def local_exchange(config: ClusterConfig) -> Exchange | None:
    """Return the identity of the exchange whose data is on this machine, or None if no node's data can be read.

    A removed or stopped node may have missed a renewal, so the node with the latest command decides.
    """
    found: list[tuple[Source, Exchange]] = []
    for node in config.nodes:
        directory = config.node_dir(node.name)
        with suppress(BackupError, OSError):
            if directory.is_dir():
                source = open_source(directory)
                if exchange := exchange_in(source):
                    found.append((source, exchange))
    if len({exchange for _, exchange in found}) > 1:
        found.sort(key=lambda pair: _last_command_ns(pair[0]), reverse=True)
    return found[0][1] if found else None


def _last_command_ns(source: Source) -> int:
    time_ns = max((snapshot.header.time_ns for snapshot in source.snapshots), default=0)
    with suppress(StorageError):  # a running node has trimmed its log
        for item in source.entries(source.first + 1, source.last):
            time_ns = max(time_ns, entry.time_of(item.command) or 0)
    return time_ns


def read_exchange(backup: Iterator[bytes]) -> Exchange | None:
    """Return the identity of the exchange in a streamed backup, or None if it is damaged. Only its beginning is read.

    That is enough for the backups whose names lack an identity. Blocks. Errors of the stream itself are raised.
    """
    unreadable = tarfile.TarError, ValueError, LaterRelease
    with suppress(*unreadable), tarfile.open(fileobj=_Stream(backup), mode="r|") as tar:
        files = ((member.name, file) for member in tar if (file := tar.extractfile(member)))
        for name, file in files:
            if name.startswith(SNAPSHOTS):
                return exchange_in_snapshot(snapshot_store.unverified_body(file))
            if name.startswith(LOG):
                return _in_log(_entries(file, files))
    return None


def _identity(created_ns: int, request_id: str) -> Exchange:
    return Exchange(identity_from(created_ns, request_id), created_ns)


def exchange_in_snapshot(body: Iterable[bytes]) -> Exchange | None:
    """Read a snapshot up to its first user, so that a large state is never loaded. Raises ValueError."""
    user = first_row(body, "users")
    return None if user is None else _identity(user["created_ns"], user["registration_id"])


def first_row(body: Iterable[bytes], section: str) -> dict[str, Any] | None:
    """Read a snapshot up to the first row of a section, and return that row by column. Raises ValueError."""
    empty = Rebuilt()
    rows = snapshot_frames.Reader(views.restore(empty.hub, empty.tape, empty.candles, empty.quotes, body)).rows()
    columns = dict(next(rows, [[]])[-1])  # the header ends with the columns of each section
    tag = list(columns).index(section) + 1
    row = next((row for row in rows if row[0] >= tag), None)
    if row is None or row[0] != tag:
        return None
    return dict(zip(columns[section], row[1:], strict=True))


def _in_log(entries: Iterable[LogEntryRecord]) -> Exchange | None:
    """Replay a log from its first entry up to the first user. Raises ValueError."""
    rebuilt = Rebuilt()
    for item in entries:
        if item.index != rebuilt.index + 1:
            break
        rebuilt.apply(item)
        if found := exchange_of(rebuilt.machine):
            return found
    return None


def _entries(first: IO[bytes], later: Iterator[tuple[str, IO[bytes]]]) -> Iterator[LogEntryRecord]:
    """Yield the log entries in the file `first` of a backup, and in the log files that follow it."""
    name, file, position = LOG, first, 0
    while name.startswith(LOG):
        data = file.read()
        yield from (decode_entry(item.payload) for item in record.scan(data, position)[0])
        position += len(data)
        name, file = next(later, ("", file))


class _Stream(io.RawIOBase):
    """A readable file over an iterator of bytes."""

    def __init__(self, pieces: Iterator[bytes]) -> None:
        self._pieces = filter(None, pieces)
        self._rest = memoryview(b"")

    def readinto(self, buffer: Any) -> int:
        rest = self._rest or memoryview(next(self._pieces, b""))
        count = min(len(buffer), len(rest))
        buffer[:count], self._rest = rest[:count], rest[count:]
        return count
