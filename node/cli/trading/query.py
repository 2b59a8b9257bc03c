"""`qaexchange query`: run an SQL query on the trading history."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from node.cli.credentials import connected
from node.cli.output import show
from node.host.config.loader import load_config

TIMEOUT_MARGIN_S: Final = 10.0  # added to the query's own time limit


def run(path: Path | None, sql: str, user: str | None, *, as_json: bool) -> None:
    """Run an SQL query on the leader and print the rows. Raises ConfigError or RequestFailed."""
    with connected(path, user=user, timeout_s=load_config(path).history.query_seconds + TIMEOUT_MARGIN_S) as client:
        show(client.sql(sql), as_json=as_json)
