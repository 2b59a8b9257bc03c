"""`qaexchange init --hosts`, `join` and `node bundle`: set up a multi-machine cluster, with one installation archive
(bundle) per machine.
"""

from __future__ import annotations

import shlex
from pathlib import Path

import typer

from node.backup import cluster_names
from node.cli.cluster import fetch_overview
from node.host.config.loader import AUTHORITY, ClusterConfig, NodeConfig, config_of, find_config, load_config
from node.host.errors import ConfigError, OperatorError, SecretsError
from node.host.runtime.text_files import text_of
from node.host.security import certificates, disk_identity, secrets
from node.host.status.cluster_status import Overview
from node.host.terminal.screen import console
from node.ops.install import bundle as bundles
from node.ops.install import hosts as machines
from node.ops.install import join as install_join
from node.ops.install import replaced_config
lazy from node.host.terminal.tables import Columns


class CannotJoin(OperatorError):
    """A problem on this machine would prevent the node from running; nothing was changed."""


def create_cluster(path: Path | None, hosts: str, cluster: str | None, public: str = "") -> None:
    """Write a new cluster's configuration and secrets, and an installation archive for each machine. Raises ConfigError
    or SecretsError.
    """
    target = find_config(path).absolute()
    if target.exists():
        raise ConfigError(
            f"{target}: already exists; nothing was changed. Create a new cluster in an empty directory, or add a "
            "machine with `qaexchange node bundle NAME --host HOST`"
        )
    if cluster is None:  # a confirmation for a test cluster must not fit a live one
        cluster = cluster_names.first_id("exchange")
    text = machines.new_file(cluster, machines.read(hosts), public.replace(",", " ").split())
    config = config_of(target, text)
    config.check_beginning()
    if secrets.initialised(config):
        raise SecretsError(f"{config.secrets_dir}: holds the secrets of another cluster; nothing was changed")
    try:
        target.write_text(text, "utf-8")
    except OSError as error:
        raise ConfigError(f"{target}: cannot be written: {error.strerror}") from error
    password = secrets.initialise(config, shared_key=False)
    certificates.initialise(config)
    typer.echo(f"Created {target} for cluster {config.id!r} with {len(config.nodes)} nodes.\n")
    _show_ports(config.nodes)
    write_bundles(config)
    _show_authority(config)
    typer.echo(f"Administrator: {secrets.ADMIN_USERNAME}   password: {password}")
    typer.echo("The password is shown only once and is not stored.")


def write_bundles(config: ClusterConfig) -> None:
    """Write the bundles of all nodes and of the clients, and say where they go. Raises SecretsError."""
    typer.echo("\nCopy each bundle to its machine and run `qaexchange join FILE` there:\n")
    for node in config.nodes:
        _print_copy_command(bundles.write(config, node.name), node.api.host)
    typer.echo(f"\n{bundles.write(config, '')} is for clients and contains no secrets.")


def _print_copy_command(path: Path, host: str) -> None:
    shown = path.relative_to(Path.cwd()) if path.is_relative_to(Path.cwd()) else path
    there = f"[{host}]" if ":" in host else host
    typer.echo(f"  scp {shlex.quote(str(shown))} {there}:")


def _show_ports(nodes: tuple[NodeConfig, ...]) -> None:
    rows = []
    for node in nodes:
        rows.append([node.name, node.api.host, str(node.api.port), "clients and the other nodes", "HTTPS, WebSocket"])
        rows.append([node.name, node.raft.host, str(node.raft.port), "the other nodes", "mutual TLS"])
    typer.echo("Open these inbound TCP ports in your firewalls:\n")
    console().print(Columns(["node", "host", "port", "from", "protocol"], rows, right=[2]))


def _show_authority(config: ClusterConfig) -> None:
    typer.echo(
        f"{config.tls_dir / f'{AUTHORITY}.key'} is needed to issue certificates for new nodes: keep it here, off the "
        "nodes."
    )
    typer.echo(f"SHA-256 fingerprint of the CA certificate: {certificates.fingerprint(config)}")


