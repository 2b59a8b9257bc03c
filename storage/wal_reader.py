"""A read-only WAL reader that can follow a log while another thread or process writes it.

It takes no lock and returns only complete records, in order. Each `read` continues where the previous one ended. The
records may not be durable yet, so a power loss can undo them.

**End of a segment.** A segment counts as complete only if the next one was published *before* this one was read,
because a segment is published only after all earlier ones are complete (`storage.wal`). Until then the reader waits for
the rest of a partial record. Seals are not returned. A record being written can look corrupt, so a fault other than a
torn write is reported as damage only if it is unchanged at the next call.

**Pruning** deletes whole segments, oldest first. The reader finishes its open file, and raises `Overtaken` if the next
one is gone.
"""

from __future__ import annotations

from pathlib import Path

from storage import record, wal
from storage.errors import Damaged, StorageError, WriteFailed
from storage.record import Fault, Record
from storage.system import os
from storage.wal import Segment

PIECE_BYTES = 1024 * 1024  # read size; grows for larger records
_PIECE_BYTES_MAX = 2 * record.PAYLOAD_BYTES_MAX
_FIRST_BYTES = 512  # enough for the first record of a segment


class Overtaken(StorageError):
    """Raised when the writer has deleted WAL segments that a reader had not read yet."""

    def __init__(self, directory: Path, wanted: int, oldest: int) -> None:
        super().__init__(
            f"{directory}: segment {wanted} was pruned before it was read; the oldest one now is {oldest}. Read the "
            "log from its beginning again"
        )
        self.wanted = wanted
        self.oldest = oldest


class WalReader:
    """Reads the write-ahead log in `directory` once, from its oldest segment on. Not thread-safe."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._fd = -1
        self._number = -1  # number of the open segment
        self._begins: int | None = None  # its expected start position, from the previous segment
        self._segment: Segment | None = None  # set once the segment's header has been read
        self._offset = 0  # offset of the next record in the segment
        self._sealed = False  # the reader has reached the segment's seal
        self._suspect: tuple[int, Fault] | None = None  # segment and fault of a record that may still be in flight
        self.tail: Fault | None = None  # the fault after the last record, if `read` returned nothing

    def __enter__(self) -> WalReader:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        if self._fd >= 0:
            os.close(self._fd)
            self._fd = -1

    def read(self) -> list[tuple[Record, Segment]]:
        """Return the next batch of WAL records, or an empty list at the current end of the log. In that case `tail`
        describes the incomplete last record, if any.

        Raises Damaged, UnknownFormat, Overtaken, or WriteFailed if the disk cannot be read. The reader does not advance
        then.
        """
        if self._fd < 0 and not self._open_oldest():
            return []
        while True:
            newest = max(self._numbers(), default=self._number)  # list first: a segment with a successor is complete
            segment = self._segment
            if segment is None:
                path = wal.path_of(self._directory, self._number)
                segment = self._segment = wal.segment_of(path, self._number, self._pread(_FIRST_BYTES, 0), self._begins)
            if records := self._next(segment):
                self.tail = None
                return [(item, segment) for item in records]
            if self.tail is not None and (newest > self._number or self._same_fault_as_before(self.tail)):
                raise Damaged(segment.path, self.tail.offset, self.tail.reason)
            if newest <= self._number:
                self._check_next_exists(segment)
                return []
            self._open(self._number + 1, segment.start + self._offset)

    def skip(self) -> bool:
        """Continue with the next WAL segment after a damaged or missing one. Return False if there is no later one."""
        later = [number for number in self._numbers() if number > self._number]
        if later:
            self._open(later[0], None)
        return bool(later)

    def _next(self, segment: Segment) -> list[Record]:
        """Return the next batch of records from the current WAL segment file."""
        start = self._offset - self._offset % record.SECTOR
        size = PIECE_BYTES
        while True:
            data = self._pread(size, start)
            records, fault = record.scan(data, segment.start + start, self._offset - start)
            if records or fault is None or not fault.torn or len(data) < size or size >= _PIECE_BYTES_MAX:
                break
            size *= 2  # the buffer ends inside a record
        first = self._offset == 0
        if first and (records or fault is None):
            wal.check_first(segment, records)
        seal = records.pop() if len(records) > first and wal.is_seal(records[-1]) else None
        if records:
            self._offset = records[-1].end - segment.start
            return (records[1:] or self._next(segment)) if first else records
        self._sealed = seal is not None  # do not advance past the seal: a restarting writer may truncate it
        self.tail = None if fault is None else Fault(start + fault.offset, fault.torn, fault.reason)
        return []

    def _check_next_exists(self, segment: Segment) -> None:
        """Raise Damaged if the next WAL segment, which must exist after a finished one, is missing in two consecutive
        calls.

        The temporary file name is checked first, so that a segment renamed between the two checks is still found.
        """
        following = wal.path_of(self._directory, self._number + 1)
        temporary = (name(self._directory, self._number + 1) for name in (wal.unpublished, wal.marker))
        if not self._sealed or any(path.exists() for path in temporary) or following.exists():
            return
        self.tail = Fault(
            self._offset, False, f"this log segment is complete, but the next one, {following.name}, is missing"
        )
        if self._same_fault_as_before(self.tail):
            raise Damaged(
                following,
                0,
                f"the segment is missing: the previous log segment, {segment.path.name}, says that it follows",
            )

    def _same_fault_as_before(self, fault: Fault) -> bool:
        """Return whether the previous read found the same invalid record. If so, it is damage rather than a write in
        progress.
        """
        found = (self._number, fault)
        before, self._suspect = self._suspect, found
        return not fault.torn and before == found

    def _open_oldest(self) -> bool:
        while numbers := self._numbers():
            try:
                self._open(numbers[0], None)
            except Overtaken:
                continue  # pruned after it was listed
            return True
        return False

    def _open(self, number: int, begins: int | None) -> None:
        """Open the WAL segment file `number`. If `begins` is given, the segment must start at that byte position of the
        log.
        """
        path = wal.path_of(self._directory, number)
        try:
            fd = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
        except FileNotFoundError:
            numbers = self._numbers()
            if not numbers or numbers[0] < number:
                raise Damaged(path, 0, "the segment is missing") from None
            raise Overtaken(self._directory, number, numbers[0]) from None
        except OSError as error:
            raise WriteFailed(path, "open", error) from error
        self.close()
        self._fd, self._number, self._begins = fd, number, begins
        self._segment, self._offset, self._sealed, self.tail = None, 0, False, None

    def _pread(self, size: int, offset: int) -> bytes:
        try:
            return os.pread(self._fd, size, offset)
        except OSError as error:
            raise WriteFailed(wal.path_of(self._directory, self._number), "read", error) from error

    def _numbers(self) -> list[int]:
        """Return the numbers of the WAL segment files, oldest first, ignoring those that still have a temporary
        name.
        """
        try:
            names = [path.name for path in self._directory.iterdir()]
        except OSError as error:
            raise WriteFailed(self._directory, "listing", error) from error
        stems = (name.removesuffix(".wal") for name in names if name.endswith(".wal"))
        return sorted(int(stem) for stem in stems if stem.isdecimal())
