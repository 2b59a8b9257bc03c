"""`qaexchange transfer`: transfer Raft leadership to another node."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import typer

from node.cli.credentials import chosen_url, connected
from node.host.config.loader import ClusterConfig, load_config
from node.host.status.cluster_status import look_once

LOOK_S: Final = 1.0


def run(path: Path | None, target: str | None, user: str | None) -> None:
    """Transfer leadership and print the new leader. Raises ConfigError or RequestFailed."""
    config = load_config(path)
    if target is not None:
        config.node(target)
    follower_url = _detour(config)
    # Checking the user's permissions beforehand is a request to the leader.
    with connected(path, user=user, operates=follower_url is None, first=follower_url) as client:
        typer.echo(f"{client.transfer_leadership(target)['leader']} is now the leader")


def _detour(config: ClusterConfig) -> str | None:
    """If the leader's API does not respond, return the URL of a follower that would pass the request on."""
    if chosen_url() is not None:
        return None
    overview = look_once(config, LOOK_S)
    if overview.leader is not None:
        return None
    return next((config.node(view.node).api_url for view in overview.views if view.leaders_api_closed), None)
