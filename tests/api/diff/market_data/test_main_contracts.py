"""Quotes, bars and terms of main contracts."""

from __future__ import annotations

import httpx
import pytest

from api.diff.market_data import main_contracts
from node.exchange.commands import PlaceOrder
from tests.api.diff.client import Client
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER, Node
from tests.node.exchange.driver import copper

MAIN, NEXT = "KQ.m@SHFE.cu", "SHFE.cu2702"


async def trade(node: Node, name: str, volume: int, ticks: int) -> None:
    accounts = [next(iter(user.accounts)) for user in node.machine.users.values() if user.username in ("alice", "bob")]
    await node.apply(
        *(PlaceOrder(account, name, side, 0, volume, 0, ticks) for account, side in zip(accounts, (1, -1), strict=True))
    )


@pytest.mark.integration
async def test_the_quote_follows_the_main_contract(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(main_contracts, "POLL_S", 0.01)
    for name in ("alice", "bob"):
        await node.add_trader(name)
    await node.apply(copper(NEXT, expiry_day=20270215))
    await trade(node, COPPER, 1, 7_000)
    async with Client.trader(node, "alice") as client:
        await client.send("subscribe_quote", ins_list=f"{MAIN},{COPPER},KQ.m@SHFE.none")
        await client.until(lambda: client.at("quotes", MAIN, "last_price") == 70_000)
        quote = client.at("quotes", MAIN)
        assert (quote["underlying_symbol"], quote["ins_class"], quote["instrument_id"]) == (COPPER, "CONT", MAIN)
        assert client.at("quotes").keys() == {MAIN, COPPER}
        await trade(node, NEXT, 3, 7_100)
        await settle(node, 7_000)
        await client.until(lambda: quote["underlying_symbol"] == NEXT and quote["last_price"] == 71_000)
        assert quote["open_interest"] == 3
        await trade(node, COPPER, 5, 7_020)
        await client.until(lambda: client.at("quotes", COPPER, "last_price") == 70_200)
        await trade(node, NEXT, 1, 7_110)
        await client.until(lambda: quote["last_price"] == 71_100)
        assert (quote["underlying_symbol"], quote["pre_open_interest"]) == (NEXT, 3)
        await client.send("set_chart", chart_id="c", ins_list=f"{MAIN},{COPPER}", duration=60 * 10**9, view_width=9)
        await client.until(lambda: client.at("charts", "c", "ready"))
        minute = str(60 * 10**9)
        bars = client.at("klines", MAIN, minute, "data")
        assert [*bars.values()][-1]["close"] == 71_100
        assert client.at("klines", COPPER, minute, "data")
        await client.send("subscribe_quote", ins_list=COPPER)
        await client.until(lambda: client.at("ins_list") == COPPER)
        await trade(node, NEXT, 1, 7_120)
        await trade(node, COPPER, 1, 7_030)
        await client.until(lambda: client.at("quotes", COPPER, "last_price") == 70_300)
        assert quote["last_price"] == 71_100, "nobody looks at it any more"


@pytest.mark.integration
async def test_contract_queries_include_main_contracts(node: Node) -> None:
    await node.add_trader("alice")
    edges = "underlying { edges { node { ... on basic { instrument_id } } } }"
    query = (
        f"{{ multi_symbol_info(class: [CONT]) {{ ... on basic {{ instrument_id }} ... on derivative {{ {edges} }} }} }}"
    )
    async with Client.trader(node, "alice") as client:
        await client.send("ins_query", query_id="q", query=query)
        answer = await client.until(lambda: client.at("symbols", "q", "result", "multi_symbol_info"))
    assert {one["instrument_id"]: one["underlying"]["edges"][0]["node"]["instrument_id"] for one in answer} == {
        MAIN: COPPER,
        "KQ.m@CFFEX.IF": "CFFEX.IF2701",
    }
    async with httpx.AsyncClient(base_url=node.url, trust_env=False, timeout=60) as http:
        one = (await http.get("/t/md/symbols/latest.json")).json()[MAIN]
    assert (one["class"], one["underlying_symbol"], one["price_tick"]) == ("FUTURE_CONT", COPPER, 10)
