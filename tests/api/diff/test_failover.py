"""Leader failover while both TqSdk clients trade, each through a single address."""

from __future__ import annotations

from decimal import Decimal
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from node.ops.local.cluster import LocalCluster
from node.ops.local.leader_proxy import LocalLeaderProxy
from qaexchange import NewOrder, TrioClient
from tests.api.diff.client import Client
from tests.api.diff.packages import PYTHON_VERSIONS, javascript, python, run
from tests.api.exchange import COPPER, PASSWORD

OFFERS, LOTS = 10, 500  # more than the clients will buy


async def open_account(client: TrioClient, name: str) -> str:
    await client.register(name, PASSWORD)
    await client.login(name, PASSWORD)
    account = await client.open_account(name)
    await client.deposit(account.account_id, Decimal(1_000_000_000))
    return account.account_id


@pytest.mark.slow
@pytest.mark.timeout(600)
async def test_every_order_is_executed_once_across_a_failover(
    tqsdk_python: Path, tqsdk_javascript: Path, tmp_path: Path
) -> None:
    programs = {
        "python": python(tqsdk_python, PYTHON_VERSIONS[-1], "steady.py", "python", PASSWORD),
        "javascript": javascript(tqsdk_javascript, "steady.js", "javascript", PASSWORD),
    }
    reported: dict[str, Any] = {}
    settings = {"public_market_data": True}
    async with (
        LocalCluster.temporary(tmp_path / "cluster", api=settings) as cluster,
        TrioClient([node.api_url for node in cluster.config.nodes]) as client,
        trio.open_nursery() as nursery,
    ):
        struck = (await cluster.wait_until_ready()).leader
        assert struck is not None
        port = await nursery.start(LocalLeaderProxy(cluster.config).run)
        for name in programs:
            await open_account(client, name)
        maker = await open_account(client, "maker")
        price = (await client.instrument(COPPER)).pre_settlement
        for _ in range(OFFERS):
            await client.submit(NewOrder(maker, COPPER, "SELL", "OPEN", LOTS, price))

        async def trade(name: str) -> None:
            reported[name] = await run(*programs[name], f"http://127.0.0.1:{port}", tmp_path / name)

        async with trio.open_nursery() as trading:
            for name in programs:
                trading.start_soon(trade, name)
            for name in programs:
                while not await trio.Path(tmp_path / name / "trading").exists():  # noqa: ASYNC110 (another process)
                    await trio.sleep(0.05)
            cluster.kill(struck.node)
            for name in programs:
                await trio.Path(tmp_path / name / "enough").touch()

        relay: Any = SimpleNamespace(ws_url=f"ws://127.0.0.1:{port}/ws")
        for name in programs:
            async with Client.trader(relay, name, "/td") as witness:
                orders, lots = witness.mine("orders"), reported[name]["lots"]
                assert {key: order["volume_orign"] - order["volume_left"] for key, order in orders.items()} == {
                    key: volume for key, volume in lots.items() if key in orders
                }
                assert not any(volume for key, volume in lots.items() if key not in orders)
                assert (
                    witness.mine("positions", COPPER, "volume_long") == sum(lots.values()) == reported[name]["position"]
                )
        nursery.cancel_scope.cancel()
