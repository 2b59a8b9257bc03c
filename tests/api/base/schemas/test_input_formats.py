"""Every part of the API accepts the formats that other parts return or that people type, and rejects the rest."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import httpx
import msgspec
import pytest
import trio

from api.base.schemas.trading import Body, BodyReader, Day, Direction, Period, SubmitOrder, Units, day_number
from api.ws.codec import JSON, MSGPACK
from api.ws.requests import Subscribe
from node.exchange.commands import DelistInstrument
from node.exchange.types import Role
from qaexchange import TrioClient
from tests.api.exchange import COPPER, Node, client, conditional, exchange, order
from tests.api.sockets import Trader
from tests.node.exchange.driver import copper


@pytest.fixture
async def trading(tmp_path: Path) -> AsyncIterator[tuple[Node, str, str, httpx.AsyncClient]]:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.apply(copper("SHFE.zn2702"), copper("INE.zn2702"))
        alice, account = await node.add_trader("alice")
        async with client(node, alice) as http:
            yield node, alice, account, http


@pytest.mark.integration
async def test_a_short_instrument_code_works_in_any_letter_case(trading: Any) -> None:
    node, alice, account, http = trading
    for name in ("cu2701", "CU2701", "shfe.CU2701", COPPER):
        made = (await http.post("/api/order/submit", json=order(account, instrument_id=name))).json()
        assert made["data"]["instrument_id"] == COPPER
        for path in (
            f"/api/market/tick/{name}", f"/api/market/kline/{name}", f"/api/data/history/ticks?instrument_id={name}",
            f"/api/order/account/{account}?instrument_id={name}", f"/api/data/statistics/trades?instrument_id={name}",
        ):  # fmt: skip
            assert (await http.get(path)).status_code == 200, path
        waiting = await http.post("/api/order/conditional", json=conditional(account, instrument_id=name))
        assert waiting.status_code == 200, waiting.text
    async with Trader.connect(node, alice) as socket:
        reported = await socket.ask(type="subscribe", channels=["tick"], instruments=["CU2701"])
        assert reported["data"]["instruments"] == [COPPER]


@pytest.mark.parametrize(("name", "expected"), [("zz9999", "is not listed"), ("ZN2702", "SHFE.zn2702 or INE.zn2702")])
async def test_an_unknown_or_ambiguous_instrument_is_an_error_not_an_empty_result(
    trading: Any, name: str, expected: str
) -> None:
    _, _, account, http = trading
    for path in (
        f"/api/market/kline/{name}", f"/api/data/statistics/trades?instrument_id={name}",
        f"/api/order/account/{account}?instrument_id={name}",
        f"/api/order/account/{account}?past=true&instrument_id={name}",
    ):  # fmt: skip
        answer = await http.get(path)
        assert answer.status_code == 404, path
        assert expected in answer.json()["error"]["message"]


async def test_a_short_code_ignores_expired_instruments(trading: Any) -> None:
    node, _, _, http = trading
    for ended, found in (("INE.zn2702", "SHFE.zn2702"), ("SHFE.zn2702", None)):
        await node.apply(DelistInstrument(ended))
        for name in ("zn2702", "ZN2702"):
            reported = (await http.get(f"/api/market/instrument/{name}")).json()
            assert (reported["data"] or {}).get("instrument_id") == found, name


async def test_an_order_is_found_by_its_number_in_the_history(trading: Any) -> None:
    node, alice, account, http = trading
    await http.post("/api/order/submit", json=order(account))
    for name in ("O0000000001", "1"):
        assert (await http.get(f"/api/order/{name}")).json()["data"]["order_id"] == "O0000000001"
    async with Trader.connect(node, alice) as socket:
        for name in (1, "1", "O0000000001"):
            reported = await socket.ask(type="query_order", account_id=account, order_id=name)
            assert reported["data"]["order_id"] == "O0000000001"
    changed = await http.put("/api/order/modify/O0000000001", json={"account_id": account, "order_id": 1, "volume": 2})
    assert changed.status_code == 200, changed.text
    cancelled = await http.post("/api/order/cancel", json={"account_id": account, "order_id": 1})
    assert cancelled.json()["data"]["status"] == "Cancelled"


@pytest.mark.integration
@pytest.mark.parametrize(
    "condition",
    ["instrument_id = 'cu2701'", "instrument_id IN ('x', 'CU2701')", "order_id = 'O0000000001'", "order_id = 1"],
)
async def test_sql_accepts_the_same_names_as_the_api(trading: Any, condition: str) -> None:
    _, _, account, http = trading
    await http.post("/api/order/submit", json=order(account))
    text = f"SELECT order_id FROM orders WHERE {condition}"
    rows = await http.post("/api/data/query", json={"query_type": {"Sql": {"query": text}}})
    assert rows.json()["data"]["data"] == [[1]]


async def test_history_filters_accept_the_same_names_as_the_api(trading: Any) -> None:
    _, _, account, http = trading
    await http.post("/api/order/submit", json=order(account))
    filters = [
        {"column": "instrument_id", "op": "Eq", "value": {"String": "CU2701"}},
        {"column": "order_id", "op": "In", "value": {"StringList": ["O0000000001"]}},
    ]
    asked = {"query_type": {"Structured": {"from": "orders", "select": ["order_id"]}}, "filters": filters}
    assert (await http.post("/api/data/query", json=asked)).json()["data"]["data"] == [[1]]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("condition", "note"),
    [
        ("direction = 'buy' AND state = 'Accepted'", ""),
        ("direction IN ('Buy', 'SELL') AND offset = 'open'", ""),
        ("timestamp BETWEEN '2020-01-01 00:00' AND '2199-12-31T23:59:59.999999999Z'", ""),
        ("direction = 'up'", "direction 'up' is not one of BUY, SELL"),
        ("instrument_id = 'zz9999'", "instrument_id 'zz9999' is an unknown or ambiguous instrument name"),
        ("instrument_id IN ('cu2701', 'ZN2702')", "instrument_id 'ZN2702' is an unknown or ambiguous instrument name"),
    ],
)
async def test_sql_coerces_enums_and_times_and_reports_unknown_names(trading: Any, condition: str, note: str) -> None:
    _, _, account, http = trading
    await http.post("/api/order/submit", json=order(account))
    quoted = condition.replace("offset", '"offset"')
    text = f"SELECT order_id FROM orders WHERE {quoted}"
    reported = (await http.post("/api/data/query", json={"query_type": {"Sql": {"query": text}}})).json()["data"]
    assert reported["notes"] == ([note] if note else [])
    assert reported["data"] == ([[1]] if not note or "cu2701" in condition else [])


async def test_a_column_defined_by_the_query_is_compared_literally(trading: Any) -> None:
    _, _, account, http = trading
    await http.post("/api/order/submit", json=order(account))
    text = "SELECT side FROM (SELECT LOWER(direction) AS state, 1 AS side FROM orders) AS made WHERE state = 'buy'"
    reported = (await http.post("/api/data/query", json={"query_type": {"Sql": {"query": text}}})).json()["data"]
    assert (reported["data"], reported["notes"]) == ([[1]], [])


async def test_filters_coerce_enums_and_times_and_report_unknown_names(trading: Any) -> None:
    _, _, account, http = trading
    await http.post("/api/order/submit", json=order(account))
    for column, op, value, rows, notes in (
        ("state", "In", {"StringList": ["accepted", "PartiallyFilled"]}, [[1]], 0),
        ("timestamp", "gt", {"String": "2020/01/01 09:30+08:00"}, [[1]], 0),
        ("instrument_id", "Eq", {"String": "zz9999"}, [], 1),
    ):
        asked = {
            "query_type": {"Structured": {"from": "Orders", "select": ["order_id"]}},
            "filters": [{"column": column, "op": op, "value": value}],
        }
        reported = (await http.post("/api/data/query", json=asked)).json()["data"]
        assert (reported["data"], len(reported["notes"])) == (rows, notes), column
    asked["filters"][0]["op"] = "like"
    refused = (await http.post("/api/data/query", json=asked)).json()["error"]["message"]
    assert "op 'like' is not one of Eq, Ne, Gt, Gte, Lt, Lte, In, NotIn" in refused


@pytest.mark.integration
@pytest.mark.parametrize(
    "text",
    [
        "SELECT Order_ID FROM ORDERS WHERE Instrument_Id = 'cu2701'",
        "SELECT O.Order_ID FROM Orders AS O ORDER BY O.LOG_INDEX",
        "WITH Mine AS (SELECT order_id AS Number FROM orders) SELECT Number AS order_id FROM Mine",
        "SELECT Orders.order_id FROM Orders JOIN Order_States USING (Order_Id)",
    ],
)
async def test_tables_and_columns_are_read_in_any_letter_case(trading: Any, text: str) -> None:
    _, _, account, http = trading
    await http.post("/api/order/submit", json=order(account))
    reported = (await http.post("/api/data/query", json={"query_type": {"Sql": {"query": text}}})).json()
    assert (reported["data"]["columns"], reported["data"]["data"]) == (["order_id"], [[1]]), reported


async def test_common_time_formats_are_accepted(trading: Any) -> None:
    node, alice, account, http = trading
    sent = await http.post("/api/order/conditional", json=conditional(account, valid_until_ns="2199-12-21 15:00"))
    assert sent.status_code == 200, sent.text
    listed = f"/api/order/conditional/list?account_id={account}"
    (waiting,) = (await http.get(f"{listed}&start_ns=2020-01-01T09:30Z")).json()["data"]["orders"]
    assert waiting["valid_until_ns"] == 7_257_193_200 * 10**9
    assert (await http.get(f"{listed}&end_ns=2020-01-01 09:30:00.5+08:00")).json()["data"]["orders"] == []
    for wrong in ("yesterday", "2026-12-21", "2026-13-01 10:00"):
        refused = await http.get(f"{listed}&start_ns={wrong}")
        assert refused.status_code == 400
        message = refused.json()["error"]["message"]
        assert "`$.start_ns`" in message, message
        assert f"{wrong!r} is not a time; use nanoseconds, or a form like 2026-12-21 09:30:00" in message, message
    async with Trader.connect(node, alice) as socket:
        reported = await socket.ask(type="query_trades", account_id=account, start_ns="2026-12-21 09:30")
        assert reported["data"]["trades"] == []


async def test_the_message_type_is_case_insensitive(trading: Any) -> None:
    node, alice, account, _ = trading
    async with Trader.connect(node, alice) as socket:
        made = await socket.ask(type="Submit_Order", **order(account, direction="buy"))
        assert made["data"]["status"] == "Accepted"
        refused = await socket.ask(type="submit")
        assert "'submit' is not one of auth, subscribe, unsubscribe, ping, submit_order" in refused["error"]["message"]


async def test_an_unknown_account_is_an_error_not_an_empty_list(trading: Any) -> None:
    node, _, account, _ = trading
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    async with client(node, admin) as office:
        for path in (
            "/admin/market/orders?", "/admin/transactions?", "/admin/risk/alerts?", "/admin/risk/liquidation?",
            "/admin/risk/position-limits?", "/api/data/export?table=fills&", "/admin/audit/logs?",
        ):  # fmt: skip
            assert (await office.get(f"{path}account_id={account}")).status_code == 200, path
            refused = await office.get(f"{path}account_id=ACC_99999999")
            assert refused.status_code == 404 and "ACC_99999999" in refused.json()["error"]["message"], path
        assert (await office.get("/admin/market/orders?status=PARTIALLY_FILLED")).status_code == 200
        await office.post("/admin/instrument/cu2701/status", json={"status": "suspended"})
        for subject in ("cu2701", COPPER):
            found = await office.get(f"/admin/audit/logs?subject={subject}&action=setinstrumentstatus")
            assert found.json()["data"]["total"] == 1, subject


async def test_the_socket_client_accepts_a_short_code(trading: Any) -> None:
    node, alice, account, http = trading
    async with TrioClient([node.url]) as opened:
        opened.session.token = node.token(alice)
        async with opened.open_socket() as socket:
            mirror = await socket.subscribe_orderbook("CU2701")
            feed = await socket.subscribe("last_price", "cu2701")
            await http.post("/api/order/submit", json=order(account))
            with trio.fail_after(100):
                while mirror.best_bid is None:
                    await mirror.changed()
                assert (await anext(feed)).instrument_id == COPPER
            await socket.unsubscribe_orderbook("cu2701")
            await socket.unsubscribe(feed)


class Asked(Body, frozen=True, kw_only=True):
    day: Day = "2026-12-21"
    direction: Direction = "BUY"
    period: Period = "1m"
    price: Units | None = None


@pytest.mark.parametrize("written", ["2026-12-21", "2026/12/21", "20261221", 20261221])
def test_common_date_formats_are_accepted(written: Any) -> None:
    read = BodyReader(Asked)(msgspec.json.encode({"day": written}))
    assert day_number(read.day) == 20261221


@pytest.mark.parametrize("written", ["2026-12/21", "2026-1221", "21.12.2026", "", 1])
def test_a_malformed_date_is_rejected(written: Any) -> None:
    with pytest.raises(Exception, match=r"\$\.day"):
        BodyReader(Asked)(msgspec.json.encode({"day": written}))


def test_enums_are_case_insensitive_and_numbers_stay_exact() -> None:
    read = BodyReader(Asked)(b'{"direction": "sell", "period": 300, "price": 70000.0001}')
    assert (read.direction, read.period, read.price) == ("SELL", "5m", 700_000_001)
    terms = order("ACC_00000001", direction="buy", offset="Open", self_trade="REJECT")
    for codec, encode in ((JSON, msgspec.json.encode), (MSGPACK, msgspec.msgpack.encode)):
        sent = codec.read_one(encode({"type": "submit_order", **terms}))
        assert isinstance(sent, SubmitOrder)
        assert (sent.direction, sent.offset, sent.self_trade) == ("BUY", "OPEN", "reject")
        (heard,) = codec.read_many(encode([{"type": "subscribe", "channels": ["Tick"]}]))
        assert isinstance(heard, Subscribe) and heard.channels == ["tick"]


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ({"direction": "up"}, r"\$\.direction.*'up' is not one of BUY, SELL"),
        ({"period": "1M"}, r"\$\.period.*not one of 3s, 1m, 5m, 15m, 30m, 60m, 1d"),  # 1M means a month elsewhere
        ({"direction": "buy", "colour": 1}, "colour"),
        ({"direction": 1}, r"\$\.direction"),
    ],
)
def test_an_unknown_enum_value_is_rejected_with_the_allowed_ones(body: dict[str, Any], expected: str) -> None:
    with pytest.raises(Exception, match=expected):
        BodyReader(Asked)(msgspec.json.encode(body))
