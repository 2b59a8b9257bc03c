"""Checks of the status that the nodes report about themselves and each other."""

from __future__ import annotations

import os
from collections.abc import Iterator
from typing import Final

from node.backup.rescue import blocklist
from node.host.config.loader import ClusterConfig
from node.host.status.cluster_status import NodeView, Overview, config_warnings, explain, newer_rules, problems
from node.host.status.distances import slowdowns
from node.host.status.node_problems import problems_of
from node.ops.doctor.findings import Area, Finding
from node.ops.install import systemd_unit

# `doctor` checks these itself too. With the same area, both findings merge into one.
_AREAS: Final[dict[str, Area]] = {"api_certificate": "secrets", "fix_closed": "ports", "ctp_closed": "ports"}


def examine(config: ClusterConfig, overview: Overview) -> Iterator[Finding]:
    """Yield the errors and warnings found in the status reports of a cluster that has been started before."""
    if not overview.views:
        how = "start one with `qaexchange serve --node NAME` on its machine, or all of them here with `qaexchange up`"
        logs = "; ".join(f"{node.name}: {_log_of(config, node.name)}" for node in config.nodes)
        why = f"If they stopped by themselves, first read the end of their logs ({logs})"
        yield Finding("cluster", f"no node responds; {how}. {why}. {problems(overview.results)}")
        return
    for disagreement in overview.disagreements:
        text = (
            f"{disagreement}; stop trading, keep both data directories, and run `qaexchange verify` to find the "
            "correct one"
        )
        yield Finding("cluster", text)
    yield from (Finding("cluster", text, (name,)) for name, text in overview.other_histories.items())
    if not overview.can_commit:
        with_data = sum(view.applied_index > 0 for view in overview.views) + bool(overview.busy_leader)
        is_minority = 0 < 2 * with_data <= len(overview.voters)
        yield Finding("cluster", explain(overview) + ("; see chaos/runbooks/lost-quorum.md" if is_minority else ""))
    for result in overview.results:
        name = result.node.name
        if name in overview.non_members:
            continue
        if result.view is None:
            text = f"{result.node.api_url}: {result.problem}"
            if result.problem == "not running":
                text += f"; {systemd_unit.how_to_start(name)}"
                if not systemd_unit.is_installed(name):  # the advice for a service already names its log
                    text += f" (its log: {_log_of(config, name)})"
            yield Finding("cluster", text, (name,))
            continue
        if result.view.removed:
            yield Finding("cluster", result.view.removed, (name,))
        for problem in problems_of(result.view):
            nodes = (problem.node,) if problem.node else ()
            yield Finding(_AREAS.get(problem.kind, "cluster"), problem.text, nodes, wrong=problem.severity != "notice")
    if overview.leader is not None:
        yield from _members(config, overview.leader)
        yield from _without_fix(config, overview.leader)
    yield from (Finding("cluster", fault, (name,)) for name, fault in overview.member_faults.items())
    yield from (Finding("cluster", warning, wrong=False) for warning in slowdowns(overview))
    yield from _missing_blocklists(overview)
    yield from _missing_backups(config, overview)
    yield from (Finding("configuration", text, wrong=False) for text in config_warnings(overview))
    if rules := newer_rules(overview):
        yield Finding("cluster", rules)


def _without_fix(config: ClusterConfig, leader: NodeView) -> Iterator[Finding]:
    """Warn of voters that have no FIX address although other nodes have one."""
    voters = {member.name for member in leader.members if member.voter}
    if serving := ", ".join(node.name for node in config.nodes if node.fix):
        text = (
            f"has no `fix` address, unlike {serving}, so FIX is down whenever it leads; add one to its [[nodes]] "
            "table on every machine, and restart it"
        )
        for node in config.nodes:
            if node.name in voters and not node.fix:
                yield Finding("configuration", text, (node.name,), wrong=False)


def _missing_blocklists(overview: Overview) -> Iterator[Finding]:
    """Warn of nodes that would, as the leader, accept a command that once stopped the cluster."""
    fullest = max(overview.views, key=lambda view: view.blocked_commands or 0)
    for view in overview.views:
        if view.blocked_commands is not None and view.blocked_commands < (fullest.blocked_commands or 0):
            text = (
                f"does not block a failed command that {fullest.node} blocks; unless the bug is fixed, copy "
                f"{blocklist.FILE} from the data directory of {fullest.node}, and restart"
            )
            yield Finding("cluster", text, (view.node,), wrong=False)


def _missing_backups(config: ClusterConfig, overview: Overview) -> Iterator[Finding]:
    """Warn of a deployed cluster in which no node makes backups, unless its operator has chosen that."""
    is_deployed = not config.is_local or config.tls.clients == "tls"
    if is_deployed and not config.declines_backups and all(view.backups is None for view in overview.views):
        text = (
            "no node makes backups; schedule them with `qaexchange backup schedule --to DIR`, and send the change to "
            "the nodes. If you want none, use `--to none`"
        )
        yield Finding("configuration", text, wrong=False)


def _log_of(config: ClusterConfig, name: str) -> str:
    """Say where a node's log is, as far as this machine can tell."""
    if systemd_unit.is_installed(name):
        return f"`journalctl -u {systemd_unit.name_of(name)}`"
    output = f"the output of `qaexchange serve --node {name}`"
    return f"{config.log_path(name)}, or {output}" if os.access(config.log_path(name), os.F_OK) else output


def _members(config: ClusterConfig, leader: NodeView) -> Iterator[Finding]:
    """Check the leader's membership for learners and for members missing from the configuration."""
    named = {node.name for node in config.nodes}
    for member in leader.members:
        if member.name not in named:
            text = f"is a member, but {config.path} has no [[nodes]] table for it; copy the table from another machine"
            yield Finding("configuration", text, (member.name,))
        if member.learning:
            yield Finding("cluster", f"is not a voter yet: {member.learning}", (member.name,), wrong=False)
