"""Stores the files of recorded market data in a directory on one node. All methods block."""

from __future__ import annotations

import threading
import time
from collections.abc import Collection
from contextlib import suppress
from pathlib import Path
from typing import Final

from node.prices.playback import files
from node.prices.playback.files import BadFile
from storage import files as storage_files
from storage.errors import StorageError

DIRECTORY: Final = "recordings"  # in the node's data directory
BYTES_MAX: Final = 4 * 2**30
UNUSED_KEPT_S: Final = 3_600  # a younger file may belong to a recording that is still being uploaded


class Store:
    """A directory with the files of recorded market data, each named by the SHA-256 of its content."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._bytes: int | None = None
        self._lock = threading.Lock()

    def read(self, digest: str) -> bytes | None:
        """Return a file's content, or None if it is missing or damaged."""
        try:
            data = (self.directory / digest).read_bytes()
        except OSError:
            return None
        return data if files.digest_of(data) == digest else None

    def write(self, data: bytes) -> str:
        """Store a file durably and return its name. Raises BadFile if there is no room for it."""
        digest = files.digest_of(data)
        try:
            with self._lock:
                self._write(digest, data)
        except (OSError, StorageError) as error:
            raise BadFile(f"cannot write to {self.directory}: {error}") from error
        return digest

    def _write(self, digest: str, data: bytes) -> None:
        if self.read(digest) is not None:
            (self.directory / digest).touch()
            return
        self.directory.mkdir(parents=True, exist_ok=True)
        if self._bytes is None:
            self._bytes = sum(path.stat().st_size for path in self.directory.iterdir())
        if self._bytes + len(data) > BYTES_MAX:
            raise BadFile(f"{self.directory} is full: a node keeps at most {BYTES_MAX // 2**30} GiB of recordings")
        storage_files.replace(self.directory / digest, data)
        self._bytes += len(data)

    def prune(self, used: Collection[str]) -> None:
        """Delete the recording files that are not listed in `used`, unless they were written recently."""
        with self._lock, suppress(OSError):
            self._bytes = None
            for path in self.directory.iterdir():
                if path.name not in used and path.stat().st_mtime < time.time() - UNUSED_KEPT_S:
                    path.unlink()
