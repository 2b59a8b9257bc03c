"""An exchange with every product of a build's shipped `cluster.toml`."""

from __future__ import annotations

from pathlib import Path
from typing import Any, Final

import trio

from benchmarks.headline.builds import Build
from node.host.config.loader import tables_of
from node.ops.local.cluster import PASSWORD_COST_MIN, Launch, LocalCluster, loopback_nodes
from qaexchange import Instrument, TrioClient

SNAPSHOT_ENTRIES: Final = 500  # of a single node, so that its holds include several snapshots
LISTED_S: Final = 3.0  # the listing is complete when the number of contracts has not changed for this long


def create(build: Build, folder: Path, nodes: int, *, settles: bool = False) -> LocalCluster:
    base = build.root / "cluster.toml"
    shipped = tables_of(base)
    tables: dict[str, Any] = {name: shipped[name] for name in ("products", "contracts", "market")}
    if not settles:
        tables["market"]["settle_at"] = ""
    if nodes == 1:  # it has no links, and its certificate would expire when its clock moves
        tables |= {"tls": {"links": "plain"}, "raft": {"snapshot_entries": SNAPSHOT_ENTRIES}}
    api = {"password_cost": PASSWORD_COST_MIN}
    cluster = LocalCluster.temporary(
        folder, loopback_nodes(nodes, fix=True), base=base, instruments=[], api=api, **tables
    )
    cluster.launches = {node.name: Launch(environ=build.environ) for node in cluster.config.nodes}
    return cluster


def client_of(cluster: LocalCluster) -> TrioClient:
    return TrioClient([node.api_url for node in cluster.config.nodes], timeout_s=120)


async def when_listed(cluster: LocalCluster, admin: TrioClient) -> list[Instrument]:
    """Log the administrator in, and return the contracts that have not ended, once the exchange has listed them all."""
    await cluster.wait_until_ready(120)
    await admin.login("admin", cluster.administrator_password or "")
    before, listed = -1, await admin.instruments(live=True)
    while len(listed) != before:
        await trio.sleep(LISTED_S)
        before, listed = len(listed), await admin.instruments(live=True)
    return listed
