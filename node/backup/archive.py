"""The backup format: a standard PAX tar file in which every byte is covered by a checksum.

    backup.json           the format version
    snapshots/*.snapshot  the node's snapshot files, newest first
    log/*.log             the entries after the oldest snapshot, in chunks, framed by `storage.record`
    history/*             the history tables (`node.backup.tables`); each further part has its own directory
    manifest.json         the backup's metadata, and the SHA-256 of every earlier member
    seal                  the SHA-256 of all bytes before it

The manifest comes last because the backup is streamed. A file without a seal is incomplete. The seal's hash also covers
tar headers and padding, and the seal itself and the end of the tar are compared byte for byte.
"""

from __future__ import annotations

import hashlib
import os
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from consensus.log.log_records import ENTRY, LogEntryRecord, decode_entry, encode_entry
from node.host.errors import OperatorError
from storage import record, snapshot_store
from storage.errors import StorageError
from storage.release import RELEASE
from storage.snapshot_store import Snapshot

FORMAT: Final = 1
FORMAT_FILE: Final = "backup.json"
MANIFEST: Final = "manifest.json"
SEAL: Final = "seal"
SNAPSHOTS: Final = "snapshots/"
LOG: Final = "log/"
CHUNK_BYTES: Final = 256 * 1024
MANIFEST_BYTES_MAX: Final = 64 * 1024 * 1024
_BLOCK: Final = tarfile.BLOCKSIZE
_END: Final = bytes(2 * _BLOCK)  # tar end-of-archive marker


class BackupError(OperatorError):
    """A backup cannot be created, read or restored. The message names the file, the location and the remedy."""


class FormatFile(msgspec.Struct, frozen=True):
    """The content of `backup.json`, the first file in a backup's tar archive."""

    format: int
    qaexchange: str  # the version that wrote it


class MemberDigest(msgspec.Struct, frozen=True):
    name: str
    size: int
    sha256: str


class SnapshotEntry(msgspec.Struct, frozen=True):
    """One snapshot in a backup."""

    name: str
    index: int
    term: int
    state_hash: str


class Manifest(msgspec.Struct, frozen=True):
    """The metadata of a backup."""

    format: int
    qaexchange: str
    cluster: str
    node: str
    created_ns: int  # by the node's clock
    snapshots: list[SnapshotEntry]  # newest first; empty if the log starts at entry 1
    log_first: int  # greater than `log_last` if there are no entries
    log_last: int
    index: int  # index, term, time and hash of the state at the end of the log
    term: int
    time_ns: int
    state_hash: str
    parts: list[str]  # parts other than snapshots and log
    members: list[MemberDigest]
    previous_hash: str | msgspec.UnsetType = msgspec.UNSET  # in a log segment: the state hash before its first entry
    ships_log: bool | msgspec.UnsetType = msgspec.UNSET  # set if a store may have later entries; since 0.20.0


class Packer:
    """A serializer that builds a backup's tar archive file by file. The caller must write the returned bytes in
    order.
    """

    def __init__(self) -> None:
        self._whole = hashlib.sha256()
        self._members: list[MemberDigest] = []
        self._name = ""
        self._size = self._left = 0
        self._member = hashlib.sha256()
        self._position = 0  # log position of the next record

    @property
    def members(self) -> list[MemberDigest]:
        """The name, size and checksum of each file written to the tar archive so far."""
        return list(self._members)

    def begin(self, name: str, size: int) -> bytes:
        """Start a file of `size` bytes in the tar archive and return its header. Pass its content to `feed`."""
        assert self._left == 0, f"{self._name} is incomplete"
        self._name, self._size, self._left = name, size, size
        self._member = hashlib.sha256()
        head = _head(name, size)
        self._whole.update(head)
        return head if size else head + self._end()

    def feed(self, data: bytes) -> bytes:
        """Add `data` to the current file of the tar archive. Return the bytes to write, padded if the file is
        complete.
        """
        assert len(data) <= self._left
        self._member.update(data)
        self._whole.update(data)
        self._left -= len(data)
        return data if self._left else data + self._end()

    def file(self, name: str, data: bytes) -> bytes:
        """Return the bytes of one complete file in the tar archive: header, content and padding."""
        return self.begin(name, len(data)) + (self.feed(data) if data else b"")

    def entries(self, entries: list[LogEntryRecord]) -> bytes:
        """Serialize Raft log entries as one file of the backup's tar archive, and return the bytes to write."""
        data = bytearray()
        for entry in entries:
            payload = encode_entry(entry.index, entry.term, entry.command)
            data += record.frame(self._position + len(data), ENTRY, payload)
        self._position += len(data)
        return self.file(f"{LOG}{entries[0].index:020d}.log", bytes(data))

    def finish(self, manifest: Manifest) -> bytes:
        """Return the final bytes of the backup: the manifest, the overall checksum (the seal) and the tar end
        marker.
        """
        data = self.file(MANIFEST, msgspec.json.format(msgspec.json.encode(manifest)))
        return data + _seal(self._whole.hexdigest())

    def _end(self) -> bytes:
        self._members.append(MemberDigest(self._name, self._size, self._member.hexdigest()))
        padding = bytes(-self._size % _BLOCK)
        self._whole.update(padding)
        return padding


