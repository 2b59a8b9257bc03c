"""`qaexchange reset-admin-password`: reset a lost password, using a node's secrets instead of a login."""

from __future__ import annotations

import os
import time
from pathlib import Path

import typer

from api.access.identity import node_tokens
from api.access.identity.node_keys import NodeKeys
from api.access.identity.tokens import TokenKeys
from node.cli import cluster, credentials
from node.cli.admin.user import suspended_keys_advice
from node.cli.cluster import RequestFailed
from node.cli.output import format_value
from node.host.config.loader import ClusterConfig, load_config
from node.host.errors import SecretsError
from node.host.security import disk_identity, secrets, token_key
from node.host.status.cluster_status import explain
from qaexchange import Unauthenticated
from qaexchange.bodies.outcomes import Recovered
from qaexchange.operation import write


@write("POST", "/admin/password-recovery", share=0.5)
def _recover(self: object, username: str, new_password: str, end_second_factor: bool) -> Recovered:  # type: ignore[empty-body]
    """Send the leader a password reset that is signed with a node's keys (`api.rest.identity.recovery`)."""


def run(path: Path | None, name: str, *, end_second_factor: bool = False) -> None:
    """Prompt for a new password, set it through the leader and save the login. Raises SecretsError, RequestFailed."""
    config = load_config(path)
    shared = _keys(config)
    with credentials.connected(path, known=False) as client:
        node = _node_here(config)
        own = None if shared.active else token_key.load(config, node)
        keys = TokenKeys(shared.active, shared.keys, NodeKeys(own))
        password = credentials.ask_password(f"new password for {name}", new=True)
        client.use_token(node_tokens.issue(keys, cluster=config.id, node=node, now_s=time.time()))
        try:
            recovered = _recover.start(
                client.caller(), username=name, new_password=password, end_second_factor=end_second_factor
            )
            login = client.carry_out(recovered)
        except Unauthenticated as error:
            raise RequestFailed(
                f"{error.message}; check that {config.jwt_keys_path} belongs to the running cluster"
            ) from error
    kept = credentials.save_login(config, login.username, login.token)
    typer.echo(f"{login.username} has a new password, and that user's earlier sessions are revoked.")
    for line in _details(login):
        typer.echo(line)
    typer.echo(f"You are logged in; the login is saved in {kept}.")


def _details(recovered: Recovered) -> list[str]:
    """Return the lines that name what was revoked, and the access that an intruder may still have."""
    lines = [
        f"Revoked the session from {session.address} ({session.client}), "
        f"begun {format_value('began_at_ns', session.began_at_ns)}."
        for session in recovered.revoked_sessions
    ]
    lines += [f"Revoked the API key {name!r}." for name in recovered.revoked_keys]
    if recovered.suspended_keys:
        lines.append(suspended_keys_advice(recovered.username, recovered.suspended_keys))
    if recovered.created_administrators:
        names = ", ".join(recovered.created_administrators)
        lines.append(f"{recovered.username} made these administrators, who keep their access: {names}.")
    if recovered.other_administrators:
        lines.append(f"The other administrators are: {', '.join(recovered.other_administrators)}.")
    if recovered.created_administrators or recovered.other_administrators:
        lines.append("If you do not know one of them, run `qaexchange user freeze NAME`.")
    return lines


def _keys(config: ClusterConfig) -> secrets.SigningKeys:
    """Load the cluster's token signing keys, which authorize a password reset without a login. Raises SecretsError."""
    path = config.jwt_keys_path
    if not os.access(path, os.R_OK):
        raise SecretsError(
            f"{path}: missing or not readable. Run this on a node's machine, as the system user that runs the node, "
            "or ask an administrator to run `qaexchange user reset-password`"
        )
    return secrets.load_signing_keys(config)


def _node_here(config: ClusterConfig) -> str:
    """Return the name of a cluster member whose data directory is on this machine. Raises SecretsError or
    RequestFailed.

    The membership comes from the leader, because a removed node may still consider itself a member.
    """
    overview = cluster.fetch_overview(config)
    if overview.leader is None:
        raise RequestFailed(explain(overview))
    members = [member.name for member in overview.leader.members]
    for name in members:
        if disk_identity.path_of(config, name).exists():
            return name
    raise SecretsError(
        f"{config.data_dir}: holds no node of this cluster ({', '.join(members)}); run this on a node's machine"
    )
