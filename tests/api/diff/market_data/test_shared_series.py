"""Charts share series in memory, but what one chart shows does not depend on the others."""

import pytest

from api.diff.market_data import chart_quota, charts, main_contracts
from node.exchange.limits.quotas import Quota
from tests.api.diff.client import Client
from tests.api.diff.market_data.test_charts import chart, shown
from tests.api.diff.market_data.test_continuous import FEB, INDEX, Copper, column, watching
from tests.api.exchange import COPPER

pytestmark = pytest.mark.integration


async def test_a_spread_aligns_bars_that_no_series_holds(node, monkeypatch):
    monkeypatch.setattr(charts, "LOADED_MIN", 1)
    market = await Copper.on(node)
    for lots in range(1, 6):
        await market.trade((FEB, lots, 70_000), (COPPER, lots, 70_000))
        await market.trade((COPPER, 9, 70_000))
    for place, volumes in ({}, [3, 4, 5]), ({"left_kline_id": 0}, [1, 2, 3]):
        async with Client.trader(node, "alice") as client:
            await chart(client, ins_list=f"{FEB},{COPPER}", view_width=3, **place)
            bound = shown(client, 60, FEB)["binding"][COPPER].values()
            assert [shown(client, 60)["data"][str(number)]["volume"] for number in bound] == volumes


async def test_a_full_quota_rejects_only_new_charts(node, monkeypatch):
    monkeypatch.setattr(main_contracts, "POLL_S", 0.01)
    market = await Copper.on(node)
    async with watching(node, INDEX, (60,)) as client:
        monkeypatch.setattr(chart_quota, "BARS", Quota(1, 1, 1))
        await client.send("set_chart", chart_id="new", ins_list=INDEX, duration=0, view_width=1)
        await client.notified("图表")
        for price in (70_100, 70_200):
            await market.end_day()
            await market.trade((COPPER, 1, price))
            await client.until(lambda price=price: column(client, INDEX, 60, "close")[-1] == price)
        assert not client.at("charts", "new")
