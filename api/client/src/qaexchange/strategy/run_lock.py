"""A live run holds a lock, so that an identical run can tell it from one that has ended.

Each lock is one byte of a shared, empty file. The system releases it even after `kill -9`, and a strategy's child
processes do not inherit it. Such a lock belongs to a whole process, so this module keeps its threads apart.
"""

from __future__ import annotations

import os
import sys
import threading
import zlib
from contextlib import suppress
from pathlib import Path
from typing import Final

_MUTEX: Final = threading.Lock()
_DESCRIPTORS: Final[dict[Path, int]] = {}  # closing a second descriptor of a file would release all its locks
_HELD: Final[set[tuple[Path, str]]] = set()


def acquire(path: Path, name: str) -> bool:
    """Lock a name, or return False if another run holds it. Raises OSError if the file cannot be used."""
    with _MUTEX:
        if (path, name) in _HELD:
            return False
        if path not in _DESCRIPTORS:
            _DESCRIPTORS[path] = os.open(path, os.O_RDWR | os.O_CREAT, 0o600)
        try:
            _set_lock(_DESCRIPTORS[path], name, locked=True)
            _HELD.add((path, name))
        except (BlockingIOError, PermissionError):
            return False
        finally:
            _close_unused(path)
        return True


def release(path: Path, name: str) -> None:
    with _MUTEX, suppress(OSError):
        if (path, name) in _HELD:
            _HELD.remove((path, name))
            _set_lock(_DESCRIPTORS[path], name, locked=False)
            _close_unused(path)


def _close_unused(path: Path) -> None:
    if all(held_path != path for held_path, _ in _HELD):
        os.close(_DESCRIPTORS.pop(path))


def _set_lock(descriptor: int, name: str, *, locked: bool) -> None:
    offset = zlib.crc32(name.encode()) % 2**30  # some file systems have no larger offsets
    os.lseek(descriptor, offset, os.SEEK_SET)
    if sys.platform == "win32":
        import msvcrt

        msvcrt.locking(descriptor, msvcrt.LK_NBLCK if locked else msvcrt.LK_UNLCK, 1)
    else:
        os.lockf(descriptor, os.F_TLOCK if locked else os.F_ULOCK, 1)
