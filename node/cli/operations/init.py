"""`qaexchange init`: create a cluster's secrets, certificates and node directories."""

from __future__ import annotations

import os
from pathlib import Path
from typing import TYPE_CHECKING

import typer

from node.host.config import default as config_default
from node.host.config.loader import SECRETS_DIR, ClusterConfig, find_config, load_config
from node.host.errors import IdentityError
from node.host.security import certificates, disk_identity, sealing, secrets

if TYPE_CHECKING:
    from node.ops.local.layout import Layout


def run(path: Path | None, node: str | None = None) -> None:
    """Create the missing secrets of the cluster, or of one `node`. Raises ConfigError, SecretsError, IdentityError."""
    if node is not None:
        _one(load_config(path), node)
        return
    config = begin(path)
    certificates_lack = certificates.needed(config) and not certificates.initialised(config)
    if secrets.initialised(config) and (certificates_lack or not sealing.path_of(config).exists()):
        complete(config)
    else:
        make(config)


def begin(path: Path | None, layout: Layout | None = None) -> ClusterConfig:
    """Load the configuration. If no file is given and none exists, first write the default `cluster.toml`, with
    the nodes and ports of `layout`. In a fresh clone, other nodes or ports go into `cluster.local.toml`.

    If secrets already exist, a missing file is an error instead, because they belong to a cluster configured elsewhere.
    """
    environ = os.environ
    secrets_dir = Path(environ.get("QAEXCHANGE_DATA_DIR") or "data") / SECRETS_DIR
    if path is None and not environ.get("QAEXCHANGE_CONFIG") and not secrets_dir.exists():
        config_path = find_config()
        if layout is not None:
            new = layout.write(config_path)
        else:
            new = config_path if config_default.write(config_path) else None
        if new is not None:
            size = layout.size if layout else "three nodes"
            typer.echo(f"Created {new.absolute()} with {size} on this machine. Its comments explain every setting.")
    return load_config(path)


def complete(config: ClusterConfig, *, brief: bool = False) -> None:
    """Create any missing secrets, leaving existing ones unchanged. See `make` for `brief`."""
    if not secrets.initialised(config):
        make(config, brief=brief)
        return
    if not sealing.path_of(config).exists():
        sealing.make(config)
        typer.echo(
            f"Created {sealing.path_of(config)}, the key that encrypts user secrets such as two-factor secrets. Copy "
            "it to every node; running nodes load it within seconds."
        )
    if certificates.needed(config) and not certificates.initialised(config):
        certificates.initialise(config)
        _explain_certificates(config)
    if disk_identity.missing(config):
        disk_identity.create_founders(config, older=True)


def make(config: ClusterConfig, *, brief: bool = False) -> None:
    """Create a new cluster's secrets and its nodes' data directories, and print the administrator's password once.

    `brief` leaves out the advice on distributing them, for a cluster on one machine.
    """
    config.check_beginning()
    password = secrets.initialise(config)
    if disk_identity.missing(config):
        disk_identity.create_founders(config)
    if certificates.needed(config):
        certificates.initialise(config)
    if not brief:
        _explain_distribution(config)
    typer.echo(f"Administrator: {secrets.ADMIN_USERNAME}   password: {password}")
    typer.echo(
        "The password is shown only once and is not stored. If you lose it, run `qaexchange reset-admin-password` "
        "on a node's machine."
    )


def _explain_distribution(config: ClusterConfig) -> None:
    typer.echo(f"Secrets of cluster {config.id!r} are in {config.secrets_dir}; every node needs a copy.")
    if certificates.needed(config):
        _explain_certificates(config)
    directories = ", ".join(node.name for node in config.founders)
    typer.echo(
        f"{config.data_dir} has a directory for each of {directories}. Give each node only its own: it contains the "
        "node's disk identity."
    )


def _explain_certificates(config: ClusterConfig) -> None:
    names = ", ".join(node.name for node in config.nodes)
    typer.echo(
        f"Certificates for the peer connections of {names} are in {config.tls_dir}. Each node needs ca.pem and its "
        "own .pem and .key files. ca.key is only needed to issue certificates: keep it off the nodes."
    )


def _one(config: ClusterConfig, node: str) -> None:
    """Create a node's data directory and `identity.json` if they are missing, and issue or renew its certificate where
    possible.
    """
    table = next((known for known in config.nodes if known.name == node), None)
    joined = None
    if table is not None and not disk_identity.path_of(config, node).exists():
        joined = disk_identity.join(config, node)
        action = "add" if table.joins else "recover"
        typer.echo(
            f"Created {config.node_dir(node)} for {node}, with disk id {joined.disk}. Start it with `qaexchange "
            f"serve --node {node}`, then admit it with `qaexchange node {action} {node}`."
        )
    if certificates.needed(config) and (joined is None or certificates.authority_key_is_here(config)):
        _issue(config, node)
    elif joined is None:
        raise IdentityError(f"{config.node_dir(node)}: node {node} is already initialized; nothing was changed")


def _issue(config: ClusterConfig, node: str) -> None:
    expires = certificates.issue(config, node)
    typer.echo(
        f"{config.tls_dir}: issued {node}.pem and {node}.key, valid until {expires:%Y-%m-%d}. Copy them and ca.pem "
        f"to {node} and (re)start it; the other nodes need no change."
    )
    if node not in [known.name for known in config.nodes]:
        typer.echo(f"{config.path} has no [[nodes]] table for {node} yet.")
