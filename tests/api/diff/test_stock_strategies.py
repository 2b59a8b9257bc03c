"""The strategies that ship with TqSdk have enough history to trade on a new exchange with the generated market."""

from __future__ import annotations

from decimal import Decimal
from pathlib import Path

import pytest
import trio

from node.ops.local.cluster import LocalCluster
from qaexchange import TrioClient
from tests.api.diff.packages import PYTHON_VERSIONS, python, run
from tests.api.exchange import COPPER, PASSWORD

# Each has a trend that gives it a buy signal. A market order would find no seller at the upper limit.
STRATEGIES = {
    "turtle": ("example/turtle.py", COPPER, "cu", "0.09"),  # a 20-day breakout
    "average": ("tutorial/t60.py", "DCE.m2701", "m", "0.02"),  # TqSdk refuses its market orders on SHFE
}


@pytest.mark.slow
async def test_turtle_and_moving_average_open_positions_on_the_first_day(tqsdk_python: Path, tmp_path: Path) -> None:
    async with LocalCluster.temporary(tmp_path / "cluster", nodes=1) as cluster:
        await cluster.wait_until_ready()
        url = cluster.config.nodes[0].api_url
        async with TrioClient([url], timeout_s=60) as admin:
            await admin.login("admin", cluster.administrator_password)
            await admin.start_generator(seed=7)
            for user, (file, symbol, product, change) in STRATEGIES.items():
                await admin.set_scenario("trend", product=product, change=Decimal(change), minutes=Decimal(1))
                async with TrioClient([url], timeout_s=60) as client:
                    await client.register(user, PASSWORD)
                    await client.login(user, PASSWORD)
                    await client.open_account("main", init_cash=Decimal(10_000_000))
                    with trio.fail_after(100):
                        while not (await client.instrument(COPPER)).simulated:  # noqa: ASYNC110
                            await trio.sleep(0.1)
                command = python(tqsdk_python, PYTHON_VERSIONS[-1], "stock_strategy.py", file, symbol, user, PASSWORD)
                result = await run(*command, url, tmp_path / user)
                assert (result["position"] > 0, result["simulated"]) == (True, True)
