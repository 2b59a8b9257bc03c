"""The open-file limit (RLIMIT_NOFILE) of a node. Every connection, log file and history file counts toward it."""

from __future__ import annotations

import sys
from typing import Final

from api.access.limits.files import connections_allowed
from node.host.config.loader import ClusterConfig

if sys.platform != "win32":  # it has no such limit
    import resource

MACOS_FILES_MAX: Final = 10_240  # what macOS always allows, whatever hard limit it reports
RESERVED_FILES: Final = 1_024  # peer connections, log and history files, pipes to query processes


def needed(config: ClusterConfig) -> int:
    """Return the number of file descriptors that a node needs.

    This allows for the maximum number of connections, plus the same number of connections that are being rejected.
    """
    return 2 * config.api.connections_max + RESERVED_FILES


def raise_limit(config: ClusterConfig) -> None:
    """Raise the soft limit to what the node needs, up to the hard limit."""
    raise_to(needed(config))


def raise_to(files: int) -> None:
    """Raise the soft limit, up to the hard limit. It is usually 1024 for the sake of select(2), which we do not use."""
    if sys.platform != "win32":
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        wanted = files if hard == resource.RLIM_INFINITY else min(files, hard)
        if soft == resource.RLIM_INFINITY or soft >= wanted:
            return
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
        except ValueError, OSError:
            if sys.platform != "darwin" or wanted <= MACOS_FILES_MAX:
                raise
            raise_to(MACOS_FILES_MAX)


def limit_warning(config: ClusterConfig) -> str:
    """Return a warning with a remedy if the hard limit is too low for a node, or an empty string."""
    hard = sys.maxsize if sys.platform == "win32" else resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    doubles = config.api.forward_to_leader or config.api.workers == 1  # a tunnel or a worker takes two files for each
    allowed = connections_allowed(hard=True) // (2 if doubles else 1)
    if allowed >= config.api.connections_max or hard >= needed(config):
        return ""
    return (
        f"the open-file limit is {hard}, which allows {allowed} connections instead of api.connections_max = "
        f"{config.api.connections_max}; raise the hard limit to {needed(config)} "
        "(`LimitNOFILE=` of a service, `nofile` in "
        "/etc/security/limits.conf)"
    )
