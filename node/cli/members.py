"""`qaexchange node`: list and change the cluster's membership through the leader."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Any, Final, Literal

import msgspec
import typer

from node.cli import cluster
from node.cli.credentials import connected
from node.config.loader import ClusterConfig, load_config
from node.console.screen import console, print_json
from node.observability.cluster_status import MemberView, NodeView
from node.security import disk_identity

POLL_S: Final = 0.5
CONNECT_WAIT_S: Final = 1.0  # time for a new node to connect before its progress is first checked


def show(path: Path | None, *, as_json: bool) -> None:
    config = load_config(path)
    view = _leaders_view(config)
    if as_json:
        body = {"version": view.membership_version, "quorum": view.quorum_text, "members": view.members}
        print_json(msgspec.json.format(msgspec.json.encode(body), indent=2))
        return
    from node.console.tables import Columns

    typer.echo(f"membership {view.membership_version}")
    rows = []
    for member in view.members:
        standing = "leader" if member.leads else "voter" if member.voter else "learner"
        lacks = "" if member.lag is None else str(member.lag)
        rows.append([member.name, standing, member.raft, member.api_url, member.disk or "unknown", lacks])
    titles = ["node", "", "Raft", "API", "disk", "lag"]
    console().print(Columns(titles, rows, right=[5], spare={4: 1}))
    typer.echo(view.quorum_text)
    for member in view.members:
        if member.learning is not None:
            typer.echo(f"{member.name} is a learner: it {member.learning}")


def add(path: Path | None, name: str, disk: str | None, wait_s: float, user: str | None) -> None:
    config = load_config(path)
    _change(path, user, "add", node=_node(config, name, disk))
    _watch(config, name, wait_s)


def remove(path: Path | None, name: str, user: str | None) -> None:
    _change(path, user, "remove", name=name)


def replace(path: Path | None, old: str, new: str, disk: str | None, wait_s: float, user: str | None) -> None:
    config = load_config(path)
    _change(path, user, "replace", name=old, node=_node(config, new, disk))
    _watch(config, new, wait_s)


def recover(path: Path | None, name: str, disk: str | None, wait_s: float, user: str | None) -> None:
    config = load_config(path)
    if disk is None and not disk_identity.path_of(config, name).exists():
        disk_identity.join(config, name)
        typer.echo(f"Created {config.node_dir(name)} as a new disk for {name}.")
    _change(path, user, "replace", name=name, node=_node(config, name, disk))
    _watch(config, name, wait_s)


def _node(config: ClusterConfig, name: str, disk: str | None) -> dict[str, Any]:
    node = config.node(name)
    return {
        "name": name,
        "host": node.raft.host,
        "port": node.raft.port,
        "api_url": node.api_url,
        "disk": disk_identity.load(config, name).disk if disk is None else disk,
    }


def _change(path: Path | None, user: str | None, action: Literal["add", "remove", "replace"], **parts: Any) -> None:
    with connected(path, user=user, operates=True) as client:
        data = client.change_members(action, **parts)
    typer.echo(f"membership {data['version']}, entry {data['index']}: {data['note']}")
    for member in data["members"]:
        typer.echo(f"  {member['name']}: {'voter' if member['voter'] else 'learner'}, {member['raft']}")
    if keys := data.get("keys_left"):  # older leaders omit this field
        typer.echo(
            f"The old disk of {parts['name']} still holds keys of this cluster. Unless it is destroyed, rotate them:"
        )
        for one in keys:
            typer.echo(f"  {one['files']} can {one['allow']}:\n    {one['command']}\n    ({one['then']})")


def _watch(config: ClusterConfig, name: str, wait_s: float) -> None:
    """Print a learner's progress until it becomes a voter. Raises RequestFailed after `wait_s`."""
    end, message = time.monotonic() + wait_s, ""
    time.sleep(min(wait_s, CONNECT_WAIT_S))
    while time.monotonic() < end:
        member = _member(_leaders_view(config), name)
        if member is not None and member.voter:
            typer.echo(f"{name} is a voter")
            return
        why = "is no longer a member" if member is None else member.learning or "is waiting for promotion"
        if why != message:
            typer.echo(f"{name} {why}")
            message = why
        time.sleep(POLL_S)
    if wait_s:
        raise cluster.RequestFailed(
            f"{name} is still a learner after {wait_s:g} s: it {message}. It is promoted automatically once it has "
            "caught up; check its progress with `qaexchange node list`"
        )


def _member(view: NodeView, name: str) -> MemberView | None:
    return next((member for member in view.members if member.name == name), None)


def _leaders_view(config: ClusterConfig) -> NodeView:
    """Return the cluster status as the leader reports it. Raises RequestFailed."""
    with cluster.client(config, cluster.leader_url(cluster.fetch_overview(config))) as http:
        data = cluster.get(http, "/api/cluster")
    return msgspec.convert(data, NodeView)
