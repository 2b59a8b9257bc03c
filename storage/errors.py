"""Storage exceptions.

    StorageError
    ├── DirectoryInUse   another process holds the data directory
    ├── Damaged          a file is corrupt; the message names the file, the offset and the remedy
    │   └── DamagedHistory  a corrupt file that can be rebuilt
    ├── UnknownFormat    a later release wrote the file; nothing was changed
    ├── ViewExpired      a history view was held for too long
    ├── TooManyViews     the limit of open history views is reached
    └── WriteFailed      a write or sync failed; the node must stop acknowledging writes (fail-stop)

`LaterFormat` is the ValueError that decoders raise instead of UnknownFormat, because they do not know the file.
"""

from __future__ import annotations

import errno
from pathlib import Path

from storage.release import RELEASE


class StorageError(Exception):
    """Base class of storage errors."""


class DirectoryInUse(StorageError):
    """Another process holds the lock of this data directory."""

    def __init__(self, path: Path) -> None:
        super().__init__(f"{path} is in use by another process; stop that one, or give this node its own directory")
        self.path = path


class Damaged(StorageError):
    """Raised when a file is corrupt, and the damage cannot be explained by a write that a crash interrupted."""

    advice = (
        "Do not edit or delete the file: records after this offset may have been acknowledged. Keep a copy, move "
        "the data directory away and bring the node back as a new member."
    )

    def __init__(self, path: Path, offset: int, reason: str) -> None:
        super().__init__(f"{path}, offset {offset}: {reason}. {self.advice}")
        self.path = path
        self.offset = offset
        self.reason = reason


class LaterFormat(ValueError):
    """The data is intact, but in a format that only a later release can read."""

    def __init__(self, found: str, known: str) -> None:
        super().__init__(f"{found}; a later release of qaexchange is needed: this is {RELEASE}, which reads {known}")
        self.found = found
        self.known = known


class UnknownFormat(StorageError):
    """A file is intact, but this release cannot read its format. Nothing was changed."""

    def __init__(self, path: Path, found: str, known: str) -> None:
        super().__init__(
            f"{path}: {LaterFormat(found, known)}. Start the release that wrote it, or one after it, on this data "
            "directory as it is: nothing was changed"
        )
        self.path = path


class DamagedHistory(Damaged):
    """An SSTable, archived day or manifest of the history is damaged. No acknowledged command is lost, because the
    history is derived from the log.
    """

    advice = (
        "Check the disk. A running node repairs its history automatically from the other nodes; `qaexchange history "
        "verify NODE_DIR` lists what is damaged or missing"
    )


class ViewExpired(StorageError):
    """Raised when a read view of the history is used after it was closed or has expired. Its files may be gone by
    then.
    """

    def __init__(self, index: int, seconds: float) -> None:
        super().__init__(
            f"the history view at log entry {index} is closed, or older than {seconds:g} s and has expired; try again"
        )
        self.index = index


class TooManyViews(StorageError):
    """Raised when too many read views of the history are open. Each view pins files on disk and row versions in
    memory.
    """

    def __init__(self, limit: int) -> None:
        super().__init__(f"the limit of {limit} open history views is reached; try again when a query has finished")
        self.limit = limit


class WriteFailed(StorageError):
    """A write or sync failed.

    After a failed fsync the kernel may drop the dirty pages and report success the next time ("fsyncgate", 2018), so
    the operation is never retried on the same file. If `disk_full` is set, it may be retried with new files once space
    is free.
    """

    def __init__(self, path: Path, action: str, cause: OSError) -> None:
        super().__init__(f"{path}: {action} failed: {cause.strerror or cause}; check the disk, then restart this node")
        self.path = path
        self.action = action
        self.disk_full = cause.errno in (errno.ENOSPC, errno.EDQUOT)
