"""The examples trade on a real exchange. tests/api/client/vnpy/vnpy_gateway.py runs the one for vn.py."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
from collections import Counter
from contextlib import suppress
from decimal import Decimal
from functools import partial
from pathlib import Path

import pytest
import trio

from node.ops.local.cluster import LocalCluster, loopback_nodes
from node.ops.local.ports import free_ports
from node.ops.local.tqsdk_settings import variables
from qaexchange import Direction, NewOrder, OutcomeUnknown, TrioClient, Unavailable
from tests.api.client.real import CU, all_orders, order, running, trader, until
from tests.api.diff.conftest import tqsdk_python  # noqa: F401 (a fixture)
from tests.api.diff.market import newest_exchange
from tests.api.diff.packages import PYTHON_VERSIONS, output_of, python
from tests.api.diff.test_packages import held, open_market
from tests.api.exchange import PASSWORD
from tests.examples.programs import EXAMPLES, run_example
from tests.raft_timings import RELAXED_TIMINGS

pytestmark = pytest.mark.integration

UNKNOWN = OutcomeUnknown.advice.encode()  # printed if a failover outlasts a request, as it may on a busy machine


class Market:
    """Watches the market maker's account, and trades against its quotes from another account."""

    def __init__(self, maker: TrioClient, account: str, taker: TrioClient, taker_account: str) -> None:
        self.maker, self.account, self.taker, self.taker_account = maker, account, taker, taker_account
        self.last = Decimal(70_000)
        self.fills = 0

    async def quotes(self) -> list[str]:
        """Wait for a bid and an ask one tick from the last price, and return their order ids."""
        while True:
            with suppress(Unavailable):
                live = (await self.maker.orders(self.account, alive=True)).items
                assert max(Counter(one.direction for one in live).values(), default=0) <= 1, live
                if sorted(one.price for one in live) == [self.last - 10, self.last + 10]:
                    return sorted(one.order_id for one in live)
            await trio.sleep(0.02)

    async def take(self, direction: Direction) -> None:
        """Trade against a quote, offering enough lots to fill a doubled one too."""
        await self.quotes()
        self.last += 10 if direction == "BUY" else -10
        taken = NewOrder(self.taker_account, CU, direction, "OPEN", 3, self.last, time_condition="IOC")
        assert (await self.taker.submit(taken)).filled_volume == 1
        self.fills += 1


async def collect(process: trio.Process, printed: bytearray) -> None:
    async for data in process.stdout:  # type: ignore[union-attr]
        printed += data


async def kill_leader(cluster: LocalCluster) -> str:
    leader = (await cluster.wait_until_ready()).leader
    assert leader is not None
    cluster.kill(leader.node)
    return leader.node


async def test_the_market_maker_keeps_its_quotes_and_fills_through_failovers(tmp_path: Path) -> None:
    printed = bytearray()
    async with (
        running(tmp_path, raft=RELAXED_TIMINGS) as cluster,
        TrioClient(cluster.urls, timeout_s=60) as maker,
        TrioClient(cluster.urls, timeout_s=60) as taker,
    ):
        account = await trader(maker, "maker")
        market = Market(maker, account, taker, await trader(taker, "taker"))
        environ = {**os.environ, "QAEXCHANGE_TOKEN": (await maker.create_key("example")).key}
        command = [sys.executable, EXAMPLES / "market_maker.py", "--url", *cluster.urls]
        async with trio.open_nursery() as nursery:
            process = await nursery.start(partial(trio.run_process, command, env=environ, stdout=subprocess.PIPE))
            nursery.start_soon(collect, process, printed)
            await market.take("BUY")

            # The quotes outlive the leader, and one of them trades before the program can reconnect.
            before = await market.quotes()
            process.send_signal(signal.SIGSTOP)
            try:
                killed = await kill_leader(cluster.nodes)
                assert await market.quotes() == before
                await market.take("BUY")
            finally:
                process.send_signal(signal.SIGCONT)
            await market.take("SELL")

            # The next leader dies just after a fill, when the program is about to replace its quotes.
            cluster.nodes.start(killed)
            leader = (await cluster.nodes.wait_until_ready()).leader
            assert leader is not None
            await market.take("SELL")
            cluster.nodes.kill(leader.node)
            await market.take("SELL")
            last = await market.quotes()
            await until(lambda: printed.count(b"fill ") >= market.fills)
            await until(lambda: all(one.encode() in printed for one in last) or UNKNOWN in printed)
            process.send_signal(signal.SIGINT)
        orders, trades = await all_orders(maker, account), (await maker.trades(account)).items
        (position,) = await maker.positions(account)

    lines = [line.split() for line in printed.decode().splitlines()]
    assert sorted(words[1] for words in lines if words[0] == "fill") == sorted(one.trade_id for one in trades)
    assert len(trades) == market.fills == 5
    assert (position.volume_long, position.volume_short) == (1, 0)  # it closed its two short lots first
    acknowledged, placed = {words[1] for words in lines if words[0] == "quote"}, {one.order_id for one in orders}
    assert acknowledged <= placed and len(placed - acknowledged) <= printed.count(UNKNOWN)
    assert lines[-1] == ["cancelled", "quotes:", "2"] and not any(one.alive for one in orders)


