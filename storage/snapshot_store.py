"""Snapshot files: written atomically and verified before use.

    magic 8 | header length u32 | header (JSON) | body, opaque | length of all that u64 | BLAKE2b-256 of all that

A file is written under a temporary name, synced, renamed, and read back after its directory is synced. A file that
fails verification is renamed to `*.damaged` and never deleted, because the log that it covers may be gone. The two
newest valid snapshots are kept.

Files are sent to peers unchanged: `Reader` reads the chunks and `Incoming` reassembles them. A received file is
verified *before* it is renamed, so data corrupted by the network or a disk never counts as a snapshot (P12).
"""

from __future__ import annotations

import json
import logging
import shutil
import struct
from collections.abc import Iterator
from dataclasses import dataclass, replace
from hashlib import blake2b
from pathlib import Path
from typing import IO, Annotated, Any

import msgspec

from storage import system
from storage.added_fields import serialized_fields
from storage.errors import LaterFormat, StorageError, UnknownFormat, WriteFailed
from storage.files import AppendFile, make_directory, remove, sync_directory
from storage.system import os

log = logging.getLogger(__name__)

FORMAT = 1
KEPT = 2
CHUNK_BYTES = 256 * 1024
HEADER_BYTES_MAX = 64 * 1024
_MAGIC = b"QAXSNAP\x01"
_LENGTH = struct.Struct("<I")
_TRAILER = struct.Struct("<Q32s")
_NUMBER_LIMIT = 1 << 63  # upper bound of an index, term or time in the log
_SUFFIX, _TEMPORARY, _INCOMING, _DAMAGED = ".snapshot", ".tmp", ".incoming", ".damaged"
SPARE_BYTES = 64 * 1024 * 1024  # disk space that must remain free for the log after receiving a snapshot
SYNC_BYTES = 32 * 1024 * 1024  # bytes of a received snapshot between syncs, to keep each sync short


class DamagedSnapshot(StorageError):
    """A snapshot file is incomplete or corrupt."""

    def __init__(self, path: Path, reason: str) -> None:
        super().__init__(f"{path}: {reason}")
        self.path = path


class InsufficientSpace(StorageError):
    """There is not enough disk space to receive a snapshot."""

    def __init__(self, path: Path, size: int, free: int) -> None:
        super().__init__(
            f"{path}: not enough disk space to receive a snapshot: it needs {size} bytes plus a reserve of "
            f"{SPARE_BYTES}, but only {free} bytes are free; make room on this disk"
        )
        self.path = path


_Number = Annotated[int, msgspec.Meta(ge=0, lt=1 << 62)]


@dataclass(frozen=True, slots=True)
class Header:
    """Snapshot metadata. It is the same on every node."""

    cluster: str
    index: _Number  # the last entry included
    term: _Number  # the term of that entry
    time_ns: _Number  # the leader's timestamp in the newest entry that has one
    digest: str  # the state hash, in hex
    membership: str  # the membership at that entry, as serialized by `consensus`


@dataclass(frozen=True, slots=True)
class Snapshot:
    """A verified snapshot file."""

    path: Path
    header: Header
    body_start: int
    body_end: int
    digest: bytes = b""  # BLAKE2b-256 of the file up to its trailer; identifies the file
    start: int = 0  # offset of the snapshot within the file

    @property
    def size(self) -> int:
        """The size of the snapshot in bytes, including its header and trailer."""
        return self.body_end + _TRAILER.size - self.start

    def body(self) -> Iterator[bytes]:
        """Yield the snapshot's content, without its header and trailer, in chunks. Raises WriteFailed if the disk
        cannot be read.
        """
        try:
            with system.open_shared(self.path) as file:
                file.seek(self.body_start)
                left = self.body_end - self.body_start
                while left and (chunk := file.read(min(CHUNK_BYTES, left))):
                    left -= len(chunk)
                    yield chunk
        except OSError as error:
            raise WriteFailed(self.path, "read", error) from error


