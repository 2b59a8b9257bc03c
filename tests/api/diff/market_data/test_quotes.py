"""DIFF quotes and contract queries."""

from __future__ import annotations

import re
from datetime import datetime
from decimal import Decimal
from typing import Any

import httpx
import pytest

from api.operations.responses.qifi import local_time
from node.exchange.commands import (
    AdvanceClock,
    HaltMarket,
    PlaceOrder,
    ResumeMarket,
    SetCalendar,
    SetSettlementPrices,
    SettleDay,
)
from node.exchange.trading_day.calendar import day_number, moment
from node.exchange.types import Phase
from tests.api.client.real import until
from tests.api.diff.client import Client
from tests.api.exchange import COPPER, Node
from tests.api.sockets import Trader
from tests.node.exchange.driver import copper

INDEX = "CFFEX.IF2701"
LEVELS = [f"{side}_{what}{place}" for side in ("bid", "ask") for what in ("price", "volume") for place in range(1, 6)]
QUOTE = set(
    " ".join(
        [
            *LEVELS,
            "datetime last_price highest lowest open close average volume amount open_interest settlement upper_limit",
            "lower_limit pre_open_interest pre_settlement pre_close instrument_id ins_class exchange_id product_id",
            "price_tick price_decs volume_multiple margin commission expired trading_time",
            "delivery_year delivery_month max_limit_order_volume min_limit_order_volume max_market_order_volume",
            "min_market_order_volume",
        ]
    ).split()
)


@pytest.mark.parametrize("name", [COPPER, "KQ.m@SHFE.cu"])
async def test_a_quote_has_no_trading_hours_during_a_halt(node: Node, name: str) -> None:
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        await client.send("subscribe_quote", ins_list=name)
        hours = dict(await client.until(lambda: client.at("quotes", name, "trading_time")))
        assert hours["day"]
        await node.apply(HaltMarket())
        await client.until(lambda: client.at("quotes", name, "trading_time") == {"day": [], "night": []})
        await node.apply(ResumeMarket())
        await client.until(lambda: client.at("quotes", name, "trading_time") == hours)


