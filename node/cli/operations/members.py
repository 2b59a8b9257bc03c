"""`qaexchange node`: list and change the cluster's membership through the leader."""

from __future__ import annotations

import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, Literal

import msgspec
import trio
import typer

from api.base.ports import MemberHistory
from api.context.monitoring.history_copies import describe_gaps
from consensus.ports import Member
from node.cli import cluster
from node.cli.credentials import connected
from node.cli.operations import local_disk
from node.host.config.loader import ClusterConfig, load_config
from node.host.security import client_tls
from node.host.status.cluster_status import MemberView, NodeView, sync_status
from node.host.terminal.screen import console, print_json
from node.ops.install.replaced_config import is_replaced_at_start
from node.server.tasks.health.member_versions import MemberVersions
from qaexchange.errors import ClientError
lazy from node.host.terminal.tables import Columns

POLL_S: Final = 0.5
CONNECT_WAIT_S: Final = 1.0  # time for a new node to connect before its progress is first checked
ENDED_LOGINS: Final = (
    "The logins that {name} issued end with its old membership. Restart the TqSdk programs that logged in with a "
    "password while it led: their orders no longer arrive, and they raise no error. Those with an API key go on."
)


def show(path: Path | None, *, as_json: bool) -> None:
    config = load_config(path)
    overview = cluster.fetch_overview(config)
    view = overview.leader or _leaders_view(config)  # a leader that cannot commit still knows the members
    if as_json:
        body = {"version": view.membership_version, "quorum": view.quorum_text, "members": view.members}
        print_json(msgspec.json.format(msgspec.json.encode(body), indent=2))
        return
    typer.echo(f"membership {view.membership_version}")
    rows = []
    for member in view.members:
        standing = "leader" if member.leads else "voter" if member.voter else "learner"
        lacks = "" if member.lag is None else str(member.lag)
        rows.append([member.name, standing, member.raft, member.api_url, member.disk or "unknown", lacks])
    titles = ["node", "", "Raft", "API", "disk", "lag"]
    console().print(Columns(titles, rows, right=[5], spare={4: 1}))
    typer.echo(view.quorum_text)
    if in_sync := sync_status(overview):
        typer.echo(in_sync)
    if not (view.can_commit or view.sheds):
        typer.echo(f"cannot commit: {'; '.join(view.hindrances)}")
    for member in view.members:
        if member.fault is not None:
            typer.echo(f"{member.name}: {member.fault}")
        if member.learning is not None:
            typer.echo(f"{member.name} is a learner: it {member.learning}")
    for name, history in _histories(config, view.members).items():
        if history is not None and history.gaps:
            typer.echo(f"{name} {_incomplete(history)}")


def add(path: Path | None, name: str, disk: str | None, wait_s: float, user: str | None) -> None:
    config = load_config(path)
    _change(path, user, "add", node=_node(config, name, disk))
    _watch(config, name, wait_s)


def remove(path: Path | None, name: str, user: str | None, accept_history_loss: bool = False) -> None:
    _change(path, user, "remove", name=name, accept_history_loss=accept_history_loss)


def replace(
    path: Path | None,
    old: str,
    new: str,
    disk: str | None,
    wait_s: float,
    user: str | None,
    accept_history_loss: bool = False,
) -> None:
    config = load_config(path)
    node = _node(config, new, disk)
    _change(path, user, "replace", name=old, node=node, accept_history_loss=accept_history_loss)
    _watch(config, new, wait_s)


def recover(path: Path | None, name: str, disk: str | None, wait_s: float, user: str | None) -> None:
    config = load_config(path)
    if disk is None and local_disk.create_if_lost(config, name):
        typer.echo(f"Created {config.node_dir(name)} as a new disk for {name}.")
    _change(path, user, "replace", name=name, node=_node(config, name, disk))
    _watch(config, name, wait_s)


def _histories(config: ClusterConfig, members: Sequence[MemberView]) -> dict[str, MemberHistory | None]:
    """Ask each member how much of the history it has. A member that does not respond maps to None."""
    asked = [Member(one.name, "", 0, one.api_url) for one in members]
    return {one.name: one.history for one in trio.run(MemberVersions(lambda: asked, client_tls.trust(config)).ask)}


def _incomplete(history: MemberHistory) -> str:
    if not history.fetching:
        return f"lacks {describe_gaps(history)}; no running node has them, but a stopped node or a backup may"
    return f"is fetching {describe_gaps(history)}"


