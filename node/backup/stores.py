"""Stores for scheduled backups: a directory, or an S3-compatible bucket (`node.backup.bucket`).

All methods block and are called in worker threads. A backup gets its final name only when it is complete. After it has
been read back and verified, a marker `.NAME.verified` with its checkpoint is stored next to it.

A name ends with the identity of the exchange (`node.backup.identity`), unless a release before 0.11.0 wrote the file.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Callable, Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final, NamedTuple, Protocol

from node.backup.archive import CHUNK_BYTES, BackupError, SealCheck
from node.host.config.loader import ClusterConfig
from node.host.config.schema import BackupConfig
from storage import system
from storage.files import sync_directory

S3: Final = "s3://"
_MOMENT: Final = "%Y%m%dT%H%M%SZ"
_PART: Final = ".part"
_VERIFIED: Final = ".verified"
EXCHANGE_PATTERN: Final = r"(?:\.([0-9a-f]{12}))?"  # the identity in a file name


class StoredBackup(NamedTuple):
    """A backup in the backup store, described by the fields of its file name."""

    made_ns: int
    node: str
    entry: int  # the node's applied index when the backup started
    name: str
    size: int
    verified: bool = True  # it was read back and checked
    exchange: str = ""  # the identity of its exchange; empty if unknown


class Writer(Protocol):
    """A backup that is being written."""

    def write(self, data: bytes) -> None: ...

    def close(self) -> None:
        """Finish the backup: make it durable under its final name."""
        ...

    def abort(self) -> None:
        """Delete the partial backup. Never raises."""
        ...


class Store(Protocol):
    """The interface of a location for backups, such as a directory or an S3 bucket. Every failure raises a BackupError
    that suggests a remedy.
    """

    place: str  # the location, for messages

    def names(self) -> Iterator[tuple[str, int]]:
        """Yield the name and size of every file, including those that are not backups, but not of subdirectories."""
        ...

    def writer(self, name: str) -> Writer: ...

    def touch(self, name: str, data: bytes = b"") -> None:
        """Create a small file in the backup store, durably. A crash may still lose its content."""
        ...

    def put(self, name: str, data: bytes) -> None:
        """Create or overwrite a small file. A crash may lose it, and a concurrent reader may see a part of it."""
        ...

    def clean(self, own: Callable[[str], bool]) -> None:
        """Delete the leftovers of interrupted uploads, but only those for which `own(name)` returns True."""
        ...

    def read(self, name: str) -> Iterator[bytes]: ...

    def delete(self, name: str) -> None: ...


def name_of(cluster: str, node: str, index: int, now_ns: int, exchange: str = "") -> str:
    moment = datetime.fromtimestamp(now_ns // 10**9, UTC).strftime(_MOMENT)
    return f"{cluster}-{moment}-{node}-{index}{exchange and '.'}{exchange}.tar"


def made_by(cluster: str, node: str, name: str, exchange: str = "") -> bool:
    """Return whether `name` is the name of a backup made by `node` of this exchange."""
    match = _parts(cluster, name)
    return match is not None and (match[2], match[4] or "") == (node, exchange)


def _parts(cluster: str, name: str) -> re.Match[str] | None:
    fields = r"-(\d{8}T\d{6}Z)-([A-Za-z0-9_-]{1,32})-(\d{1,19})"
    return re.fullmatch(re.escape(cluster) + fields + EXCHANGE_PATTERN + r"\.tar", name)


def marker_of(name: str) -> str:
    """Return the name of the file that marks a backup as verified."""
    return f".{name}{_VERIFIED}"


def orphaned_markers(store: Store, cluster: str, exchange: str = "") -> list[str]:
    """Return the names of the `.verified` markers whose backups have been deleted, except those of other exchanges."""
    names = dict(store.names())
    marked = {name: name.removeprefix(".").removesuffix(_VERIFIED) for name in names}
    orphaned = {name: _parts(cluster, of) for name, of in marked.items() if name == marker_of(of) and of not in names}
    return [name for name, match in orphaned.items() if match and match[4] in (None, exchange)]


def backups_in(store: Store, cluster: str) -> list[StoredBackup]:
    """Return the scheduled backups of every exchange with this cluster name, newest first."""
    return parse_backups(dict(store.names()), cluster)


def clusters_in(store: Store) -> set[str]:
    """Return the cluster names with which the names of scheduled backups begin."""
    return {match[1] for name, _ in store.names() if (match := re.match(r"([^.]+?)-\d{8}T\d{6}Z-", name))}


def parse_backups(sizes: Mapping[str, int], cluster: str) -> list[StoredBackup]:
    """Return the scheduled backups in a listing of names and sizes, like `backups_in`."""
    found = []
    for name, size in sizes.items():
        if match := _parts(cluster, name):
            with suppress(ValueError):
                made_ns = int(datetime.strptime(match[1], _MOMENT).replace(tzinfo=UTC).timestamp()) * 10**9
                verified = marker_of(name) in sizes
                found.append(StoredBackup(made_ns, match[2], int(match[3]), name, size, verified, match[4] or ""))
    return sorted(found, reverse=True)


def expired_backups(backups: list[StoredBackup], keep_last: int, keep_days: int, now_ns: int) -> list[StoredBackup]:
    """Return the backups to delete: those that are neither among the newest `keep_last` nor younger than `keep_days`.

    A verified backup is never deleted to make room for an unverified one.
    """
    since_ns = now_ns - keep_days * 86_400 * 10**9
    ordered = sorted(backups, reverse=True)
    kept = {one.name for one in [one for one in ordered if one.verified][:keep_last]}
    return [one for one in ordered[keep_last:] if one.made_ns < since_ns and one.name not in kept]


def fetch(store: Store, name: str, path: Path) -> int:
    """Download a backup to a new private file and return its size. Raises BackupError, after deleting the file."""
    seal = SealCheck()
    try:
        with os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb") as file:
            try:
                for piece in store.read(name):
                    seal.feed(piece)
                    file.write(piece)
                if not seal.holds():
                    raise BackupError(f"{store.place}: {name} is damaged; use another backup")
            except BaseException:
                file.close()
                path.unlink()
                raise
            return file.tell()
    except FileExistsError as error:
        raise BackupError(f"{path}: already exists and will not be overwritten") from error
    except OSError as error:
        raise BackupError(f"{path}: {error.strerror or error}; choose a directory with enough space") from error


def open_store(config: ClusterConfig, settings: BackupConfig) -> Store:
    """Open the store configured in `[backup]`. Raises BackupError, SecretsError."""
    if settings.to.startswith(S3):
        from node.backup.bucket import Bucket  # botocore is not loaded for a directory
        from node.backup.s3_keys import KeySource

        keys = KeySource(config.secrets_dir, settings.region)
        return Bucket(settings.to, settings.endpoint, settings.region, keys.current, settings.addressing)
    return DirectoryStore(directory_of(config, settings))


def directory_of(config: ClusterConfig, settings: BackupConfig) -> Path:
    """Return the path of the backup directory. A relative setting is resolved against the directory of
    `cluster.toml`.
    """
    return config.path.parent / settings.to


def fingerprint(settings: BackupConfig) -> str:
    """Return a short hash of the store's location, which a node's public status may show."""
    location = f"{settings.endpoint.rstrip('/')} {settings.to.rstrip('/')}"
    return hashlib.sha256(location.encode()).hexdigest()[:8]


def device_of(config: ClusterConfig) -> int:
    """Return the number of the backup directory's file system, or 0 for a bucket. Raises BackupError."""
    if config.backup.to.startswith(S3):
        return 0
    return DirectoryStore(directory_of(config, config.backup)).device()


