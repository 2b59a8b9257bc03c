"""Reads a node's problems from its status, for `status`, `doctor` and `up`.

A node before 0.16.0 has no list, so its problems are derived from the other fields. New kinds need no code here.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from api.monitoring import problems
from api.monitoring.health import DISK_STALLED
from api.monitoring.problems import report
from node.config.loader import CERTIFICATE_WARN_DAYS
from node.native import fallback
from node.observability.cluster_status import NodeView
from qaexchange.bodies.admin.cluster import Problem

# Several nodes report these, so `Overview.member_faults` and `config_warnings` show each of them once.
_MERGED: Final = ("member_unheard", "member_unsynced", "config_edit")


def problems_of(view: NodeView) -> list[Problem]:
    if view.problems is None:
        return list(_of_older_node(view))
    return [problem for problem in view.problems if problem.kind not in _MERGED]


def _of_older_node(view: NodeView) -> Iterator[Problem]:
    node = view.node
    yield from report("forming", view.forming, node)
    for stall in view.stalls:
        yield from report("disk_stalled" if stall == DISK_STALLED else "history_stalled", stall, node)
    yield from problems.peer_certificate(node, view.certificate_days_left, CERTIFICATE_WARN_DAYS)
    if view.backups is not None and view.backups.problem:
        yield from report("backup_failed", f"backup failed: {view.backups.problem}", node)
    if view.invariant_broken:
        yield from report("invariant_broken", problems.INVARIANT_BROKEN, node)
    if (why := view.interpreted_because or "").startswith(fallback.FAILED):
        yield from problems.compiled_failed(node, why)
    yield from report("disk_low", view.disk_warning, node)
    for member in view.members:
        if member.name == node:
            yield from problems.clock_off(node, member.clock_off_ms or 0.0)
        if member.connected and not (member.learning or member.fault):
            yield from problems.member_lags(member.name, node, member.lag or 0)
    if view.role == "leader":
        yield from problems.log_ahead(view.log_ahead_ms)
        yield from report("settlement_overdue", view.settlement_warning)
        yield from report("stops_waiting", view.pause_warning)
        yield from report("calendar_ends", view.holiday_warning)
        yield from report("thin_margins", view.risk_warning)  # that text also has the debts
    yield from problems.history_incomplete(node, view.history_gaps, is_fetching=view.history_fetching is not False)
