"""Rendering of the cluster status for `up` and `status`: a table for terminals, one line for logs and pipes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from rich.console import Group, RenderableType
from rich.text import Text

from consensus.ports import BEHIND_MAX
from node.config.loader import CERTIFICATE_WARN_DAYS
from node.console.tables import Columns
from node.observability.cluster_status import (
    WHOLE,
    NodeView,
    Overview,
    PollResult,
    compilation_status,
    explain,
    releases,
)
from node.observability.distances import round_trips, slowdowns

HASH_DIGITS: Final = 12
NOTHING: Final = "–"  # placeholder for a missing value
CLOCK_WARN_MS: Final = 2_000  # a smaller offset may be network delay (`consensus.cluster_clock`)
_ROLE_STYLES: Final = {"leader": "bold green", "follower": "default", "candidate": "yellow"}


def status_panel(overview: Overview) -> RenderableType:
    """Render the node table, any problems, and a summary of the cluster's ability to commit."""
    return live_panel(overview, {}, [])


def live_panel(overview: Overview, dead: Mapping[str, str], below: Sequence[str]) -> RenderableType:
    """Render the cluster status for a terminal: a table of nodes, any problems, and whether the cluster can commit.

    `dead` maps the names of stopped nodes to the messages to show for them. The lines in `below` are appended.
    """
    whole = WHOLE if overview.is_whole else ""
    facts = (whole, round_trips(overview), releases(overview), *compilation_status(overview))
    about = [Text(line, style="dim") for line in facts if line]
    return Group(cluster_table(overview), *_problems(overview, dead), _verdict(overview), *about, *map(Text, below))


def cluster_table(overview: Overview) -> Columns:
    """Render a table with one row per node."""
    forked = {node for disagreement in overview.disagreements for node, _ in disagreement.hashes}
    forked |= set(overview.other_histories)
    outside = overview.non_members - set(overview.other_histories)
    titles = ["node", "role", "term", "commit", "applied", "state hash", "orders/s", "commit ms p50/p99"]
    rows: list[list[str | Text]] = []
    for result in overview.results:
        view = result.view
        if result.node.name in outside:
            rows.append([result.node.name, "not a member", *[NOTHING] * 6])
            continue
        if view is None:
            role = "no answer" if result.node.name in overview.slow_to_answer else "down"
            rows.append([result.node.name, role, *[NOTHING] * 6])
            continue
        rows.append(
            [
                view.node,
                Text(view.role, style=_ROLE_STYLES[view.role]),
                str(view.term),
                str(view.commit_index),
                str(view.applied_index),
                Text(view.state_hash[:HASH_DIGITS], style="bold red" if view.node in forked else "cyan"),
                format_measurement(view.orders_per_second),
                _latencies(view),
            ]
        )
    styles = [
        "dim" if result.node.name in outside else "red" if result.view is None else "" for result in overview.results
    ]
    return Columns(titles, rows, right=(2, 3, 4, 6, 7), spare={3: 2, 6: 1, 7: 1}, styles=styles)


def plain_line(overview: Overview, when: str, below: Sequence[str]) -> str:
    """Format the status as one line: `18:46:03Z n1 leader term=3 …; n2 follower …; n3 down (not running); <below>`."""
    parts = [_plain_node(result) for result in overview.results]
    parts += [f"ALARM: {disagreement}" for disagreement in overview.disagreements]
    parts += [f"ALARM: {name} {text}" for name, text in overview.other_histories.items()]
    parts += [line for view in overview.views for line in notes(view)]
    parts += [f"{name}: {fault}" for name, fault in overview.member_faults.items()]
    if not overview.can_commit:
        parts.append(explain(overview))
    return f"{when} " + "; ".join([*parts, *below])


def format_measurement(value: float | None) -> str:
    """Format a measurement with one decimal, or as a dash if it is missing."""
    return NOTHING if value is None else f"{value:,.1f}"