class Draft:
    """A snapshot file that is being written under a temporary name. The descriptor `fd` is positioned just after the
    header. The caller must call `finish` or `abort`.
    """

    def __init__(self, path: Path, header: Header) -> None:
        """Open the snapshot file. Raises WriteFailed."""
        self._path = path
        self._temporary = path.with_name(path.name + _TEMPORARY)
        self.fd = -1
        text = encode_header(header)
        try:
            self._temporary.unlink(missing_ok=True)
            self.fd = os.open(self._temporary, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC, 0o600)
            os.write(self.fd, _MAGIC + _LENGTH.pack(len(text)) + text)
        except OSError as error:
            self.abort()
            raise WriteFailed(self._temporary, "write", error) from error

    def write(self, data: bytes) -> None:
        """Append data to the snapshot file that is being written. Raises WriteFailed."""
        view = memoryview(data)
        try:
            while view:
                view = view[os.write(self.fd, view) :]
        except OSError as error:
            raise WriteFailed(self._temporary, "write", error) from error

    def finish(self) -> Path:
        """Append the checksum to the snapshot file, sync it, and rename it to its final name. Blocks. Raises
        WriteFailed.
        """
        try:
            digest, size = blake2b(digest_size=32), 0
            while chunk := os.pread(self.fd, CHUNK_BYTES, size):
                digest.update(chunk)
                size += len(chunk)
            os.pwrite(self.fd, _TRAILER.pack(size, digest.digest()), size)
            os.fsync(self.fd)
            os.close(self.fd)
            self.fd = -1
            system.rename(self._temporary, self._path)
        except OSError as error:
            raise WriteFailed(self._temporary, "write", error) from error
        sync_directory(self._path.parent)
        return self._path

    def abort(self) -> None:
        """Discard an unfinished snapshot by deleting its temporary file. Does nothing after `finish`."""
        if self.fd >= 0:
            os.close(self.fd)
            self.fd = -1
        self._temporary.unlink(missing_ok=True)


class Reader:
    """Reads a snapshot file in chunks. It keeps working until `close`, even if the file is deleted."""

    def __init__(self, snapshot: Snapshot) -> None:
        """Open the snapshot file. Raises WriteFailed."""
        self._path = snapshot.path
        try:
            self._fd = os.open(snapshot.path, os.O_RDONLY | os.O_CLOEXEC)
        except OSError as error:
            raise WriteFailed(self._path, "open", error) from error

    def read(self, offset: int, count: int) -> bytes:
        """Read `count` bytes at `offset`, or fewer at the end of the file. Blocks.

        Raises WriteFailed, which is the error for any I/O failure of the disk, if the file cannot be read.
        """
        try:
            return os.pread(self._fd, count, offset)
        except OSError as error:
            raise WriteFailed(self._path, "read", error) from error

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1


class Incoming:
    """A snapshot file being received from a peer. All methods block, and keep raising WriteFailed after a failure."""

    def __init__(self, path: Path, header: Header, size: int, digest: bytes) -> None:
        """Create and preallocate the file for a snapshot that a peer will send, so that a full disk is detected early.
        Raises InsufficientSpace, WriteFailed.
        """
        self._path = path
        self._header, self._size, self._digest = header, size, digest
        temporary = path.with_name(path.name + _INCOMING)
        remove(temporary)
        free = shutil.disk_usage(path.parent).free
        if free < size + SPARE_BYTES:
            raise InsufficientSpace(path.parent, size, free)
        self._file = AppendFile(temporary, create=True)
        self._closed = False
        self._synced = 0
        self._file.preallocate(size)

    def write(self, data: bytes) -> None:
        """Append the next chunk received from the peer to the snapshot file."""
        self._file.write(data)
        if self._file.size - self._synced >= SYNC_BYTES:
            self._file.datasync()
            self._synced = self._file.size

    def finish(self) -> Snapshot:
        """Sync and verify a received snapshot file, then rename it durably to its final name.

        Raises DamagedSnapshot, without renaming, if it is not the snapshot that the sender announced.
        """
        self._file.datasync()
        found = verify(self._file.path, self._path.name)
        # A sender of an older release cannot announce header fields that a later release added.
        headers = [serialized_fields(header, first=True) for header in (found.header, self._header)]
        if headers[0] != headers[1] or (found.size, found.digest) != (self._size, self._digest):
            raise DamagedSnapshot(
                self._file.path, "the received file is not the snapshot that was announced by the sender"
            )
        self._file.rename(self._path)
        self._close()
        return replace(found, path=self._path)

    def abort(self) -> None:
        """Discard a partly received snapshot by deleting its temporary file. Does nothing after `finish`."""
        if not self._closed:
            self._close()
            remove(self._file.path)

    def _close(self) -> None:
        self._closed = True
        self._file.close()


