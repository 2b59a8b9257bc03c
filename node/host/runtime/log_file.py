"""Rotates the log file of a node in a local cluster (`node.ops.local.cluster`).

The file is the node's standard output and error, so it also captures output that bypasses the logging module. When it
is full, it is renamed to `node.log.1` and both descriptors are redirected to a new file.
"""

from __future__ import annotations

import os
import threading
import time
from pathlib import Path
from typing import Final

from storage import system

BYTES_MAX: Final = 16 * 1024 * 1024  # with two files, a node keeps the latest 16 to 32 MiB
CHECK_S: Final = 1.0
_STANDARD: Final = (1, 2)


def previous(path: Path) -> Path:
    """Return the path of the rotated log file."""
    return path.with_suffix(f"{path.suffix}.1")


def start_rotation(path: Path) -> None:
    """Rotate the log at `path` for the life of this process.

    Uses a thread, so that errors cannot fill the disk while the event loop is stalled.
    """
    threading.Thread(target=_rotate_forever, args=(path,), name="log", daemon=True).start()


def _rotate_forever(path: Path) -> None:
    while True:
        try:
            rotate_if_full(path)
        except OSError:  # for example a full disk; retry at the next check
            pass
        time.sleep(CHECK_S)


def rotate_if_full(path: Path) -> None:
    """Rotate the file at `path` if it is full and this process writes to it. Raises OSError."""
    file = path.stat()
    mine = [number for number in _STANDARD if os.path.samestat(os.fstat(number), file)]
    if not mine or file.st_size <= BYTES_MAX:
        return
    fresh = path.with_suffix(f"{path.suffix}.new")
    with system.open_shared(fresh, "ab") as output:
        system.unlink(previous(path))  # Windows cannot replace a file that is open
        system.rename(path, previous(path))
        system.rename(fresh, path)
        for number in mine:
            os.dup2(output.fileno(), number)
