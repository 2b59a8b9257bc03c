"""`qaexchange service`: manage a node's systemd unit."""

from __future__ import annotations

from pathlib import Path
from typing import Annotated

import typer

from node.cli.options import ConfigOption
from node.host.config.loader import load_config
from node.host.native import build as native_build
from node.host.native import loader as native_loader
from node.host.security import disk_identity
from node.host.terminal.screen import say
from node.ops.install import systemd_unit

app = typer.Typer(
    add_completion=False, help="Run nodes as systemd services: install, show, uninstall.", no_args_is_help=True
)

NodeOption = Annotated[
    str | None,
    typer.Option(
        "--node", metavar="NAME", help="Name of the node; default: the only one with a directory on this machine."
    ),
]
UserOption = Annotated[str, typer.Option("--user", metavar="NAME", help="Unprivileged system user to run the node as.")]
DirectoryOption = Annotated[Path, typer.Option("--directory", metavar="DIR", help="Directory of systemd unit files.")]


@app.command()
def install(
    node: NodeOption = None,
    user: UserOption = systemd_unit.USER,
    config: ConfigOption = None,
    directory: DirectoryOption = systemd_unit.DIRECTORY,
    replace: Annotated[
        bool, typer.Option("--replace", help="Overwrite an existing systemd unit file that differs.")
    ] = False,
) -> None:
    """Write a node's systemd unit file, and compile the exchange if needed. Then start it with `systemctl`."""
    cluster = load_config(config)
    node = node or disk_identity.only_local_node(cluster)
    path, new = systemd_unit.install(cluster, node, user, directory, replace=replace)
    say(f"{path} is {'new' if new else 'already up to date'}.")
    _compile()
    for text in systemd_unit.obstacles(cluster, node, user):
        say(f"The service cannot start yet: {text}")
    say(f"Next: `systemctl daemon-reload && systemctl enable --now {path.name}`; its log: `journalctl -fu {path.name}`")
    if new and replace:
        say(f"A running node keeps the old unit until `systemctl restart {path.name}`.")


def _compile() -> None:
    """Store a native build in the package, because the service's user cannot read this user's cache."""
    if native_loader.switched_off() or native_loader.is_current(native_loader.BUNDLED):
        return
    say("Compiling the exchange for the service, which can take a few minutes.")
    try:
        native_build.bundle()
    except (native_build.CompilingError, OSError) as error:
        say(f"The service will start interpreted, which makes orders slower: {error}")
    else:
        say(f"The service will start compiled ({native_loader.BUNDLED}).")


@app.command()
def show(node: NodeOption = None, user: UserOption = systemd_unit.USER, config: ConfigOption = None) -> None:
    """Print the systemd unit file that `service install` would write."""
    cluster = load_config(config)
    typer.echo(systemd_unit.text_of(cluster, node or disk_identity.only_local_node(cluster), user), nl=False)


@app.command()
def uninstall(
    node: Annotated[str, typer.Option("--node", metavar="NAME", help="Name of the node.")],
    directory: DirectoryOption = systemd_unit.DIRECTORY,
) -> None:
    """Remove a node's systemd unit file. The node's data is kept."""
    path = systemd_unit.uninstall(node, directory)
    say(f"Removed {path}; the data of {node} is unchanged. Next: `systemctl daemon-reload`")
