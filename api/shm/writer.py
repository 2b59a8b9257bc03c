"""Writes the shared-memory file that `qaexchange.market_file` defines and reads.

The cost to the node does not depend on the number of readers, because the kernel wakes them. The file is fully
allocated at creation, so a full disk cannot break a later write.
"""

from __future__ import annotations

import fcntl
import mmap
import os
import time
import zlib
from pathlib import Path
from typing import Final

from qaexchange.market_file import (
    BEAT_AT,
    BYTE_LOCK,
    END_AT,
    FILE_BYTES,
    HEAD_BYTES,
    MAGIC,
    NUMBER,
    PASSIVE_LOCK_AT,
    RECORD,
    RECORD_BYTES_MAX,
    RING_BYTES,
    SUFFIX,
    padded,
)

FILE_MODE: Final = 0o644  # the directory's permissions control access
DIRECTORY_MODE: Final = 0o750  # used if the directory is created here


class MarketFile:
    """The shared-memory file in which a node publishes market data.

    Creating it replaces any leftover file, and raises OSError on failure.
    """

    def __init__(self, directory: Path, node: str) -> None:
        self.path = directory / f"{node}{SUFFIX}"
        self._end = 0
        self._published_end = 0
        self._fd, self._map = _create_file(self.path)

    def keep(self) -> None:
        """Recreate the shared-memory file if it was deleted, which some systems do at logout. Raises OSError."""
        if not os.fstat(self._fd).st_nlink:
            self._retire()
            self._fd, self._map = _create_file(self.path)
            self._end = self._published_end = 0

    def is_read(self) -> bool:
        """Return True if any process is reading the shared-memory file.

        Each reader holds a lock, which the kernel releases when the reader exits.
        """
        wanted = BYTE_LOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, PASSIVE_LOCK_AT, 1, 0)
        obstacle, *_ = BYTE_LOCK.unpack(fcntl.fcntl(self._fd, fcntl.F_GETLK, wanted))
        return obstacle != fcntl.F_UNLCK or self.has_active_reader()

    def has_active_reader(self) -> bool:
        """Return True if a reader wants every contract quoted, because it subscribes to none on a socket."""
        try:
            fcntl.flock(self._fd, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        fcntl.flock(self._fd, fcntl.LOCK_UN)
        return False

    def append(self, topic: bytes, message: bytes) -> None:
        """Append a market data record to shared memory. Readers see it after the next call of `publish`.

        A record that is too large is replaced by a marker for lost data.
        """
        length = len(topic) + len(message)
        if length > RECORD_BYTES_MAX - RECORD.size:
            self.mark_gap()
            return
        content = topic + message
        at = HEAD_BYTES + self._end % RING_BYTES
        self._map[at : at + RECORD.size + length] = (
            RECORD.pack(self._end, zlib.crc32(content), len(topic), len(message)) + content
        )
        self._end += padded(length)

    def mark_gap(self) -> None:
        """Append a marker that tells readers that data was lost."""
        self.append(b"", b"")

    def publish(self) -> None:
        """Make the appended records visible, and wake the readers."""
        if self._published_end != self._end:
            self._published_end = self._end
            os.pwrite(self._fd, NUMBER.pack(self._end), END_AT)  # a write through the mapping would notify no reader

    def beat(self) -> None:
        """Write a heartbeat, which shows readers that this node is up to date."""
        NUMBER.pack_into(self._map, BEAT_AT, time.monotonic_ns())

    def close(self) -> None:
        """Delete the shared-memory file, and signal its readers to stop using it."""
        self.path.unlink(missing_ok=True)
        self._retire()

    def _retire(self) -> None:
        NUMBER.pack_into(self._map, BEAT_AT, 0)
        os.pwrite(self._fd, NUMBER.pack(self._end), END_AT)
        self._map.close()
        os.close(self._fd)


def _create_file(path: Path) -> tuple[int, mmap.mmap]:
    """Create and allocate an empty file under a temporary name, then rename it into place."""
    try:
        path.parent.mkdir()
        path.parent.chmod(DIRECTORY_MODE)  # regardless of the umask
    except FileExistsError:
        _require_no_writer(path)
    new = path.with_suffix(".new")
    new.unlink(missing_ok=True)
    fd = os.open(new, os.O_RDWR | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC)
    try:
        os.fchmod(fd, FILE_MODE)
        fcntl.lockf(fd, fcntl.LOCK_EX | fcntl.LOCK_NB, PASSIVE_LOCK_AT)
        os.posix_fallocate(fd, 0, FILE_BYTES)
        records = mmap.mmap(fd, FILE_BYTES)
        records[: len(MAGIC)] = MAGIC
        new.rename(path)
    except BaseException:
        os.close(fd)
        new.unlink(missing_ok=True)
        raise
    return fd, records


def _require_no_writer(path: Path) -> None:
    """Raise BlockingIOError if another running node is writing the shared-memory file."""
    try:
        with path.open("r+b") as left:
            fcntl.lockf(left, fcntl.LOCK_EX | fcntl.LOCK_NB, PASSIVE_LOCK_AT)
    except FileNotFoundError:
        pass
    except BlockingIOError as error:
        raise BlockingIOError(
            error.errno, "a running node of another cluster is writing this file", str(path)
        ) from None
