"""Two near nodes and a far one are upgraded from 0.13.0, which cannot commit over the long link, while they trade."""

from __future__ import annotations

import random
from pathlib import Path

import pytest
import trio

from chaos import released
from chaos.tcp_proxy import LOOPBACK, TcpProxy
from node.local.cluster import Launch, LocalCluster, loopback_nodes
from node.security.secrets import ADMIN_USERNAME
from qaexchange import TrioClient
from tests.raft_timings import RELAXED_TIMINGS

RELEASE = "0.13.0"
ROUND_TRIP_S = 0.5  # beyond the lease of `RELAXED_TIMINGS`
TIMEOUT_S = 120.0


@pytest.mark.slow
@pytest.mark.timeout(900)
async def test_the_far_node_goes_first_and_leads_while_the_others_restart(tmp_path: Path) -> None:
    if missing := released.why_not():
        pytest.skip(missing)
    program = released.unpack(RELEASE, tmp_path)
    tables = loopback_nodes(3)
    proxy = TcpProxy(LOOPBACK, int(tables[2]["raft"].rpartition(":")[2]), random.Random(0))
    async with trio.open_nursery() as nursery:
        await nursery.start(proxy.run)
        tables[2] |= {"raft_listen": tables[2]["raft"], "raft": f"{LOOPBACK}:{proxy.port}"}
        base = program / released.CONFIG
        cluster = LocalCluster.temporary(tmp_path / "cluster", tables, base=base, raft=RELAXED_TIMINGS)
        cluster.launches = {name: Launch(environ=released.environ(program)) for name in ("n1", "n2", "n3")}
        urls = [node.api_url for node in cluster.config.nodes]
        async with cluster, TrioClient(urls, timeout_s=TIMEOUT_S) as client:
            overview = await cluster.wait_until_ready(TIMEOUT_S)
            await client.login(ADMIN_USERNAME, cluster.administrator_password)
            account = await client.open_account("main", init_cash=1_000)
            if overview.leader.node == "n3":
                await client.transfer_leadership("n1")
            proxy.there.change(delay_s=ROUND_TRIP_S)
            for name in ("n3", "n1", "n2"):
                await cluster.stop(name)
                for _ in range(3):
                    await client.deposit(account.account_id, 1)
                del cluster.launches[name]
                # The fork server's first start takes seconds, during which this thread must run the proxy.
                await trio.to_thread.run_sync(cluster.start, name)
                overview = await cluster.wait_until_ready(TIMEOUT_S)
                if name == "n3":
                    await client.transfer_leadership("n3")
                else:
                    assert overview.leader.node == "n3"
            await client.transfer_leadership("n1")
            assert (await client.account(account.account_id)).balance == 1_009
            assert not (await cluster.wait_until_ready(TIMEOUT_S)).disagreements
        nursery.cancel_scope.cancel()
