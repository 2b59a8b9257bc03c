"""A node of the last release on an older Python reaches the same state as this release's nodes."""

from __future__ import annotations

import tomllib
from decimal import Decimal
from pathlib import Path

import pytest
import trio

from chaos.lab import released
from node.host.security.secrets import ADMIN_USERNAME
from node.host.status.cluster_status import StatusPoller
from node.ops.local.cluster import Launch, LocalCluster
from qaexchange import NewOrder, Rejected, TrioClient
from tests.api.client.real import CU, order, trader
from tests.install.pythons import environment
from tests.released.test_mixed import LAST, founded_by
from tests.released.test_mixed import last as last

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(900),
]  # the first test waits for hundreds of megabytes of packages

# Assigned in Unicode 16, so its printability and `repr` depend on the Python version.
FACE = "\U0001fae9"


async def one_state(cluster: LocalCluster) -> int:
    """Wait until all nodes have applied the same entries, assert equal state hashes, and return the last index."""
    async with StatusPoller(cluster.config) as observer:
        while True:
            overview = await observer.look()
            assert overview.disagreements == ()
            if len({view.applied_index for view in overview.views}) == 1 and len(overview.views) == 3:
                assert len({view.state_hash for view in overview.views}) == 1
                return overview.views[0].applied_index
            await trio.sleep(0.05)


async def trade(ada: TrioClient, grace: TrioClient, accounts: tuple[str, str], round_: int) -> None:
    buyer, seller = accounts
    for price in range(69_000, 69_200, 10):
        await ada.submit(order(buyer, "BUY", price, lots=2))
        await grace.submit(order(seller, "SELL", price, lots=1))
    same_id = f"{round_}{FACE}"
    await ada.submit(NewOrder(buyer, CU, "BUY", "OPEN", 1, Decimal(68_000), client_order_id=same_id))
    with pytest.raises(Rejected) as refused:
        await ada.submit(NewOrder(buyer, CU, "BUY", "OPEN", 2, Decimal(68_000), client_order_id=same_id))
    assert refused.value.name == "REQUEST_ID_REUSED"


async def test_nodes_on_two_pythons_agree_under_either_leader(older_python: Path, last: Path, tmp_path: Path) -> None:
    released.extract(LAST, ["pyproject.toml", "constraints.txt"], tmp_path)
    packages = tomllib.loads((tmp_path / "pyproject.toml").read_text("utf-8"))["project"]["dependencies"]
    programs = environment(older_python, tmp_path, "-c", tmp_path / "constraints.txt", *packages, constrained=False)
    cluster = founded_by(last, tmp_path)
    cluster.launches["n3"] = Launch(python=str(programs / "python"), environ=released.environ(last))
    cluster.launches["n1"] = cluster.launches["n2"] = Launch(environ=released.environ(last))
    async with cluster:
        overview = await cluster.wait_until_ready()
        for name in ("n1", "n2"):
            await cluster.stop(name)
            cluster.launches[name] = Launch()
            cluster.start(name)
            overview = await cluster.wait_until_ready()
        urls = [node.api_url for node in cluster.config.nodes]
        async with TrioClient(urls) as admin, TrioClient(urls) as ada, TrioClient(urls) as grace:
            assert cluster.administrator_password is not None
            await admin.login(ADMIN_USERNAME, cluster.administrator_password)
            accounts = await trader(ada, "ada"), await trader(grace, "grace")
            seen = 0
            for round_, leader in enumerate(("n3", "n1")):
                if overview.leader is None or overview.leader.node != leader:
                    await admin.transfer_leadership(leader)
                await trade(ada, grace, accounts, round_)
                reached = await one_state(cluster)
                assert reached > seen + 40
                seen = reached
                overview = await cluster.wait_until_ready()
                assert overview.leader is not None
                assert overview.leader.node == leader
