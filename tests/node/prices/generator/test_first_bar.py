"""Invented history ends before a contract's real bars, whichever node made those."""

from functools import partial

import pytest
import trio

from node.exchange import commands
from node.exchange.codes import BUY, IOC, OPEN
from node.exchange.types import PriceType
from tests.api.client.real import until
from tests.monitoring import nodes as harness
from tests.node.exchange.driver import MINUTE_NS
from tests.node.server.test_unattended import FIRST, SETTINGS, offset_s, reach

pytestmark = pytest.mark.integration

NAME = "SHFE.rb2705"


async def test_after_settlements_by_hand_and_a_new_leader(tmp_path, monkeypatch):
    monkeypatch.setattr(harness, "OffsetClock", partial(harness.OffsetClock, offset_s(FIRST, "10:00")))
    settings = SETTINGS | {"market": {}, "contracts": [], "products": {"all": True}}
    async with harness.nodes(tmp_path, harness.Disks(monkeypatch), lambda _: None, **settings) as cluster:
        await until(
            lambda: all(
                node.machine.trading_day and NAME in node.machine.instruments for node in cluster.alive.values()
            )
        )
        _, account_id = await cluster.trader(cash=1_000_000)
        leader = await cluster.settled()

        async def settle():
            await cluster.apply(commands.SettleDay(leader.machine.trading_day))
            await until(lambda: leader.machine.settlements.running is None)

        await settle()
        await cluster.apply(commands.SetGenerator(True, 7, 2))
        await cluster.apply(commands.PlaceOrder(account_id, NAME, BUY, OPEN, 1, PriceType.MARKET, 0, IOC))
        await settle()
        reach(cluster, FIRST, "10:20")
        await cluster.kill(leader.context.node)
        leader = await cluster.settled()
        await until(lambda: leader.parts.market.generator._playing() is not None)
        while not await leader.context.market.prepare_chart(NAME):  # noqa: ASYNC110 (as a client retries)
            await trio.sleep(0.1)
        minutes = f"klines WHERE instrument_id = '{NAME}' AND period = 60"
        sql = f"SELECT imported, min(timestamp), max(timestamp) AS last FROM {minutes} GROUP BY imported"
        reply = await cluster.ask("", "/api/data/query", {"query_type": {"Sql": {"query": sql}}})
        spans = {imported: (first, last) for imported, first, last in reply.json()["data"]["data"]}
        invented_end_ns = spans["SIMULATED"][1] + MINUTE_NS
        assert 0 <= spans[None][0] - invented_end_ns < MINUTE_NS
