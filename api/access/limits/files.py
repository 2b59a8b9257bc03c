"""How many connections the open-file limit allows. Clients must never take the files that the log needs."""

from __future__ import annotations

import os
import sys
from typing import Final

if sys.platform != "win32":
    import resource

RESERVED_MAX: Final = 2_048  # half for the node itself, and half for connections that are being refused


def _limit(*, hard: bool = False) -> int:
    if sys.platform == "win32":  # it has no such limit for sockets
        return sys.maxsize
    else:
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[hard]
        return sys.maxsize if files == resource.RLIM_INFINITY else files


def connections_allowed(*, hard: bool = False) -> int:
    """Return the number of connections that fit into this process's open-file limit, or into its hard limit."""
    files = _limit(hard=hard)
    return files - min(RESERVED_MAX, files // 4)


def has_room() -> bool:
    """Return True if an open connection may take a second file."""
    if sys.platform == "win32":
        return True
    try:
        os.close(lowest_free := os.open(os.devnull, os.O_RDONLY))
    except OSError:
        return False
    return lowest_free < connections_allowed()


def is_reserved(descriptor: int) -> bool:
    """Return True if a new socket has taken a file that the node needs itself. Linux hands out the lowest free one."""
    return descriptor >= (_limit() + connections_allowed()) // 2