class DirectoryStore:
    """A backup store in a local or shared directory.

    The directory is never created, so that backups do not go to the local disk when a mount is missing.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.place = str(directory)

    def device(self) -> int:
        try:
            return self._directory.stat().st_dev
        except OSError as error:
            raise self._failed(error) from error

    def names(self) -> Iterator[tuple[str, int]]:
        try:
            with os.scandir(self._directory) as entries:
                for entry in entries:
                    with suppress(FileNotFoundError):  # another node has just renamed or deleted it
                        if entry.is_file(follow_symlinks=False):
                            yield entry.name, entry.stat().st_size
        except OSError as error:
            raise self._failed(error) from error

    def writer(self, name: str) -> Writer:
        try:
            return _FileWriter(self._directory / name, self._failed)
        except OSError as error:
            raise self._failed(error) from error

    def touch(self, name: str, data: bytes = b"") -> None:
        self.put(name, data)
        try:
            sync_directory(self._directory)
        except OSError as error:
            raise self._failed(error) from error

    def put(self, name: str, data: bytes) -> None:
        try:
            (self._directory / name).touch(0o600)
            (self._directory / name).write_bytes(data)
        except OSError as error:
            raise self._failed(error) from error

    def clean(self, own: Callable[[str], bool]) -> None:
        for name, _ in list(self.names()):
            if name.startswith(".") and name.endswith(_PART) and own(name.removeprefix(".").removesuffix(_PART)):
                self.delete(name)

    def read(self, name: str) -> Iterator[bytes]:
        try:
            with system.open_shared(self._directory / name) as file:
                while chunk := file.read(CHUNK_BYTES):
                    yield chunk
        except OSError as error:
            raise self._failed(error) from error

    def delete(self, name: str) -> None:
        try:
            system.unlink(self._directory / name)
        except OSError as error:
            raise self._failed(error) from error

    def _failed(self, error: OSError) -> BackupError:
        if isinstance(error, FileNotFoundError):
            return BackupError(
                f"{self.place}: does not exist; create or mount it, writable by the user that runs the node"
            )
        return BackupError(f"{error.filename or self.place}: {error.strerror or error}")


class _FileWriter:
    def __init__(self, path: Path, failed: Callable[[OSError], BackupError]) -> None:
        """Create the temporary file for a backup. Raises OSError."""
        self._path = path
        self._part = path.with_name(f".{path.name}{_PART}")
        self._failed = failed
        self._file = os.fdopen(os.open(self._part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "wb")

    def write(self, data: bytes) -> None:
        try:
            self._file.write(data)
        except OSError as error:
            raise self._failed(error) from error

    def close(self) -> None:
        try:
            self._file.flush()
            system.os.fsync(self._file.fileno())
            self._file.close()
            system.rename(self._part, self._path)
            sync_directory(self._path.parent)
        except OSError as error:
            raise self._failed(error) from error

    def abort(self) -> None:
        with suppress(OSError):
            self._file.close()
        with suppress(OSError):
            self._part.unlink(missing_ok=True)
