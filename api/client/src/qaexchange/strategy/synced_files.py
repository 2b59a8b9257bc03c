"""Saves a live run's files without making its orders wait for the disk.

A save replaces its file at once, so it survives `kill -9`. A thread then syncs it, so that it also survives a power
cut. Saves that arrive during a sync share the next one.
"""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable
from contextlib import nullcontext, suppress
from pathlib import Path


class SyncedFiles:
    """The files of one run. The syncing thread calls `log` at its first failure."""

    def __init__(self, log: Callable[[str], None]) -> None:
        self._log = log
        self._changed = threading.Condition()
        self._unsynced: dict[Path, None] = {}  # oldest first
        self._is_syncing = False
        self._has_failed = False
        # Windows cannot replace or delete an open file, so there a save waits for a sync that is in progress.
        self._in_use = threading.Lock() if sys.platform == "win32" else nullcontext()

    def write(self, path: Path, content: bytes, temporary: Path) -> None:
        """Replace a file in one step. Raises OSError."""
        temporary.write_bytes(content)
        with self._in_use:
            temporary.replace(path)
        self._sync_later(path)

    def delete(self, path: Path) -> None:
        """Delete a file if it exists. Raises OSError."""
        with self._in_use:
            path.unlink(missing_ok=True)
        self._sync_later(path)

    def wait(self) -> None:
        """Wait until every save is on the disk."""
        with self._changed:
            self._changed.wait_for(lambda: not self._is_syncing)

    def _sync_later(self, path: Path) -> None:
        with self._changed:
            self._unsynced[path] = None
            if not self._is_syncing:
                threading.Thread(target=self._sync_all, name="file sync", daemon=True).start()
                self._is_syncing = True

    def _sync_all(self) -> None:
        while path := self._take_next():
            try:
                with suppress(FileNotFoundError), self._in_use:
                    _sync(path, os.O_RDWR)
            except OSError as error:
                self._warn_once(f"warning: cannot sync {path}: {error.strerror}; a power cut may lose it")
            with suppress(OSError):  # Windows and some file systems cannot sync a folder
                _sync(path.parent, os.O_RDONLY)

    def _warn_once(self, line: str) -> None:
        if not self._has_failed:
            self._has_failed = True
            with suppress(Exception):  # this thread must go on, or `wait` would never end
                self._log(line)

    def _take_next(self) -> Path | None:
        with self._changed:
            if not self._unsynced:
                self._is_syncing = False
                self._changed.notify_all()
                return None
            path = next(iter(self._unsynced))
            del self._unsynced[path]
            return path


def _sync(path: Path, flags: int) -> None:
    descriptor = os.open(path, flags)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
