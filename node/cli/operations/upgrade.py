"""`qaexchange upgrade`: activate the newest version of the exchange's rules, or preview its effect on stored data."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec
import typer

from api.base.schemas import encoding
from node.backup.rehearsal import Rehearsal
from node.backup.rehearsal import rehearse as replayed
from node.backup.sources import open_source
from node.cli import cluster
from node.cli.credentials import connected
from node.exchange.levels.rules import LEVELS
from node.host.config.loader import load_config
from node.host.status.cluster_status import Overview, explain, releases
from node.host.terminal.screen import print_json
from qaexchange.bodies.logins import SuspendedKey

LINES_MAX: Final = 20  # per kind of difference in text output; JSON has more


def run(path: Path | None, user: str | None, *, as_json: bool) -> None:
    """Activate the newest version of the exchange's rules. Raises ConfigError, or RequestFailed if a node does not
    support that version.
    """
    config = load_config(path)
    overview = cluster.fetch_overview(config)
    leader = overview.leader
    if leader is None:
        raise cluster.RequestFailed(explain(overview))
    if leader.rules.known == 1:
        raise cluster.RequestFailed(f"the leader, {leader.node}, does not support newer rules: {releases(overview)}")
    members = Overview(tuple(one for one in overview.results if one.node.name not in overview.non_members))
    if any(view.rules.known > leader.rules.known for view in members.views):  # the leader would see nothing to do
        raise cluster.RequestFailed(f"not every member supports the newest rules: {releases(members)}")
    with connected(path, user=user, operates=True) as client:
        data = client.raise_rules()
    if as_json:
        print_json(msgspec.json.format(msgspec.json.encode(data), indent=2))
        return
    if data["level"] == data["raised_from"]:
        typer.echo(f"The rules are at level {data['level']} already, the newest that {leader.node} knows.")
        return
    typer.echo(f"The rules are at level {data['level']} now, from {data['raised_from']}. What changed:")
    for rules in LEVELS[data["raised_from"] : data["level"]]:
        for text in rules.corrects:
            typer.echo(f"  {rules.level}: {text}")
    keys = msgspec.convert(data.get("first_suspended_keys", []), list[SuspendedKey])
    for line in _suspension_lines("has suspended", data.get("suspended_keys", 0), keys):
        typer.echo(line)


def _suspension_lines(verb: str, count: int, keys: list[SuspendedKey]) -> list[str]:
    if not count:
        return []
    return [
        f"The switch {verb} these keys of customers, because their issuer is no longer an active administrator:",
        *(f"  {key.name!r} of {key.username}, issued by {key.issued_by}" for key in keys[:LINES_MAX]),
        *_rest(count, "keys"),
        "After the switch, resume them with `qaexchange user take-over-keys ISSUER`, or revoke them with "
        "`qaexchange user revoke-issued-keys ISSUER`.",
    ]


def rehearse(path: Path, *, as_json: bool) -> int:
    """Replay a backup or data directory under the newest rules and print the differences. Read-only.

    Return 0 if nothing differs, else 1. Raises BackupError.
    """
    found = replayed(open_source(path))
    if as_json:
        print_json(msgspec.json.format(encoding.encode(found), indent=2))
    else:
        for line in rehearsal_lines(found):
            typer.echo(line)
    return 0 if found.same else 1


def rehearsal_lines(found: Rehearsal) -> list[str]:
    """Format the differences found by replaying stored data under the newest rules as lines of text."""
    lines = [f"{found.cluster_id}, entries {found.first} to {found.last}; rules at level {found.level}."]
    if found.level == found.newest:
        return [*lines, "This is the newest level that this release supports."]
    lines.append(f"Level {found.newest} would have changed:")
    lines += [f"  {text}" for text in found.corrects]
    if found.same:
        return [*lines, "None of the stored results would differ."]
    lines += _suspension_lines("will suspend", found.suspended_keys, found.first_suspended_keys)
    lines.append(
        f"{found.requests_differ} requests, {found.orders_differ} orders and {found.accounts_differ} accounts differ."
    )
    for one in found.accounts[:LINES_MAX]:
        changes = ", ".join(f"{name} {was} -> {would_be}" for name, (was, would_be) in one.figures.items())
        lines.append(f"  {one.account_id}: {changes}")
    lines += _rest(found.accounts_differ, "accounts")
    for request in found.requests[:LINES_MAX]:
        who = f" of {request.account_id}" if request.account_id else ""
        lines.append(f"  entry {request.index}, {request.command}{who}: {request.was} -> {request.would_be}")
    return lines + _rest(found.requests_differ, "requests")


def _rest(count: int, what: str) -> list[str]:
    return [f"  and {count - LINES_MAX} more {what}; --json shows up to a thousand"] if count > LINES_MAX else []