async def test_the_sql_report_and_the_fix_order(tmp_path: Path) -> None:
    nodes = loopback_nodes(1, fix=True)
    async with LocalCluster.temporary(tmp_path / "cluster", nodes) as cluster:
        await cluster.wait_until_ready()
        urls = [node.api_url for node in cluster.config.nodes]
        async with TrioClient(urls) as alice, TrioClient(urls) as bob:
            hers, his = await trader(alice), await trader(bob, "bob")
            key = (await alice.create_key("example")).key

            stopped = f"127.0.0.1:{free_ports(1)[0]}"
            lines = await run_example("fix_order.py", key, "--address", stopped, nodes[0]["fix"])
            (placed,) = await all_orders(alice, hers)
            assert lines == [f"placed {placed.order_id} for {CU} at 63000", f"cancelled {placed.order_id}"]
            assert (placed.direction, placed.price, placed.status) == ("BUY", 63_000, "Cancelled")

            await bob.submit(order(his, "SELL", 70_000, 2))
            await alice.submit(order(hers, "BUY", 70_000, 2))
            await bob.submit(order(his, "BUY", 70_100))
            await alice.submit(NewOrder(hers, CU, "SELL", "CLOSETODAY", 1, 70_100))
            header, row = (line.split() for line in await run_example("sql_report.py", key, "--url", *urls))
    assert header == ["trading_day", "instrument_id", "lots", "fees", "profit"]
    assert (row[1], *map(Decimal, row[2:])) == (CU, 3, 3 * Decimal("17.5"), 100 * 5)


async def test_the_tqsdk_strategy_opens_and_closes_a_position(tqsdk_python: Path, tmp_path: Path) -> None:  # noqa: F811
    program = EXAMPLES / "tqsdk_strategy.py"
    assert all(f'{name}=f"{value}"' in program.read_text("utf-8") for name, value in variables("{address}").items())
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await open_market(node)
        async with TrioClient([node.url]) as alice:
            await alice.login("alice", PASSWORD)
            key = (await alice.create_key("example")).key
            address = node.url.removeprefix("http://")
            command, environ = python(tqsdk_python, PYTHON_VERSIONS[-1], str(program), "alice", "--address", address)
            unused = f"http://127.0.0.1:{free_ports(1)[0]}"  # the program must set TqSdk's addresses itself
            output = await output_of(command, environ | {"QAEXCHANGE_TOKEN": key}, unused, tmp_path / "home")
            trades = (await alice.trades((await alice.accounts())[0].account_id)).items
        assert held(node, 0) == 0
    assert [line for line in output.decode().splitlines() if line.startswith("position")] == [
        "position -1",
        "position 0",
    ]
    assert sorted((one.direction, one.price) for one in trades) == [("BUY", 70_010), ("SELL", 69_990)]