class SnapshotStore:
    """The snapshots of one node, in one directory."""

    def __init__(self, directory: Path) -> None:
        """Create `directory` if needed and delete unfinished files. Raises WriteFailed."""
        make_directory(directory)
        self._directory = directory
        for unfinished in (_TEMPORARY, _INCOMING):
            for path in directory.glob(f"*{_SUFFIX}{unfinished}"):
                remove(path)

    def sound(self) -> list[Snapshot]:
        """Verify all snapshots in full and return the valid ones, newest first. Damaged ones are logged and
        quarantined.

        Raises WriteFailed, or UnknownFormat with nothing changed if a later release wrote one.
        """
        found, damaged = [], []
        for path in sorted(self._directory.glob(f"*{_SUFFIX}"), reverse=True):
            try:
                found.append(verify(path))
            except DamagedSnapshot as error:
                log.error("%s; an older snapshot is used if there is one. Keep the file, check the disk", error)  # noqa: TRY400
                damaged.append(path)
        for path in damaged:
            self.quarantine(path)
        return found

    def begin(self, header: Header) -> Draft:
        return Draft(self._directory / _name(header), header)

    def receive(self, header: Header, size: int, digest: bytes) -> Incoming:
        """Create the file for a peer's snapshot of `size` bytes. Blocks. Raises InsufficientSpace, WriteFailed."""
        return Incoming(self._directory / _name(header), header, size, digest)

    def complete(self, draft: Draft) -> Snapshot:
        """Finish a newly written snapshot: sync it, verify it, and delete the older snapshots that are no longer
        needed. Blocks.

        Raises WriteFailed, or DamagedSnapshot if verification fails, in which case the other snapshots are kept.
        """
        path = draft.finish()
        try:
            snapshot = verify(path)
        except DamagedSnapshot:
            self.quarantine(path)
            raise
        self._delete_old()
        return snapshot

    def take(self, incoming: Incoming) -> Snapshot:
        """Make a snapshot received from a peer durable, verify it, and delete the snapshots that it supersedes. Blocks.

        Raises WriteFailed or DamagedSnapshot, in which case the snapshot is not installed.
        """
        snapshot = incoming.finish()
        self._delete_old()
        return snapshot

    def check(self, snapshot: Snapshot) -> bool:
        """Return whether a stored snapshot is still valid, and quarantine it if not. Blocks. Raises WriteFailed."""
        try:
            verify(snapshot.path)
        except DamagedSnapshot as error:
            log.error("%s. Keep the file, check the disk", error)  # noqa: TRY400
            self.quarantine(snapshot.path)
            return False
        return True

    def _delete_old(self) -> None:
        for older in sorted(self._directory.glob(f"*{_SUFFIX}"), reverse=True)[KEPT:]:
            remove(older)

    def quarantine(self, path: Path) -> None:
        """Rename a damaged snapshot, so that it is kept but never used."""
        try:
            system.rename(path, path.with_name(path.name + _DAMAGED))
        except OSError as error:
            raise WriteFailed(path, "rename", error) from error
        sync_directory(self._directory)