def _head(name: str, size: int) -> bytes:
    info = tarfile.TarInfo(name)
    info.size = size
    info.mode = 0o600
    return info.tobuf(tarfile.PAX_FORMAT)


def _seal(digest: str) -> bytes:
    text = digest.encode()
    return _head(SEAL, len(text)) + text + bytes(-len(text) % _BLOCK) + _END


_SEALED_BYTES: Final = len(_seal("0" * 64))


class SealCheck:
    """A checker that verifies a streamed backup against its seal, the SHA-256 checksum stored at the end of the
    file.
    """

    def __init__(self) -> None:
        self._whole = hashlib.sha256()
        self._end = b""

    def feed(self, data: bytes) -> None:
        data = self._end + data
        sealed = max(0, len(data) - _SEALED_BYTES)
        self._whole.update(data[:sealed])
        self._end = data[sealed:]

    def holds(self) -> bool:
        """Return whether the backup's bytes match the checksum at its end (the seal). Call this after the last
        `feed`.
        """
        return self._end == _seal(self._whole.hexdigest())


class Archive:
    """A verified backup file."""

    def __init__(self, path: Path, manifest: Manifest, places: dict[str, tuple[int, int]]) -> None:
        self.path = path
        self.manifest = manifest
        self._places = places  # member name -> offset in the file, size

    def snapshots(self) -> list[Snapshot]:
        """Return the snapshots, newest first. Raises BackupError if one fails verification."""
        found = []
        for entry in self.manifest.snapshots:
            offset, size = self._places[entry.name]
            try:
                snapshot = snapshot_store.verify(self.path, entry.name.removeprefix(SNAPSHOTS), start=offset, size=size)
            except StorageError as error:
                raise BackupError(f"{entry.name}, offset {offset}: {error}") from error
            found.append(snapshot)
        return found

    def entries(self, first: int, last: int) -> Iterator[LogEntryRecord]:
        """Yield the entries `first` to `last`, reading one chunk at a time. Raises BackupError."""
        position, due = 0, self.manifest.log_first
        for name, (offset, size) in sorted(self._places.items()):
            if not name.startswith(LOG) or due > last:
                continue
            records, fault = record.scan(self._read(offset, size), position)
            for item in records:
                place = f"{self.path}, {name}, offset {offset + item.position - position}"
                try:
                    found = decode_entry(item.payload)
                except ValueError as error:
                    raise BackupError(f"{place}: {error}") from error
                if found.index != due:
                    raise BackupError(
                        f"{place}: found entry {found.index}, expected {due}; the backup was written incorrectly, "
                        "report this as a bug to the qaexchange maintainers"
                    )
                if first <= due <= last:
                    yield found
                due += 1
            if fault is not None:
                raise BackupError(
                    f"{self.path}, log file {name}, offset {offset + fault.offset}: this backup contains an invalid "
                    f"log record ({fault.reason}). Use another backup, and send this message to the qaexchange "
                    "maintainers as a bug report"
                )
            position += size
        if due <= last:
            raise BackupError(
                f"{self.path}: the backup's log ends with entry {due - 1}; {last} was requested, so choose an earlier "
                "entry or a newer backup"
            )

    def part(self, name: str) -> list[tuple[str, int, int]]:
        """Return the relative name, offset and size of each file in the backup's directory `name`, such as
        `history`.
        """
        prefix = f"{name}/"
        return [
            (member.removeprefix(prefix), *place)
            for member, place in sorted(self._places.items())
            if member.startswith(prefix)
        ]

    def chunks(self, name: str) -> Iterator[bytes]:
        """Yield the content of a file in the backup, or nothing if it has no such file. Raises OSError."""
        offset, size = self._places.get(name, (0, 0))
        for start in range(0, size, CHUNK_BYTES):
            yield self._read(offset + start, min(CHUNK_BYTES, size - start))

    def extract(self, part: str, directory: Path) -> None:
        """Extract the backup's directory `part`, such as `history`, into a new directory without fsync. Raises
        OSError.
        """
        directory.mkdir(mode=0o700)
        for name, offset, size in self.part(part):
            path = directory / name
            if Path(name).is_absolute() or ".." in Path(name).parts:
                raise BackupError(
                    f"{self.path}: {part}/{name} points outside its directory; the backup was modified by hand"
                )
            path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with self.path.open("rb") as source, path.open("xb") as file:
                source.seek(offset)
                while size and (chunk := source.read(min(CHUNK_BYTES, size))):
                    file.write(chunk)
                    size -= len(chunk)

    def _read(self, offset: int, size: int) -> bytes:
        with self.path.open("rb") as file:
            file.seek(offset)
            return file.read(size)


