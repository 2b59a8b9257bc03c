"""The history after a node is killed."""

from __future__ import annotations

from decimal import Decimal
from pathlib import Path

import httpx
import pytest

from node.ops.local.cluster import LocalCluster
from qaexchange import NewOrder
from tests.e2e.test_failover import agree, trader

pytestmark = pytest.mark.integration


TABLES = "orders", "fills", "trades", "quotes", "funds"


async def test_all_nodes_have_the_same_rows_after_one_is_killed(tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path) as cluster:
        overview = await cluster.wait_until_ready()
        assert overview.leader is not None
        leader = overview.leader.node
        follower = next(node.name for node in cluster.config.nodes if node.name != leader)
        urls = [node.api_url for node in cluster.config.nodes]
        async with trader(urls, "buyer") as (buyer, buys, token), trader(urls, "seller") as (seller, sells, _):

            async def trade(count: int) -> None:
                for n in range(count):
                    await buyer.submit(NewOrder(buys, "cu2701", "BUY", "OPEN", 2, Decimal(69_000 + 10 * n)))
                    await seller.submit(NewOrder(sells, "cu2701", "SELL", "OPEN", 1, Decimal(69_000)))

            await trade(5)
            cluster.kill(follower)
            await trade(5)
            cluster.start(follower)
            await trade(5)
            await agree(cluster)
            async with httpx.AsyncClient(trust_env=False, timeout=60) as http:
                for table in TABLES:
                    question = {"query_type": {"Sql": {"query": f"SELECT * FROM {table} ORDER BY log_index, seq"}}}
                    rows = []
                    for url in urls:
                        answer = await http.post(
                            f"{url}/api/data/query?level=stale",
                            json=question,
                            headers={"Authorization": f"Bearer {token}"},
                        )
                        assert answer.status_code == httpx.codes.OK, answer.text
                        assert answer.json()["data"]["gaps"] == []
                        rows.append(answer.json()["data"]["data"])
                    assert rows[0] == rows[1] == rows[2]
                    assert len(rows[0]) >= 1
