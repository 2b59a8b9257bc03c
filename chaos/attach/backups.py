"""Fetches the logs of a deployed cluster's nodes through the backup route, for `chaos attach`."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

from chaos.records.replicated_log import BACKUP
from node.backup.archive import BackupError, open_archive
from node.cli import cluster
from node.cli.storage.backup import download
from node.host.config.loader import ClusterConfig
from node.host.errors import OperatorError


def fetch_logs(config: ClusterConfig, token: str, first_index: int, into: Path) -> Iterator[str]:
    """Download a backup of each node whose log is not in `into` yet, and yield the reason for each that is unusable.

    A backup must reach back to the log entry `first_index`. Blocks.
    """
    for node in config.nodes:
        place = into / f"{node.name}.1"
        if place.exists():
            continue
        place.mkdir(mode=0o700, parents=True)
        try:
            with cluster.client(config, node.api_url) as http:
                download(http, {"Authorization": f"Bearer {token}"}, place / BACKUP)
            if open_archive(place / BACKUP).manifest.log_first > first_index:
                raise BackupError("its snapshots are newer than the beginning of the run; use a shorter --duration")
        except (OperatorError, OSError) as error:
            (place / BACKUP).unlink(missing_ok=True)
            place.rmdir()
            yield f"cannot read the log of {node.name} from a backup: {error}"