def open_archive(path: Path) -> Archive:
    """Open a backup and verify all of it. Blocks. Raises BackupError, naming the damaged member and its offset."""
    try:
        with path.open("rb") as file:
            size = os.fstat(file.fileno()).st_size
            _check_format(path, file.read(2 * _BLOCK))
            sealed = size - _SEALED_BYTES
            whole = hashlib.sha256()
            file.seek(0)
            left = max(sealed, 0)
            while left and (chunk := file.read(min(CHUNK_BYTES, left))):
                whole.update(chunk)
                left -= len(chunk)
            intact = sealed > 0 and file.read() == _seal(whole.hexdigest())
        return _opened(path, intact)
    except OSError as error:
        raise BackupError(f"{path}: cannot be read: {error.strerror or error}") from error


def _check_format(path: Path, beginning: bytes) -> None:
    """Raise BackupError unless the file starts like a backup in a supported format. This does not check for damage,
    which is reported later with its offset.
    """
    try:
        head = tarfile.TarInfo.frombuf(beginning[:_BLOCK], "utf-8", "strict")
        found = msgspec.json.decode(beginning[_BLOCK : _BLOCK + head.size], type=FormatFile)
    except tarfile.HeaderError, msgspec.MsgspecError, UnicodeDecodeError:
        if not beginning.startswith(FORMAT_FILE.encode()):
            raise BackupError(f"{path}: not a qaexchange backup: it does not begin with {FORMAT_FILE}") from None
        return
    if head.name == FORMAT_FILE and found.format > FORMAT:
        raise BackupError(
            f"{path}: a backup of format {found.format}, written by qaexchange {found.qaexchange}; a later release is "
            f"needed: this is {RELEASE}, which reads format {FORMAT}. Use the release that wrote it, or one after it"
        )


def _opened(path: Path, intact: bool) -> Archive:
    """Open the backup if its overall checksum matched (`intact`). Otherwise locate the damage and raise BackupError."""
    places: dict[str, tuple[int, int]] = {}
    try:
        with tarfile.open(path, "r:") as tar:
            for member in tar:
                places[member.name] = (member.offset_data, member.size)
    except tarfile.TarError as error:
        last = max((offset + size for offset, size in places.values()), default=0)
        if not _has_end(path):
            raise BackupError(f"{path}: ends early, after offset {last}: {_CUT}") from error
        raise BackupError(f"{path}, after offset {last}: {error}; {_ADVICE}") from error
    if MANIFEST not in places or SEAL not in places:
        what = f"ends inside {list(places)[-1]}" if places else "is empty"
        raise BackupError(f"{path}: {what}: {_CUT}")
    offset, size = places[MANIFEST]
    with path.open("rb") as file:
        file.seek(offset)
        data = file.read(min(size, MANIFEST_BYTES_MAX))
        try:
            manifest = msgspec.json.decode(data, type=Manifest)
        except (msgspec.MsgspecError, UnicodeDecodeError) as error:
            raise BackupError(f"{path}, {MANIFEST}, offset {offset}: {error}; {_ADVICE}") from error
        if not intact:
            for listed in manifest.members:
                _check_member(path, listed, places.get(listed.name))
            raise BackupError(
                f"{path}: the overall checksum is wrong: the backup's tar headers, padding, manifest or checksum "
                f"were changed; {_ADVICE}"
            )
    sizes = {member.name: member.size for member in manifest.members}
    if sizes != {name: place[1] for name, place in places.items() if name not in (MANIFEST, SEAL)}:
        odd = sorted(sizes.keys() ^ (places.keys() - {MANIFEST, SEAL}))
        raise BackupError(
            f"{path}: the files in the backup differ from its manifest: {', '.join(odd)}; it was modified by hand, "
            "so use an unmodified copy"
        )
    return Archive(path, manifest, places)


def _has_end(path: Path) -> bool:
    """Return whether the file ends with a tar end-of-archive marker."""
    with path.open("rb") as file:
        file.seek(-min(len(_END), path.stat().st_size), os.SEEK_END)
        return file.read() == _END


def _check_member(path: Path, member: MemberDigest, place: tuple[int, int] | None) -> None:
    if place is None:
        raise BackupError(f"{path}: {member.name} is missing; {_ADVICE}")
    digest = hashlib.sha256()
    with path.open("rb") as file:
        file.seek(place[0])
        left = place[1]
        while left and (chunk := file.read(min(CHUNK_BYTES, left))):
            digest.update(chunk)
            left -= len(chunk)
    if left or place[1] != member.size or digest.hexdigest() != member.sha256:
        where = f"{path}, {member.name}, offset {place[0]} to {sum(place)}"
        raise BackupError(f"{where}: its content does not match the checksum in the manifest; {_ADVICE}")


_CUT: Final = "the backup is incomplete; make it again, or use another one"
_ADVICE: Final = "the file was damaged after it was made: keep it, check the disk, and use another copy"
