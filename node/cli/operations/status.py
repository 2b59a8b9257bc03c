"""`qaexchange status`: show the status of every node."""

from __future__ import annotations

import os
from pathlib import Path

import msgspec

from node.cli.console.backups_line import backups_line
from node.cli.saved_logins import any_saved
from node.host.config.loader import ClusterConfig, load_config
from node.host.errors import SecretsError
from node.host.status import leader_changes
from node.host.status.cluster_status import NodeView, Overview, config_warnings, explain, look_once, releases
from node.host.terminal.screen import console, print_json, say
lazy from node.cli import credentials
lazy from node.cli.cluster import RequestFailed
lazy from node.cli.console.cluster_table import status_panel
lazy from qaexchange import ClientError


class NodeStatus(msgspec.Struct, frozen=True):
    """One node in the output of `status --json`. `view` is the node's response to `GET /api/cluster`, or null if it did
    not respond.
    """

    name: str
    api_url: str
    problem: str | None
    view: NodeView | None


class DisagreementStatus(msgspec.Struct, frozen=True):
    applied_index: int
    state_hashes: dict[str, str]


class ClusterStatus(msgspec.Struct, frozen=True):
    """The cluster status as `qaexchange status --json` prints it."""

    cluster_id: str
    can_commit: bool
    summary: str
    leader: str | None
    nodes: list[NodeStatus]
    disagreements: list[DisagreementStatus]
    releases: str  # the running releases, the active rules level and the next upgrade step
    other_histories: dict[str, str] = {}  # the nodes whose log is not the leader's, each with a description
    market_halted: bool = False


def run(path: Path | None, *, as_json: bool, timeout_s: float) -> int:
    """Print the status. Return 0 if the cluster can commit and the nodes agree, else 1. Raises ConfigError."""
    config = load_config(path)
    overview = look_once(config, timeout_s)
    if as_json:
        print_json(msgspec.json.format(msgspec.json.encode(describe(config, overview)), indent=2))
    else:
        console().print(status_panel(overview))
        if _is_halted(overview):
            say("The market is halted. Run `qaexchange market resume --all` to resume trading.")
        if line := backups_line(overview.views):
            say(line)
        for text in config_warnings(overview):
            say(f"warning: {text}")
        if notice := leader_changes.notice(config, overview, timeout_s):
            say(f"warning: {notice}")
        if overview.can_commit and any_saved(config.id) and (advice := _advice(config, timeout_s)):
            console().print(advice)
    return 0 if overview.can_commit and not (overview.disagreements or overview.other_histories) else 1


def _is_halted(overview: Overview) -> bool:
    """Return True if the market is halted on the node that has applied the most entries."""
    newest = max(overview.views, key=lambda view: view.applied_index, default=None)
    return newest is not None and newest.market_halted


def _advice(config: ClusterConfig, timeout_s: float) -> str:
    """Return a reminder to enable two-factor authentication if the logged-in user is an administrator without it.

    `qaexchange status` never reveals this about other users.
    """
    try:
        if os.environ.get(credentials.TOKEN) or (kept := credentials.load(config)) is None:
            return ""
        with credentials.connected(config.path, known=False, timeout_s=timeout_s) as client:
            credentials.use_saved(client, config, kept)
            me = client.me()
    except ClientError, RequestFailed, SecretsError:
        return ""
    if "Admin" not in me.roles or me.second_factor == "set":
        return ""
    return f"administrator {me.username} is protected only by a password; run `qaexchange second-factor enable`"


def describe(config: ClusterConfig, overview: Overview) -> ClusterStatus:
    """Build the output of `status --json`."""
    return ClusterStatus(
        cluster_id=config.id,
        can_commit=overview.can_commit,
        summary=explain(overview),
        leader=overview.leader.node if overview.leader is not None else None,
        nodes=[
            NodeStatus(result.node.name, result.node.api_url, result.problem or None, result.view)
            for result in overview.results
        ],
        disagreements=[DisagreementStatus(one.index, dict(one.hashes)) for one in overview.disagreements],
        releases=releases(overview),
        other_histories=overview.other_histories,
        market_halted=_is_halted(overview),
    )
