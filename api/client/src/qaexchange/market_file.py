"""Format and reader of the shared-memory file in which a node publishes market data to local programs.

One node writes the file (`api.shm.writer`). Any number of readers map it read-only, and the node never waits for them.

A header is followed by a ring buffer of records. Each has a topic (`tick SHFE.cu2701`) and a JSON message in `/ws`
format. A record's position is the total number of bytes written before it, and its offset is that position modulo
`RING_BYTES`. A record that crosses the end of the ring continues into spare space after it. New records overwrite the
oldest, whether or not they have been read.

The node publishes only while the file has a reader. A reader holds a shared `flock`, which on the leader also makes the
simulated market quote every contract. A passive reader, which does not, holds a read lock (`fcntl`) on the byte
`PASSIVE_LOCK_AT` instead.
"""

from __future__ import annotations

import ctypes
import mmap
import os
import struct
import time
import zlib
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import trio

SUFFIX: Final = ".market"
MAGIC: Final = b"qaxmkt\x00\x01"
RING_BYTES: Final = 16 * 1024 * 1024
RECORD_BYTES_MAX: Final = 1024 * 1024
ALIGNMENT: Final = 8
HEAD_BYTES: Final = 4_096
FILE_BYTES: Final = HEAD_BYTES + RING_BYTES + RECORD_BYTES_MAX

NUMBER: Final = struct.Struct("Q")  # native byte order, so that reads and writes are atomic
END_AT: Final = 8  # header offset of the next record's position
BEAT_AT: Final = 16  # header offset of the node's heartbeat (CLOCK_MONOTONIC, ns)
RECORD: Final = struct.Struct("=QIII")  # position, CRC-32 of the content, topic length, message length

PASSIVE_LOCK_AT: Final = 1  # the writer locks the byte before it; until release 0.16.0 it locked the whole file
BYTE_LOCK: Final = struct.Struct("hhqqi4x")  # Linux's `struct flock`: type, whence, start, length, process id

STALE_S: Final = 1.0  # without a heartbeat for this long, the node is down, stalled, behind or partitioned
POLL_S: Final = 0.002  # polling interval if inotify is unavailable


class Missed(Exception):
    """The reader missed market data in the shared-memory file: records were overwritten, or the node skipped some."""


class MarketFile:
    """A reader of a node's shared-memory market data file. It returns only records written after it was opened.

    Raises OSError if the file cannot be read, and ValueError if its format is wrong.
    """

    def __init__(self, path: Path, *, passive: bool = False) -> None:
        import fcntl  # not available on Windows, where the client uses only the socket

        self.path = path
        self._fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        self._map: mmap.mmap | None = None
        self._notices: int | None = None
        try:
            if not (passive and _lock_passively(self._fd)):
                fcntl.flock(self._fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
            if os.fstat(self._fd).st_size != FILE_BYTES:
                raise ValueError(f"{path} is not a market data file that this release can read")
            self._map = mmap.mmap(self._fd, FILE_BYTES, prot=mmap.PROT_READ)
            if self._map[: len(MAGIC)] != MAGIC:
                raise ValueError(f"{path} is not a market data file that this release can read")
            self._notices = _inotify_watch(self._fd)
            self._place = self._number(END_AT)
        except BaseException:
            self.close()
            raise

    @property
    def alive(self) -> bool:
        """True if the node's heartbeat is recent, meaning that its market data is current."""
        return time.monotonic_ns() - self._number(BEAT_AT) < STALE_S * 1e9

    def read(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield the topic and message of each new market data record.

        Raises Missed if records were lost; the next call continues after them.
        """
        records = self._map
        assert records is not None
        end = self._number(END_AT)
        while self._place < end:
            at = HEAD_BYTES + self._place % RING_BYTES
            place, checksum, topic_bytes, message_bytes = RECORD.unpack_from(records, at)
            length = topic_bytes + message_bytes
            at += RECORD.size
            content = records[at : at + length] if place == self._place and length <= RECORD_BYTES_MAX else b""
            if place != self._place or zlib.crc32(content) != checksum:
                # The record was overwritten, possibly during the copy, or is not fully visible to this core yet.
                end = self._number(END_AT)
                if end - self._place <= RING_BYTES - RECORD_BYTES_MAX:
                    return
                self._place = end
                raise Missed
            self._place += padded(length)
            if not topic_bytes:
                raise Missed
            yield content[:topic_bytes], content[topic_bytes:]

    async def wait(self) -> None:
        """Wait until the shared-memory file may have new market data records."""
        if self._notices is None:
            await trio.sleep(POLL_S)
            return
        await trio.lowlevel.wait_readable(self._notices)
        os.read(self._notices, 65_536)  # drain the notifications; their number is irrelevant

    def close(self) -> None:
        """Release the file."""
        if self._notices is not None:
            os.close(self._notices)
        if self._map is not None:
            self._map.close()
        os.close(self._fd)

    def _number(self, at: int) -> int:
        assert self._map is not None
        number: int = NUMBER.unpack_from(self._map, at)[0]
        return number


def padded(length: int) -> int:
    """Return the size that `length` bytes of content take in the market data file, with record header and padding."""
    return (RECORD.size + length + ALIGNMENT - 1) // ALIGNMENT * ALIGNMENT


def newest(path: Path, *, passive: bool = False) -> MarketFile | None:
    """Open the market data file of a running node, or return None if there is none.

    `path` is the file, or a directory of such files. Raises OSError or ValueError like `MarketFile`.
    """
    for candidate in sorted(path.glob(f"*{SUFFIX}")) if path.is_dir() else [path]:
        try:
            found = MarketFile(candidate, passive=passive)
        except (FileNotFoundError, BlockingIOError):  # missing, or the node is checking for readers right now
            continue
        if found.alive:
            return found
        found.close()
    return None


def _lock_passively(fd: int) -> bool:
    """Announce a passive reader. Return False if the node or the system is too old for that."""
    import fcntl

    lock = BYTE_LOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, PASSIVE_LOCK_AT, 1, 0)
    try:
        fcntl.fcntl(fd, fcntl.F_OFD_SETLK, lock)  # unlike `lockf`, it outlasts the process's other readers
    except (AttributeError, OSError):
        return False
    return True


_IN_MODIFY: Final = 2


def _inotify_watch(fd: int) -> int | None:
    """Return an inotify descriptor that becomes readable when the file is written.

    Return None on systems other than Linux, or if the user's inotify limit has been reached.
    """
    library = ctypes.CDLL(None, use_errno=True)
    if not hasattr(library, "inotify_init1"):
        return None
    notices: int = library.inotify_init1(os.O_NONBLOCK | os.O_CLOEXEC)
    if notices < 0:
        return None
    if library.inotify_add_watch(notices, f"/proc/self/fd/{fd}".encode(), _IN_MODIFY) < 0:
        os.close(notices)
        return None
    return notices