def verify(path: Path, name: str | None = None, *, start: int = 0, size: int | None = None) -> Snapshot:
    """Verify a whole snapshot, including that its header matches its file name (or `name`).

    `start` and `size` locate a snapshot embedded in a larger file. Raises DamagedSnapshot, UnknownFormat, WriteFailed.
    """
    try:
        with system.open_shared(path) as file:
            file.seek(start)
            size = (os.fstat(file.fileno()).st_size if size is None else size) - _TRAILER.size
            prefix = file.read(len(_MAGIC) + _LENGTH.size)
            if len(prefix) < len(_MAGIC) + _LENGTH.size or size < len(prefix):
                raise DamagedSnapshot(path, "the file is too short for a snapshot")
            if not prefix.startswith(_MAGIC):
                raise DamagedSnapshot(path, f"the file is not a qaexchange snapshot: it begins with {prefix!r}")
            (length,) = _LENGTH.unpack_from(prefix, len(_MAGIC))
            if length > min(HEADER_BYTES_MAX, size - len(prefix)):
                raise DamagedSnapshot(
                    path,
                    f"the file is corrupt: a header of {length} bytes is impossible, as it exceeds the file size "
                    "or the header size limit",
                )
            text = file.read(length)
            digest, left = blake2b(prefix + text, digest_size=32), size - len(prefix) - length
            while left and (chunk := file.read(min(CHUNK_BYTES, left))):
                digest.update(chunk)
                left -= len(chunk)
            trailer = file.read(_TRAILER.size)
    except OSError as error:
        raise WriteFailed(path, "read", error) from error
    if trailer != _TRAILER.pack(size, digest.digest()):
        raise DamagedSnapshot(
            path, "the snapshot is corrupt, because its length or its checksum is wrong: bytes were changed or lost"
        )
    try:
        header = decode_header(text)
    except LaterFormat as error:
        raise UnknownFormat(path, error.found, error.known) from error
    except ValueError as error:
        raise DamagedSnapshot(path, str(error)) from error
    if (name or path.name) != _name(header):
        raise DamagedSnapshot(
            path,
            f"the file name does not match the snapshot, because its header says entry {header.index} of term "
            f"{header.term}: the file was renamed",
        )
    return Snapshot(path, header, start + len(prefix) + length, start + size, digest.digest(), start)


def unverified_body(file: IO[bytes]) -> Iterator[bytes]:
    """Yield what follows the header of a streamed snapshot file, including the trailer. Nothing is verified."""
    file.read(len(_MAGIC))
    file.read(min(int.from_bytes(file.read(_LENGTH.size), "little"), HEADER_BYTES_MAX))
    while chunk := file.read(CHUNK_BYTES):
        yield chunk


def encode_header(header: Header) -> bytes:
    """Encode a snapshot's header as JSON, for the snapshot file and for announcing the snapshot to a peer."""
    return json.dumps({"format": FORMAT, **serialized_fields(header)}, sort_keys=True).encode()


def decode_header(text: bytes) -> Header:
    """Decode a snapshot's JSON header, ignoring unknown keys. Raises LaterFormat for a newer format, or ValueError if
    it is invalid.
    """
    try:
        fields: dict[str, Any] = json.loads(text)
        found = fields.pop("format")
        if isinstance(found, int) and found > FORMAT:
            raise LaterFormat(f"a snapshot of format {found}", f"format {FORMAT}")
        if found != FORMAT:
            raise ValueError(f"the header describes a snapshot of format {found!r}, which is not a valid format number")
        header = msgspec.convert(fields, Header)
    except (TypeError, KeyError, AttributeError, RecursionError, json.JSONDecodeError, msgspec.DecodeError) as error:
        raise ValueError(f"the snapshot header cannot be read: {error}") from error
    numbers = (header.index, header.term, header.time_ns)
    if not all(0 <= number < _NUMBER_LIMIT for number in numbers):
        raise ValueError(
            f"the snapshot header cannot be read: index, term and time are {numbers}, but each must be from 0 to "
            "2**63 - 1"
        )
    return header


def _name(header: Header) -> str:
    return f"{header.index:020d}-{header.term}{_SUFFIX}"
