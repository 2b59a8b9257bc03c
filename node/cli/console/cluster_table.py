"""Rendering of the cluster status for `up` and `status`: a table for terminals, one line for logs and pipes."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from rich.console import Group, RenderableType
from rich.text import Text

from api.context.monitoring.problems import describe
from node.host.status.cluster_status import (
    NodeView,
    Overview,
    PollResult,
    compilation_status,
    explain,
    releases,
    sync_status,
)
from node.host.status.distances import round_trips, slowdowns
from node.host.status.node_problems import problems_of
from node.host.terminal.tables import Columns

HASH_DIGITS: Final = 12
NOTHING: Final = "–"  # placeholder for a missing value
_ROLE_STYLES: Final = {"leader": "bold green", "follower": "default", "candidate": "yellow"}


def status_panel(overview: Overview) -> RenderableType:
    """Render the node table, any problems, and a summary of the cluster's ability to commit."""
    return Group(cluster_table(overview), *_problems(overview, {}), _verdict(overview), *_dim(_facts(overview)))


def live_panel(overview: Overview, dead: Mapping[str, str], below: Sequence[str]) -> RenderableType:
    """Render the cluster status for a terminal: a table of nodes, any problems, and whether the cluster can commit.

    `dead` maps the names of stopped nodes to the messages to show for them. The lines in `below` are appended.
    During an outage, the round trips and releases are left out.
    """
    facts = _dim(_facts(overview) if overview.can_commit else compilation_status(overview))
    return Group(cluster_table(overview), *_problems(overview, dead), _verdict(overview), *facts, *map(Text, below))


def _facts(overview: Overview) -> list[str]:
    return [sync_status(overview), round_trips(overview), releases(overview), *compilation_status(overview)]


def _dim(lines: Sequence[str]) -> list[Text]:
    return [Text(line, style="dim") for line in lines if line]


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
                str(_applied(view)),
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
    parts += dict.fromkeys(line for view in overview.views for line in notes(view))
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
        f"{view.node} {view.role} term={view.term} commit={view.commit_index} applied={_applied(view)} "
        f"hash={view.state_hash[:HASH_DIGITS]}"
    )
    if view.role == "leader":
        text += f" orders/s={format_measurement(view.orders_per_second)} commit_ms={_latencies(view)}"
    return text


def _applied(view: NodeView) -> int:
    """Return how far a node has applied its log. An election adds entries that `applied_index` does not count."""
    return max(view.applied_index, view.processed_index)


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
    return list({line.plain: line for line in lines}.values())  # several nodes may report the same problem


def notes(view: NodeView) -> list[str]:
    """Return the warnings for a running node."""
    return [describe(problem) for problem in problems_of(view)]


def _verdict(overview: Overview) -> Text:
    return Text(explain(overview), style="green" if overview.can_commit else "bold red")
