"""Keeps an operator's file before a command overwrites it."""

from __future__ import annotations

import shutil
from pathlib import Path


def keep_copy(path: Path) -> Path:
    """Copy a file to `NAME.old`, `NAME.old.2` or the next free name, and return the copy. Raises OSError.

    An earlier copy is never overwritten, because it may be the only one with the operator's edits.
    """
    copy = path.with_name(f"{path.name}.old")
    number = 1
    while copy.exists():
        if copy.read_bytes() == path.read_bytes():
            return copy
        number += 1
        copy = path.with_name(f"{path.name}.old.{number}")
    shutil.copy(path, copy)
    return copy