def bundle(path: Path | None, name: str, host: str | None) -> None:
    """Write the installation bundle for node `name`, with a new certificate if the CA's private key is available.

    If `host` is given, first add the node to `cluster.toml`. Raises ConfigError or SecretsError.
    """
    config = load_config(path)
    known = [node.name for node in config.nodes]
    if host is not None:
        replaced_config.refuse_temporary_edit("set `nodes`; see docs/kubernetes.md#change-the-number-of-nodes")
        if name in known:
            raise ConfigError(f"{config.path}: {name} already exists; omit --host, or edit its [[nodes]] table")
        others = [machines.Host(node.raft, node.api) for node in config.nodes]
        (where,) = _one(machines.read(host, others), host)
        text = machines.with_node(text_of(config.path.read_bytes()), name, where, config.nodes)
        config = config_of(config.path, text)
        config.path.write_text(text, "utf-8")
        typer.echo(f"Added {name} to {config.path}. Other machines need this change only for their CLI commands.")
        if fix := config.node(name).fix:
            typer.echo(f"{name} serves FIX at {fix}: open that port, and give the address to FIX clients.")
    elif name not in known:
        raise ConfigError(f"{config.path}: no node {name!r}; add it with --host HOST")
    node = config.node(name)
    if certificates.needed(config) and (certificates.authority_key_is_here(config) or host is not None):
        expires = certificates.issue(config, name)
        typer.echo(f"{name} has a new certificate, valid until {expires:%Y-%m-%d}. The node gets it with this bundle:")
    _print_copy_command(bundles.write(config, name), node.api.host)


def _one(found: list[machines.Host], text: str) -> list[machines.Host]:
    if len(found) != 1:
        raise ConfigError(f"--host {text!r}: must be a single host")
    return found


def join(file: Path, directory: Path, *, replace: bool, formed: bool = False) -> None:
    """Install a node's or a client's installation archive (bundle) into `directory`. Raises SecretsError, ConfigError
    or CannotJoin.

    With `formed`, a new data directory waits to be admitted, even if no node responds.
    """
    found = bundles.read(file)
    config = install_join.planned_config(found, directory.resolve())
    name = found.manifest.node
    problems = list(install_join.obstacles(found, config, replaces=replace))
    if problems:
        raise CannotJoin("; ".join(problems) + ". Nothing was changed")
    overview = _ask_cluster(found, config)
    # True if a running node knows this node by a disk that is not on this machine.
    known = any(member.name == name and member.disk for view in overview.views for member in view.members)
    if formed and name and not (install_join.has_disk(config, name) or config.node(name).joins):
        known = True
    changes = replaced_config.keep_old(config.path, found.config)
    new = install_join.install(found, config, known=known)
    for line in changes:
        typer.echo(line)
    where = config.path.parent
    for warning in install_join.unknown_hosts(config):
        typer.echo(f"WARNING: {warning}.")
    if not name:
        typer.echo(f"Commands run in {where} now use cluster {config.id!r}. Try `qaexchange status`.")
        return
    if remark := install_join.address_warning(config.node(name)):
        typer.echo(f"Note: {remark}.")
    if found.restored is not None and (known or not new):
        why = f"a running node already knows {name} with another disk" if known else f"{name} already has its own"
        if formed and new:
            why = "--formed makes an empty disk wait for the leader's data"
        typer.echo(f"WARNING: the restored data in {file} was not installed, because {why}.")
    typer.echo(f"Installed {name} of cluster {config.id!r}: {config.path} and {config.data_dir}.")
    delete = f"Delete {file}, which contains private keys."
    if new or not disk_identity.has_started(config, name):
        typer.echo(f"{delete} Then, in {where}, start the node with `qaexchange serve`,")
        typer.echo("or install it as a service with `qaexchange service install`.")
    else:
        typer.echo(delete)
    if not new:
        typer.echo(f"If {name} is running, restart it, so that it uses the new settings and certificate.")
    if known and not any(view.leader for view in overview.views):
        typer.echo(
            f"WARNING: {name} has lost its disk, and the cluster has no leader to readmit it. See "
            "chaos/runbooks/lost-quorum.md."
        )
    elif new and (known or config.node(name).joins):
        action = "recover" if known else "add"
        typer.echo(f"Then admit it to the cluster with `qaexchange node {action} {name}`.")
        if not known:
            typer.echo(f"If it takes the place of a dead node, run `qaexchange node replace OLD {name}` instead.")


def _ask_cluster(found: bundles.Bundle, config: ClusterConfig) -> Overview:
    """Poll the nodes if the bundle is for a node that has no data directory on this machine yet."""
    name = found.manifest.node
    if not name or install_join.has_disk(config, name):
        return Overview(())
    with install_join.staged(found, config) as there:
        return fetch_overview(there)