def _plain_node(result: PollResult) -> str:
    view = result.view
    if view is None:
        return f"{result.node.name} down ({result.problem})"
    text = (
        f"{view.node} {view.role} term={view.term} commit={view.commit_index} applied={view.applied_index} "
        f"hash={view.state_hash[:HASH_DIGITS]}"
    )
    if view.role == "leader":
        text += f" orders/s={format_measurement(view.orders_per_second)} commit_ms={_latencies(view)}"
    return text


def _latencies(view: NodeView) -> str:
    if view.commit_p50_ms is None and view.commit_p99_ms is None:
        return NOTHING
    return f"{format_measurement(view.commit_p50_ms)}/{format_measurement(view.commit_p99_ms)}"


def _problems(overview: Overview, dead: Mapping[str, str]) -> list[Text]:
    lines = [Text(str(disagreement), style="bold red") for disagreement in overview.disagreements]
    lines += [Text(f"{name}: {text}", style="bold red") for name, text in overview.other_histories.items()]
    for result in overview.results:
        if result.node.name in overview.non_members:
            continue
        if result.view is None:
            name = result.node.name
            lines.append(Text(dead.get(name, f"{name} ({result.node.api_url}): {result.problem}"), style="red"))
        else:
            lines += [Text(line, style="yellow") for line in notes(result.view)]
    lines += [Text(f"{name}: {fault}", style="red") for name, fault in overview.member_faults.items()]
    lines += [Text(warning, style="yellow") for warning in slowdowns(overview)]
    return lines


def notes(view: NodeView) -> list[str]:
    """Return the warnings for a running node."""
    found = [f"{view.node}: {view.forming}"] if view.forming else []
    found += [f"{view.node}: {stall}" for stall in view.stalls]
    days = view.certificate_days_left
    if days is not None and days < CERTIFICATE_WARN_DAYS:
        ends = f"expires in {days} days" if days >= 0 else "has expired"
        found.append(f"{view.node}: its peer certificate {ends}; run `qaexchange init --node {view.node}`")
    off_ms = next((member.clock_off_ms for member in view.members if member.name == view.node), None) or 0.0
    if abs(off_ms) > CLOCK_WARN_MS:
        found.append(
            f"{view.node}: its clock is {_apart(off_ms)} the majority's, which the cluster uses; synchronize it"
        )
    if view.backups is not None and view.backups.problem:
        found.append(f"{view.node}: backup failed: {view.backups.problem}")
    if view.invariant_broken:
        advice = "run `qaexchange verify` on its data directory, and see docs/alerts.md#exchangeinvariantbroken"
        found.append(f"{view.node}: its last snapshot breaks an invariant of the exchange; {advice}")
    if view.disk_warning:
        found.append(f"{view.node}: {view.disk_warning}")
    for member in view.members:
        if member.connected and not (member.learning or member.fault) and (member.lag or 0) > BEHIND_MAX:
            what = f"is {member.lag:,} log entries behind {view.node}"
            found.append(f"{member.name}: {what}; it is catching up, or its disk or network is too slow")
    if view.role == "leader" and view.log_ahead_ms > CLOCK_WARN_MS:
        ahead = _apart(view.log_ahead_ms)
        found.append(
            f"the log's time is {ahead} the clocks; trading hours and deadlines follow the log until the clocks "
            "catch up"
        )
    if view.role == "leader" and view.settlement_warning:
        found.append(view.settlement_warning)
    if view.role == "leader" and view.pause_warning:
        found.append(view.pause_warning)
    if view.role == "leader" and view.holiday_warning:
        found.append(view.holiday_warning)
    if view.role == "leader" and view.risk_warning:
        found.append(view.risk_warning)
    if view.history_gaps:
        first, last = min(view.history_gaps)[0], max(last for _, last in view.history_gaps)
        outlook = "it is fetching them from the other nodes"
        if view.history_fetching is False:
            outlook = "no running node has them, but a stopped node or a backup may"
        found.append(f"{view.node}: its history lacks rows of entries {first} to {last}; {outlook}")
    return found


def _apart(off_ms: float) -> str:
    return f"{abs(off_ms) / 1000:,.0f} s {'ahead of' if off_ms > 0 else 'behind'}"


def _verdict(overview: Overview) -> Text:
    return Text(explain(overview), style="green" if overview.can_commit else "bold red")
