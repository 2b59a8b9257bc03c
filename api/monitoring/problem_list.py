"""Builds a node's list of current problems (`api.monitoring.problems`).

The list is computed on each reading, so a problem ends with its cause. Only the leader reports the problems of the
whole exchange, because a follower's state may be old. The list is public: a text never names a user or an account, and
never quotes an exception.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Final

from api.context import ApiContext
from api.monitoring import problems
from api.monitoring.health import DISK_STALLED, is_leaders_api_closed, member_fault
from api.monitoring.problems import report
from api.queries.risk_warnings import RiskWarnings
from consensus.ports import ReplicaStatus
from qaexchange.bodies.admin.cluster import Problem

TASK_FAILING_S: Final = 180.0  # a task that keeps failing does so about once a minute
TASK_FAILED_S: Final = 900.0  # the window of ExchangeTaskFailing
MISSED_SNAPSHOTS_MAX: Final = 5  # as in ExchangeNoSnapshots
_SEVERITIES: Final = ("critical", "warning", "notice")


def current_problems(context: ApiContext, status: ReplicaStatus, risks: RiskWarnings) -> list[Problem]:
    """Return this node's problems, the most severe first."""
    found = [*_of_node(context, status), *_of_storage(context, status), *_of_tasks(context), *context.more_problems()]
    if status.role == "leader":
        found += _of_members(status)
    if status.can_commit:  # not while a new leader replays its log
        found += _of_exchange(context, status, risks)
    return sorted(found, key=lambda problem: _SEVERITIES.index(problem.severity))


def forwarding_fault(context: ApiContext, status: ReplicaStatus) -> str:
    """Say why this follower cannot forward its clients' requests, or return an empty string."""
    if not (context.settings.forward_to_leader and is_leaders_api_closed(status)):
        return ""
    return (
        f"cannot reach the API of the leader {status.leader}, so the requests that it forwards fail; check the "
        "firewalls between their `api` addresses"
    )


def lagging(status: ReplicaStatus) -> Iterator[Problem]:
    """Yield the members that are far behind this leader, unless a fault or their joining explains that."""
    explained = {*status.member_faults, *(learner.name for learner in status.learning)}
    for peer in status.peers:
        # A new leader has 0 for a member that it has not heard from.
        if peer.connected and peer.match_index and peer.name not in explained:
            yield from problems.member_lags(peer.name, status.node, status.last_index - peer.match_index)


def _of_node(context: ApiContext, status: ReplicaStatus) -> Iterator[Problem]:
    node = context.node
    yield from report("forming", status.forming, node)
    yield from report("leader_api_closed", forwarding_fault(context, status), node)
    yield from report("server_errors", context.server_errors.warning(), node)
    yield from problems.clock_off(node, status.clock_off_ms)
    if context.vitals.compiled_failed:
        yield from problems.compiled_failed(node, context.vitals.interpreted_because)
    if context.invariant_broken():
        yield from report("invariant_broken", problems.INVARIANT_BROKEN, node)
    if context.blocked_commands:
        text = "blocks a command that once failed; see chaos/runbooks/failing-command.md for when to lift that"
        yield from report("blocked_commands", text, node)
    for text in context.config_warnings():
        yield from report("config_edit", text)


def _of_storage(context: ApiContext, status: ReplicaStatus) -> Iterator[Problem]:
    node = context.node
    if status.disk_stalled:
        yield from report("disk_stalled", DISK_STALLED, node)
    yield from report("history_stalled", status.backpressure, node)
    disk = context.disk()
    yield from report("disk_full" if disk.room == "full" else "disk_low", disk.warning, node)
    backups = context.scheduled_backups()
    if backups is not None and backups.problem:
        yield from report("backup_failed", f"backup failed: {backups.problem}", node)
    yield from problems.history_incomplete(node, context.history_gaps(), is_fetching=context.history_fetching())
    entries = status.applied_index - status.snapshot_index
    if entries > MISSED_SNAPSHOTS_MAX * status.snapshot_entries > 0:
        text = f"has written no snapshot for {entries:,} log entries; see docs/alerts.md#exchangenosnapshots"
        yield from report("no_snapshots", text, node)


def _of_tasks(context: ApiContext) -> Iterator[Problem]:
    advice = "its log has the cause; see docs/alerts.md#exchangetaskfailing"
    for task, failed_at in sorted(context.supervisor.failed_at.items()):
        age_s = time.monotonic() - failed_at
        if age_s < TASK_FAILING_S:
            yield from report("task_failing", f"its task `{task}` has just failed, and {advice}", context.node)
        elif age_s < TASK_FAILED_S:
            yield from report("task_failed", f"its task `{task}` failed some minutes ago, and {advice}", context.node)


def _of_members(status: ReplicaStatus) -> Iterator[Problem]:
    for member in status.members:
        if member.name == status.node:  # its own fault is `disk_stalled`
            continue
        kind = "member_unsynced" if status.member_faults.get(member.name) == "unsynced" else "member_unheard"
        yield from report(kind, member_fault(status, member), member.name)
    yield from lagging(status)


def _of_exchange(context: ApiContext, status: ReplicaStatus, risks: RiskWarnings) -> Iterator[Problem]:
    yield from problems.log_ahead(status.log_ahead_ms)
    yield from report("settlement_overdue", context.settlement_warning())
    yield from report("stops_waiting", context.pause_warning())
    yield from report("calendar_ends", context.holiday_warning())
    yield from report("debts", risks.debts())
    yield from report("thin_margins", risks.thin_margins())
    if context.live is not None and context.live.is_silent():
        text = "the live feed is lost, so its quotes are withdrawn; see docs/alerts.md#exchangelivepricessilent"
        yield from report("feed_lost", text)
