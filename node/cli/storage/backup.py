"""`qaexchange backup`: download a backup from a running node. The file appears only once it is verified."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

import httpx
import typer
from rich.console import Console
from rich.progress import DownloadColumn, Progress, SpinnerColumn, TransferSpeedColumn

from node.backup.archive import BackupError, Manifest, open_archive
from node.cli import cluster
from node.cli.cluster import RequestFailed
from node.cli.credentials import connected
from node.host.config.loader import load_config
from node.host.status.cluster_status import Overview
from storage import system
from storage.files import sync_directory

BACKUP: Final = "/admin/cluster/backup"
READ_TIMEOUT_S: Final = 60.0  # give up if the node sends nothing for this long
_PART: Final = ".part"
_COLUMNS: Final = (SpinnerColumn(), DownloadColumn(), TransferSpeedColumn())


def run(path: Path | None, *, to: Path, node: str | None, user: str | None) -> None:
    """Download a backup from a running node and verify it. Raises ConfigError, RequestFailed or BackupError, leaving no
    file behind.
    """
    config = load_config(path)
    overview = cluster.fetch_overview(config)
    source = config.node(node if node is not None else _best_follower(overview))
    with connected(path, user=user, operates=True) as client:
        headers = {"Authorization": f"Bearer {client.token}"}
    directory = to if to.is_dir() else to.parent
    part = directory / f".{config.id}-{source.name}-{os.getpid()}{_PART}"
    try:
        try:
            with cluster.client(config, source.api_url) as http:
                download(http, headers, part)
            manifest = open_archive(part).manifest
            name = f"{manifest.cluster}-{manifest.node}-{manifest.index}.tar" if to.is_dir() else to.name
            _publish(part, directory / name)
            sync_directory(directory)
        finally:
            part.unlink(missing_ok=True)
    except OSError as error:
        raise BackupError(f"{error.filename or directory}: {error.strerror or error}; no backup was made") from error
    typer.echo(f"{directory / name}: {describe(manifest)}")
    typer.echo("The backup contains all accounts and password hashes, but no keys or certificates. Keep it private.")
    # A node checks its archive as it makes a backup, so the first overview may not show a loss.
    view = cluster.fetch_overview(config).result_for(source.name).view
    if view is not None and view.history_gaps:
        warning = f"the history of {source.name} is incomplete, and so is this backup's; choose another with --node"
        typer.echo(f"WARNING: {warning}.", err=True)


def _publish(part: Path, target: Path) -> None:
    """Give a verified download its name. Raises OSError, and never overwrites a file."""
    try:
        os.link(part, target)
    except OSError:  # the name is taken, or the disk has no hard links
        target.touch(exist_ok=False)  # claims the name, because a rename overwrites
        try:
            system.rename(part, target)
        except OSError:
            target.unlink()
            raise


def describe(manifest: Manifest) -> str:
    """Return a one-line summary of a backup."""
    kept = ", ".join(str(one.index) for one in manifest.snapshots) or "none"
    return (
        f"cluster {manifest.cluster}, node {manifest.node}, at entry {manifest.index}, state hash "
        f"{manifest.state_hash}; snapshots at {kept}, log {manifest.log_first} to {manifest.log_last}"
    )


def _best_follower(overview: Overview) -> str:
    """Return the name of the node to back up: the most up-to-date follower, or the leader if no follower responds."""
    views = [result.view for result in overview.results if result.view is not None]
    if not views:
        raise RequestFailed("no node responds; `qaexchange restore` also accepts the data directory of a stopped node")
    best = max(views, key=lambda view: (view.role != "leader", view.applied_index))
    return best.node


def download(http: httpx.Client, headers: dict[str, str], part: Path) -> None:
    """Stream the backup into the new file `part`. Raises RequestFailed or OSError."""
    timeout = httpx.Timeout(cluster.TIMEOUT_S, read=READ_TIMEOUT_S)
    descriptor = os.open(part, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "wb") as file:
        try:
            with http.stream("POST", BACKUP, headers=headers, timeout=timeout) as answer:
                if answer.status_code != httpx.codes.OK:
                    answer.read()
                    cluster.data_of(answer)
                console = Console(stderr=True)
                with Progress(*_COLUMNS, console=console, transient=True, disable=not console.is_terminal) as progress:
                    received = progress.add_task(part.name, total=None)  # the size is not known in advance
                    for chunk in answer.iter_raw():
                        file.write(chunk)
                        progress.advance(received, len(chunk))
        except httpx.HTTPError as error:
            raise RequestFailed(
                f"{http.base_url}: the backup was interrupted ({type(error).__name__} {error}); see that node's log"
            ) from error
        file.flush()
        system.os.fsync(file.fileno())
