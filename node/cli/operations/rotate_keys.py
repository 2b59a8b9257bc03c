"""`qaexchange rotate-keys`: rotate the token signing key or the TLS certificates."""

from __future__ import annotations

import time
from pathlib import Path

import typer

from node.cli.cluster import RequestFailed, fetch_overview
from node.cli.operations.key_rotation import blockers, shared_key_users
from node.host.config.loader import load_config
from node.host.security import certificates
from node.host.security.secrets import retire, rotate
from node.ops.install.replaced_config import refuse_temporary_edit


def run(path: Path | None, *, force: bool, links: bool, retires: bool) -> None:
    """Run the next step of rotating the token signing key.

    With `links`, rotate the certificates instead. With `retires`, remove the shared signing keys instead. Raises
    ConfigError, SecretsError or RequestFailed.
    """
    refuse_temporary_edit(
        "a new value of `restart` renews the certificates, and a restore replaces the CA and the token keys; see "
        "docs/kubernetes.md#a-lost-disk-may-have-been-copied"
    )
    config = load_config(path)
    if links:
        typer.echo(certificates.rotate(config))
        return
    if retires:
        lacking = [] if force else shared_key_users(fetch_overview(config))
        if lacking:
            raise RequestFailed(
                f"{', '.join(lacking)}: may still sign with the shared key, so nothing was changed. Nodes use their "
                "own keys from release 0.5.0 on, after `qaexchange upgrade`; --force skips this check"
            )
        typer.echo(retire(config))
        return
    reasons = [] if force else blockers(config, fetch_overview(config), time.time())
    if reasons:
        raise RequestFailed(
            f"live tokens would become invalid, so nothing was changed: {'; '.join(reasons)}. Copy "
            f"{config.jwt_keys_path} to every node, wait, and run this again; --force skips this check"
        )
    typer.echo(rotate(config))