def _node(config: ClusterConfig, name: str, disk: str | None) -> dict[str, Any]:
    node = config.node(name)
    return {
        "name": name,
        "host": node.raft.host,
        "port": node.raft.port,
        "api_url": node.api_url,
        "disk": local_disk.id_of(config, name) if disk is None else disk,
    }


def _change(path: Path | None, user: str | None, action: Literal["add", "remove", "replace"], **parts: Any) -> None:
    with connected(path, user=user, operates=True) as client:
        try:
            data = client.change_members(action, **parts)
        except ClientError as error:
            if not (error.may_have_run and _is_done(_leaders_view(load_config(path)), parts)):
                raise
            typer.echo("The response was lost, but the membership has changed as requested.")
            if action != "add":
                typer.echo(f"Unless the old disk of {parts['name']} is destroyed, rotate the keys that it holds.")
                typer.echo(ENDED_LOGINS.format(name=parts["name"]))
            return
    typer.echo(f"membership {data['version']}, entry {data['index']}: {data['note']}")
    for member in data["members"]:
        typer.echo(f"  {member['name']}: {'voter' if member['voter'] else 'learner'}, {member['raft']}")
    if action != "add":
        typer.echo(ENDED_LOGINS.format(name=parts["name"]))
    keys = data.get("keys_left")
    if keys and is_replaced_at_start():
        typer.echo(
            f"The old disk of {parts['name']} still holds keys of this cluster. Unless it is destroyed, see "
            "docs/kubernetes.md#a-lost-disk-may-have-been-copied."
        )
    elif keys:
        typer.echo(
            f"The old disk of {parts['name']} still holds keys of this cluster. Unless it is destroyed, rotate them:"
        )
        for one in keys:
            typer.echo(f"  {one['files']} can {one['allow']}:\n    {one['command']}\n    ({one['then']})")


def _is_done(view: NodeView, parts: dict[str, Any]) -> bool:
    """Return True if the members are those that a change asked for."""
    if "node" not in parts:
        return _member(view, parts["name"]) is None
    new_name = parts["node"]["name"]
    old_name = parts.get("name", new_name)
    if old_name != new_name and _member(view, old_name) is not None:
        return False
    member = _member(view, new_name)
    return member is not None and member.disk == parts["node"]["disk"]


def _watch(config: ClusterConfig, name: str, wait_s: float) -> None:
    """Print a new member's progress until it is a voter and has the history. Raises RequestFailed after `wait_s`."""
    end, message, index = time.monotonic() + wait_s, "has not reported yet", None
    time.sleep(min(wait_s, CONNECT_WAIT_S))
    while time.monotonic() < end:
        try:
            view = _leaders_view(config)
        except cluster.RequestFailed:
            why = "is waiting for the cluster to elect a leader"
        else:
            member = _member(view, name)
            if member is None or not member.voter:
                why = "is no longer a member" if member is None else member.learning or "is waiting for promotion"
            else:
                index = view.applied_index if index is None else index
                history = _histories(config, [member])[name]
                why = _awaited(member, history, index)
                if history is not None and not why:
                    rest = f", but it {_incomplete(history)}" if history.gaps else " and has the whole history"
                    typer.echo(f"{name} is a voter{rest}")
                    return
        if why != message:
            typer.echo(f"{name} {why}")
            message = why
        time.sleep(POLL_S)
    if wait_s:
        raise cluster.RequestFailed(
            f"{name} is not ready after {wait_s:g} s: it {message}. It continues to catch up by itself; check its "
            "progress with `qaexchange node list`"
        )


def _awaited(member: MemberView, history: MemberHistory | None, index: int) -> str:
    """Return what a new voter still has to do before it has the history up to `index`, or an empty string."""
    if history is None:
        return f"votes, but does not respond at {member.api_url} yet"
    if history.applied_index < index:
        return "votes, and is applying the log"
    return f"votes, and {_incomplete(history)}" if history.fetching else ""


def _member(view: NodeView, name: str) -> MemberView | None:
    return next((member for member in view.members if member.name == name), None)


def _leaders_view(config: ClusterConfig) -> NodeView:
    """Return the cluster status as the leader reports it. Raises RequestFailed."""
    with cluster.client(config, cluster.leader_url(cluster.fetch_overview(config))) as http:
        data = cluster.get(http, "/api/cluster")
    return msgspec.convert(data, NodeView)
