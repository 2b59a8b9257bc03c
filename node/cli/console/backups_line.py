"""The line of `qaexchange status` that says how much a restore would bring back."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence
from datetime import datetime

from node.host.status.cluster_status import NodeView
from qaexchange.bodies.admin.cluster import ScheduledBackups
from storage.times import SHANGHAI


def backups_line(views: Sequence[NodeView]) -> str:
    """Return the times of the newest backup and of the last shipped entry, or an empty string if no node responds.

    If the nodes use several stores, each gets a line, because a restore reads only one.
    """
    stores: defaultdict[str, dict[str, ScheduledBackups]] = defaultdict(dict)
    for view in views:
        if view.backups is not None:
            stores[view.backups.store][view.node] = view.backups
    if not stores:
        return "no backups are scheduled" if views else ""
    if len(stores) == 1:
        return _times(*stores.values())
    return "\n".join(f"in the store of {', '.join(nodes)}: {_times(nodes)}" for nodes in stores.values())


def _times(nodes: dict[str, ScheduledBackups]) -> str:
    backup_ns = max((report.newest_ns or 0 for report in nodes.values() if not report.second_hand), default=0)
    shipped_ns = max(report.shipped_ns or 0 for report in nodes.values())
    return f"newest backup: {_shown(backup_ns)}; last shipped log entry: {_shown(shipped_ns)}"


def _shown(time_ns: int) -> str:
    if not time_ns:
        return "none seen yet"
    return datetime.fromtimestamp(time_ns // 10**9, SHANGHAI).isoformat(" ")  # as `restore` prints it
