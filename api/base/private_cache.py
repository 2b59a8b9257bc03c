"""Keeps a cache folder private. Its files are run as code, or hold market data that the user may not pass on."""

from __future__ import annotations

import errno
import os
from contextlib import suppress
from pathlib import Path


def for_this_user(folder: Path) -> Path:
    """Return `folder`, or a folder beside it if it is another user's, as after `sudo -E`. Root's serves if readable."""
    with suppress(OSError):  # it does not exist yet
        if hasattr(os, "geteuid") and (folder.stat().st_uid not in (0, os.geteuid()) or not os.access(folder, os.R_OK)):
            return folder.with_name(f"{folder.name}-{os.geteuid()}")
    return folder


def prepare(folder: Path) -> None:
    """Create a cache folder that only this user can enter, or close an existing one to others. Raises OSError."""
    folder.mkdir(mode=0o700, parents=True, exist_ok=True)
    check_owner(folder)
    if hasattr(os, "geteuid"):  # Windows has no user ids
        status = folder.stat()
        if status.st_uid == os.geteuid() and status.st_mode & 0o077:
            with suppress(OSError):  # a read-only cache, such as that of an image, is still usable
                folder.chmod(0o700)


def check_owner(path: Path) -> None:
    """Raise PermissionError unless `path` belongs to this user or to root."""
    if hasattr(os, "geteuid") and (owner := path.stat().st_uid) not in (0, os.geteuid()):
        raise PermissionError(errno.EPERM, f"{path} belongs to another user (uid {owner})")
