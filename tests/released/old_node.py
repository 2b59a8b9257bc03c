"""A cluster in which only n1 still runs an earlier release."""

from contextlib import asynccontextmanager

from chaos import released
from node.local.cluster import Launch, LocalCluster
from node.security.secrets import ADMIN_USERNAME
from qaexchange import TrioClient

TIMEOUT_S = 120.0


@asynccontextmanager
async def cluster_with_an_old_node(folder, program, raft):
    """Start every node on the extracted release `program`, and then upgrade n2 and n3.

    A new cluster of mixed releases would not wait for a slow old node, and would choose rules that it does not know.
    """
    cluster = LocalCluster.temporary(folder, base=program / released.CONFIG, raft=raft)
    cluster.launches = {node.name: Launch(environ=released.environ(program)) for node in cluster.config.nodes}
    async with cluster:
        await cluster.wait_until_ready(TIMEOUT_S)
        async with TrioClient([node.api_url for node in cluster.config.nodes], timeout_s=TIMEOUT_S) as client:
            await client.login(ADMIN_USERNAME, cluster.administrator_password)  # the set-up registers this user last
        for name in ("n2", "n3"):
            await cluster.stop(name)
            cluster.launches[name] = Launch()
            cluster.start(name)
            await cluster.wait_until_ready(TIMEOUT_S)
        yield cluster
