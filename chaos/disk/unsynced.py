"""A model of power loss: undo logs for unsynced pages and directory entries.

Changes reach the directory immediately, as they would the page cache. The old content is kept until a sync, and a power
loss restores it. As on Linux:

* After a failed sync, a page is clean but not on disk, and later syncs skip it unless it is written again
  ("fsyncgate").
* Pages can reach the disk without a sync: the oldest do beyond `PAGES_MAX`, and a power loss may keep any part of the
  rest (`torn`).

The model is stricter than most file systems, as POSIX allows: only a directory sync makes a name durable.
"""

from __future__ import annotations

import os
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

PAGE: Final = 4_096
SECTOR: Final = 512  # the unit of atomic writes
PAGES_MAX: Final = 65_536  # unsynced pages tracked per disk: 256 MiB


@dataclass(slots=True)
class _File:
    """The unsynced changes of one file, shared by all of its hard links. `before` holds the last synced content of each
    changed page.
    """

    descriptor: int  # a private descriptor that survives unlinking
    size: int  # size on disk
    before: dict[int, bytes] = field(default_factory=dict)
    dirty: set[int] = field(default_factory=set)  # pages that the next sync writes


@dataclass(frozen=True, slots=True)
class _Name:
    """A file creation, deletion or rename that is not durable yet, because its directory has not been synced."""

    directory: Path
    undo: Callable[[], object]
    forget: Callable[[], object]


@dataclass(frozen=True, slots=True)
class Lost:
    """The number of file pages and directory entries that a simulated power loss discarded."""

    pages: int
    names: int


class Unsynced:
    """Tracks the unsynced changes in one directory, so that a simulated power loss can undo them. Not thread-safe."""

    def __init__(self, attic: Path) -> None:
        """Create empty undo logs. `attic` is an empty directory on the same file system, for deleted files that may be
        restored.
        """
        self._attic = attic
        self._kept = 0
        self._files: dict[int, _File] = {}  # by inode
        self._names: list[_Name] = []
        self.pages = 0  # unsynced pages

    # Content.

    def changing(self, descriptor: int, start: int, end: int) -> None:
        """Save the content of bytes `start` to `end` of an open file before they are overwritten, so that a simulated
        power loss can restore it.
        """
        file = self._file(descriptor)
        for page in range(start // PAGE, -(-end // PAGE)):
            if page not in file.before:
                file.before[page] = os.pread(file.descriptor, PAGE, page * PAGE)
                self.pages += 1
            file.dirty.add(page)
        while self.pages > PAGES_MAX:
            self._write_back()

    def resizing(self, descriptor: int, size: int) -> None:
        """Save an open file's content before it is resized, so that a simulated power loss can restore it."""
        self.changing(descriptor, size, max(size, os.fstat(descriptor).st_size))

    def synced(self, descriptor: int) -> None:
        """Mark a file's changes as durable, except for the pages that an earlier failed sync dropped."""
        file = self._files.get(os.fstat(descriptor).st_ino)
        if file is None:
            return
        file.size = os.fstat(file.descriptor).st_size
        for page in file.dirty:
            del file.before[page]
        self.pages -= len(file.dirty)
        file.dirty.clear()
        if not file.before:
            self._forget(file)

    def sync_failed(self, descriptor: int) -> None:
        """Mark the file's dirty pages as clean without writing them, as Linux does after a failed fsync."""
        file = self._files.get(os.fstat(descriptor).st_ino)
        if file is not None:
            file.dirty.clear()

    def _file(self, descriptor: int) -> _File:
        status = os.fstat(descriptor)
        file = self._files.get(status.st_ino)
        if file is None:
            own = os.open(f"/proc/self/fd/{descriptor}", os.O_RDWR | os.O_CLOEXEC)
            self._files[status.st_ino] = file = _File(own, status.st_size)
        return file

    def _write_back(self) -> None:
        """Treat the file that has had unsynced changes for longest as written to disk, as the kernel's writeback
        would.
        """
        file = next(iter(self._files.values()))
        if file.dirty:
            self.synced(file.descriptor)
        else:  # only pages from failed syncs remain; drop them to stay within the limit
            self.pages -= len(file.before)
            file.before.clear()
            self._forget(file)

    def _forget(self, file: _File) -> None:
        del self._files[os.fstat(file.descriptor).st_ino]
        os.close(file.descriptor)

    # Names.

    def made(self, path: Path) -> None:
        """Record the creation of a directory entry."""
        self._names.append(_Name(path.parent, lambda: self._keep(path), _nothing))

    def removing(self, path: Path) -> None:
        """Keep a file that is about to be deleted, so that a simulated power loss can restore it."""
        kept = self._attic / str(self._kept)
        self._kept += 1
        os.link(path, kept, follow_symlinks=False)
        self._names.append(_Name(path.parent, lambda: kept.rename(path), kept.unlink))

    def removed_directory(self, path: Path) -> None:
        self._names.append(_Name(path.parent, path.mkdir, _nothing))

    def renaming(self, old: Path, new: Path) -> None:
        """Record that a file is about to be renamed, so that a simulated power loss can undo it. The target `new` may
        already exist. Syncing its directory makes the rename durable.
        """
        if new.exists() or new.is_symlink():
            self.removing(new)
        self._names.append(_Name(new.parent, lambda: new.rename(old), _nothing))

    def directory_synced(self, directory: Path) -> None:
        for name in self._names:
            if name.directory == directory:
                name.forget()
        self._names = [name for name in self._names if name.directory != directory]

    def _keep(self, path: Path) -> None:
        """Move a deleted file or directory into a holding directory, from which a simulated power loss can restore
        it.
        """
        path.rename(self._attic / f"lost {self._kept}")
        self._kept += 1

    # Power loss.

    def lose(self, torn: random.Random | None = None) -> Lost:
        """Simulate a power loss by undoing all unsynced changes. The directory must no longer be in use.

        With `torn`, about half of the unsynced sectors survive.
        """
        pages = sum(len(file.before) for file in self._files.values())
        names = len(self._names)
        for file in self._files.values():
            survivors = [] if torn is None else list(_sectors(file, torn))
            for page, content in file.before.items():
                os.pwrite(file.descriptor, content.ljust(PAGE, b"\0"), page * PAGE)
            os.ftruncate(file.descriptor, file.size)
            for position, content in survivors:
                os.pwrite(file.descriptor, content, position)
            os.close(file.descriptor)
        for name in reversed(self._names):
            name.undo()
        self._files.clear()
        self._names.clear()
        return Lost(pages, names)


def _sectors(file: _File, torn: random.Random) -> Iterator[tuple[int, bytes]]:
    """Yield a random half of a file's unsynced sectors with their new content, to simulate a torn write."""
    for page in sorted(file.before):
        now = os.pread(file.descriptor, PAGE, page * PAGE)
        for start in range(0, len(now), SECTOR):
            if torn.random() < 0.5:
                yield page * PAGE + start, now[start : start + SECTOR]


def _nothing() -> None:
    pass
