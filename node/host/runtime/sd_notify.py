"""Integration with systemd: readiness and shutdown notifications, and journal priorities for log lines.

It has no effect unless systemd started the node (`node.ops.install.systemd_unit`). See sd_notify(3), sd-daemon(3) and
systemd.exec(5).
"""

from __future__ import annotations

import logging
import os
import socket
import sys
from typing import IO, Final

log = logging.getLogger(__name__)

STATUS_CHARACTERS_MAX: Final = 500
_PRIORITIES: Final = ((logging.CRITICAL, 2), (logging.ERROR, 3), (logging.WARNING, 4), (logging.INFO, 6))
_DEBUG: Final = 7


def ready(status: str) -> None:
    """Tell systemd that the node is ready. `systemctl status` displays the text `status`."""
    _notify("READY=1", status)


def stopping(status: str) -> None:
    """Tell systemd that the node is shutting down."""
    _notify("STOPPING=1", status)


def _notify(state: str, status: str) -> None:
    """Send one datagram to $NOTIFY_SOCKET without blocking. A failure is only logged."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    line = " ".join(status.split())[:STATUS_CHARACTERS_MAX]
    if address.startswith("@"):  # a socket in the abstract namespace
        address = f"\0{address[1:]}"
    try:
        if sys.platform == "linux":
            with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC) as sender:
                sender.setblocking(False)
                sender.sendto(f"{state}\nSTATUS={line}\n".encode(), address)
    except OSError as error:
        log.warning("could not send %s to systemd: %s", state, error.strerror or error)


def is_journal(stream: IO[str]) -> bool:
    """Return True if `stream` is connected to the systemd journal."""
    try:
        found = os.fstat(stream.fileno())
    except OSError, ValueError:  # closed, or not backed by a file
        return False
    return os.environ.get("JOURNAL_STREAM") == f"{found.st_dev}:{found.st_ino}"


def with_priority(level: int, text: str) -> str:
    """Prefix each line with its syslog priority, so that `journalctl --priority` can filter it."""
    priority = next((number for least, number in _PRIORITIES if level >= least), _DEBUG)
    return "\n".join(f"<{priority}>{line}" for line in text.split("\n"))
