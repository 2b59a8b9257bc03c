"""The line of `qaexchange status` that says how much a restore would bring back."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime

from node.observability.cluster_status import NodeView
from storage.times import SHANGHAI


def backups_line(views: Sequence[NodeView]) -> str:
    """Return the times of the newest backup and of the last shipped entry, or an empty string if no node responds."""
    if not views:
        return ""
    scheduled = [view.backups for view in views if view.backups is not None]
    if not scheduled:
        return "no backups are scheduled"
    backup_ns = max(backups.newest_ns or 0 for backups in scheduled)
    shipped_ns = max(backups.shipped_ns or 0 for backups in scheduled)
    return f"newest backup: {_shown(backup_ns)}; last shipped log entry: {_shown(shipped_ns)}"


def _shown(time_ns: int) -> str:
    if not time_ns:
        return "none known"
    return datetime.fromtimestamp(time_ns // 10**9, SHANGHAI).isoformat(" ")  # as `restore` prints it