async def test_a_large_subscription_arrives_in_parts(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("api.diff.market_data.market.QUOTES_AT_ONCE", 4)
    names = [f"SHFE.cu{3000 + n}" for n in range(10)]
    await node.apply(*map(copper, names))
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        await client.send("subscribe_quote", ins_list=",".join(names))
        assert len(await client.until(lambda: client.at("quotes"))) == 4
        await until(lambda: len(node.hub.market.subscribed()) == len(names))
        await client.until(lambda: client.at("ins_list"))  # TqSdk takes this to mean that it has every quote
        assert (list(client.at("quotes")), client.at("ins_list")) == (names, ",".join(names))


@pytest.mark.parametrize("name", [COPPER, "KQ.m@SHFE.cu"])
async def test_the_first_quote_waits_for_the_quotes_of_an_unused_contract(node: Node, name: str) -> None:
    _, account = await node.add_trader("alice")
    object.__setattr__(
        node.context.market,
        "prepare_quotes",
        lambda wanted: node.apply(PlaceOrder(account, wanted, -1, 0, 1, 0, 7_001)),
    )
    async with Client.trader(node, "alice") as client:
        await client.send("subscribe_quote", ins_list=f"{name},SHFE.unlisted")
        assert (await client.until(lambda: client.at("quotes", name)))["ask_price1"] == 70_010


async def test_a_quote_has_the_fields_that_strategies_read(node: Node) -> None:
    _, account = await node.add_trader("alice")
    _, other = await node.add_trader("bob")
    for place in range(7):
        await node.apply(
            PlaceOrder(account, COPPER, 1, 0, place + 1, 0, 6_999 - place),
            PlaceOrder(account, COPPER, -1, 0, place + 1, 0, 7_001 + place),
        )
    await node.apply(PlaceOrder(other, COPPER, 1, 0, 1, 0, 7_001))
    async with Client.trader(node, "alice") as client:
        await client.send("subscribe_quote", ins_list=COPPER)
        quote = await client.until(lambda: client.at("quotes", COPPER))
        assert quote.keys() >= QUOTE
        assert [quote[f"bid_price{place}"] for place in range(1, 6)] == [69_990, 69_980, 69_970, 69_960, 69_950]
        assert [quote[f"bid_volume{place}"] for place in range(1, 6)] == [1, 2, 3, 4, 5]
        assert [quote[f"ask_price{place}"] for place in range(1, 6)] == [70_020, 70_030, 70_040, 70_050, 70_060]
        assert [quote[f"ask_volume{place}"] for place in range(1, 6)] == [2, 3, 4, 5, 6]
        assert re.fullmatch(r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{6}", quote["datetime"])
        assert (quote["last_price"], quote["volume"], quote["open_interest"]) == (70_010, 1, 1)
        assert (quote["price_tick"], quote["price_decs"], quote["volume_multiple"]) == (10, 0, 5)
        assert (quote["delivery_year"], quote["delivery_month"], quote["ins_class"]) == (2027, 1, "FUTURE")
        assert quote["trading_time"] == {"day": [["00:00:00", "24:00:00"]], "night": [["18:00:00", "90:00:00"]]}
        before = quote["datetime"]
        await node.apply(PlaceOrder(other, COPPER, 1, 0, 27, 0, 7_100))
        await client.until(lambda: quote["volume"] > 1)
        assert [quote[f"ask_price{place}"] for place in range(1, 6)] == ["-"] * 5
        assert quote["datetime"] >= before


async def test_a_contract_without_expiry_omits_expire_datetime(node: Node) -> None:
    """TqSdk computes the days to expiry from this field and fails if it is not a number."""
    await node.add_trader("alice")
    year = datetime.fromtimestamp(node.clock.wall_ns() / 1e9).year + 1
    await node.apply(copper("SHFE.cu2702", expiry_day=year * 10_000 + 215))
    day_end = datetime.fromisoformat(f"{year}-02-16 00:00+08:00")
    async with Client.trader(node, "alice") as client:
        await client.send("subscribe_quote", ins_list=f"{COPPER},SHFE.cu2702")
        await client.until(lambda: client.at("quotes", "SHFE.cu2702"))
        assert client.at("quotes", "SHFE.cu2702", "expire_datetime") == day_end.timestamp()
        assert "expire_datetime" not in client.at("quotes", COPPER)


async def test_a_subscription_replaces_the_previous_one(node: Node) -> None:
    """TqSdk waits for exactly the list that it sent, even if some instruments are not listed here."""
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        for names in (COPPER, f"{COPPER},{INDEX}", f"SHFE.cu1801,{INDEX},,{INDEX}", ""):
            await client.send("subscribe_quote", ins_list=names)
            await client.until(lambda names=names: client.at("ins_list") == names)
            assert all(name in client.at("quotes") for name in (COPPER, INDEX) if name in names)
        await client.insert("o")
        await client.order("o", "ALIVE")
        assert client.at("quotes", COPPER, "bid_volume1") == 0, "that was not subscribed any more"
        await client.send("subscribe_quote", ins_list=COPPER)
        await client.until(lambda: client.at("quotes", COPPER, "bid_volume1") == 1)
        assert "SHFE.cu1801" not in client.at("quotes")


FUTURE = "... on future { instrument_id exchange_id price_tick volume_multiple expired expire_datetime }"


FOUND = [
    ("", {COPPER, INDEX, "SHFE.ag2612"}),
    (f'(instrument_id: ["{COPPER}", "SHFE.none"])', {COPPER}),
    ("(class: [FUTURE])", {COPPER, INDEX, "SHFE.ag2612"}),
    ("(class: [OPTION, STOCK])", set()),
    ('(exchange_id: ["SHFE"])', {COPPER, "SHFE.ag2612"}),
    ('(exchange_id: ["SHFE"], product_id: ["ag"])', {"SHFE.ag2612"}),
    ("(expired: false, has_night: true)", {COPPER, INDEX, "SHFE.ag2612"}),
    ("(expired: true)", set()),
    ("(has_derivatives: true)", set()),
    ("(timestamp: 1600000000000000000)", {COPPER, INDEX, "SHFE.ag2612"}),
]  # (query arguments, matching instruments)


@pytest.mark.integration
async def test_the_list_of_a_class_has_only_what_tqsdk_can_subscribe_to(node: Node) -> None:
    await node.add_trader("alice")
    await node.apply(copper("SIM.GOOG", product="GOOG"))
    async with Client.trader(node, "alice") as client:
        searches = (
            ("class: [FUTURE, CONT, INDEX]", 0),
            ("expired: false", 0),
            ('class: [FUTURE], exchange_id: ["SIM"]', 1),
        )
        for number, (name, count) in enumerate(searches):
            query = f"{{ multi_symbol_info({name}) {{ ... on basic {{ instrument_id }} }} }}"
            await client.send("ins_query", query_id=f"PYSDK_api_{number}", query=query)
            answer = await client.until(lambda number=number: client.at("symbols", f"PYSDK_api_{number}"))
            found = [one["instrument_id"] for one in answer["result"]["multi_symbol_info"]]
            assert found and sum("SIM." in one for one in found) == count


async def test_contract_query_filters(node: Node) -> None:
    await node.add_trader("alice")
    await node.apply(copper("SHFE.ag2612", product="ag"))
    ticks = {INDEX: Decimal("0.2")}
    async with Client.trader(node, "alice") as client:
        for number, (wanted, found) in enumerate(FOUND):
            name = f"PYSDK_api_{number}"
            query = f"{{ multi_symbol_info{wanted} {{ ... on basic {{ class trading_time {{ day }} }} {FUTURE} }} }}"
            await client.send("ins_query", query_id=name, query=query)
            answer = await client.until(lambda name=name: client.at("symbols", name))
            assert (answer["query_id"], answer["query"]) == (name, query)
            nodes = [one for one in answer["result"]["multi_symbol_info"] if one["class"] not in ("CONT", "INDEX")]
            assert {node["instrument_id"] for node in nodes} == found, wanted
            for one in nodes:
                assert (one["class"], one["price_tick"]) == ("FUTURE", ticks.get(one["instrument_id"], 10))
            await client.send("ins_query", query_id=name, query="")
            await client.until(lambda: not client.at("symbols"))


async def test_a_query_result_echoes_its_variables(node: Node) -> None:
    await node.add_trader("alice")
    query = "query ($ids: [String]) { multi_symbol_info(instrument_id: $ids) { ... on future { ins_id } } }"
    async with Client.trader(node, "alice") as client:
        await client.send("ins_query", query_id="q", query=query, variables={"ids": [INDEX]})
        answer = await client.until(lambda: client.at("symbols", "q"))
        assert answer["variables"] == {"ids": [INDEX]}
        assert answer["result"] == {"multi_symbol_info": [{"ins_id": "IF2701"}]}


async def test_an_invalid_query_returns_an_error(node: Node) -> None:
    await node.add_trader("alice")
    async with Client.trader(node, "alice") as client:
        for number, query in enumerate(
            (
                "junk {",
                "{ nothing }",
                "{ multi_symbol_info { no_such_field } }",
                "{ multi_symbol_info(class: [CAR]) { ... on future { ins_id } } }",
                "{" * 2_000,
                "{ a " * 15_000,
            )
        ):
            await client.send("ins_query", query_id=f"q{number}", query=query)
            answer = await client.until(lambda number=number: client.at("symbols", f"q{number}"))
            assert isinstance(answer["error"], str) and "result" not in answer


async def test_the_contracts_file_lists_all_contracts(node: Node) -> None:
    async with httpx.AsyncClient(base_url=node.url, trust_env=False, timeout=60) as http:
        listed: dict[str, Any] = (await http.get("/t/md/symbols/latest.json")).json()
    assert listed.keys() >= {COPPER, INDEX}
    assert (listed[INDEX]["price_tick"], listed[INDEX]["class"], listed[INDEX]["expired"]) == (0.2, "FUTURE", False)
    assert not [name for name, one in listed.items() if None in one.values()]


async def test_tqsdks_query_for_an_unknown_contract_returns_an_error(node: Node) -> None:
    await node.add_trader("alice")
    query = "query ($ids: [String]) { multi_symbol_info(instrument_id: $ids) { ... on future { ins_id } } }"
    async with Client.trader(node, "alice") as client:
        await client.send("ins_query", query_id="PYSDK_quote_1", query=query, variables={"ids": [INDEX, "SHFE.ni2206"]})
        answer = await client.until(lambda: client.at("symbols", "PYSDK_quote_1"))
        assert answer["error"].endswith("(no such contract): SHFE.ni2206")


async def test_a_quote_follows_the_session_without_any_order(node: Node) -> None:
    name, hour = "SHFE.cu2912", 3_600

    async def move_to(day: int, second: int) -> None:
        node.clock.offset_ns += moment(day_number(day), second) - node.clock.wall_ns()
        await node.apply(AdvanceClock())

    async def shows(client: Client, time: str, close: Any, settlement: Any) -> None:
        today = local_time(node.machine.time_ns)[:10]
        await client.until(lambda: client.at("quotes", name, "datetime") >= f"{today} {time}")
        assert (client.at("quotes", name, "close"), client.at("quotes", name, "settlement")) == (close, settlement)

    await node.apply(SettleDay(node.machine.trading_day))  # the open day is now in the future
    day = node.machine.trading_day
    await node.apply(SetCalendar("day", "SHFE", [(9 * hour, 15 * hour, int(Phase.CONTINUOUS))]))
    await node.apply(copper(name, calendar="day", expiry_day=20991215))
    await move_to(day, 8 * hour)
    (alice, hers), (_, his) = [await node.add_trader(user) for user in ("alice", "bob")]
    async with Client.trader(node, "alice") as client, Trader.connect(node, alice) as socket:
        await client.send("subscribe_quote", ins_list=name)
        await client.until(lambda: client.at("quotes", name))
        await socket.ask(type="subscribe", channels=["tick"], instruments=[name])
        await socket.hear("tick")
        await move_to(day, 9 * hour)
        await shows(client, "09:00", "-", "-")
        assert (await socket.hear("tick"))["time_ns"] == node.machine.time_ns
        await node.apply(PlaceOrder(hers, name, 1, 0, 1, 0, 7_020), PlaceOrder(his, name, -1, 0, 1, 0, 7_020))
        await move_to(day, 15 * hour)
        await shows(client, "15:00", 70_200, "-")
        await move_to(day, 16 * hour)
        await node.apply(SetSettlementPrices(day, [(name, 7_010)]), SettleDay(day))
        await shows(client, "16:00", 70_200, 70_100)
    await move_to(node.machine.trading_day, 9 * hour)
    async with Client.trader(node, "alice") as client:
        await client.send("subscribe_quote", ins_list=name)
        await client.until(lambda: client.at("quotes", name))
        await shows(client, "09:00", "-", "-")
