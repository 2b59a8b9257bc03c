"""History queries over REST: rows, ownership, exports and errors."""

from __future__ import annotations

import csv
import io
import json
import re
from pathlib import Path
from typing import Any

import pyarrow.parquet as pq
import pytest

from node.exchange.commands import AdvanceClock, SetRoles, SettleDay
from node.exchange.types import Role
from qaexchange import TrioClient
from tests.api.exchange import COPPER, PASSWORD, Node, client, exchange, order

SQL = "SELECT account_id, COUNT(*) AS n FROM {} GROUP BY account_id ORDER BY account_id"


def sql(text: str) -> dict[str, Any]:
    return {"query_type": {"Sql": {"query": text}}}


async def traded(node: Node) -> tuple[tuple[str, str], tuple[str, str]]:
    """Create two traders who have traded three lots with each other in two trades."""
    alice, bob = await node.add_trader("alice"), await node.add_trader("bob")
    async with client(node, alice[0]) as http:
        assert (
            await http.post("/api/order/submit", json=order(alice[1], volume=3, direction="SELL"))
        ).status_code == 200
    async with client(node, bob[0]) as http:
        for volume in (1, 2):
            assert (await http.post("/api/order/submit", json=order(bob[1], volume=volume))).status_code == 200
    return alice, bob


async def ask(node: Node, user_id: str, body: dict[str, Any]) -> dict[str, Any]:
    async with client(node, user_id) as http:
        answer = await http.post("/api/data/query", json=body)
    assert answer.status_code == 200, answer.text
    data: dict[str, Any] = answer.json()["data"]
    return data


async def test_the_guides_queries_without_sql_work(tmp_path: Path) -> None:
    guide = (Path(__file__).parents[3] / "docs/queries-reference.md").read_text("utf-8")
    structured, series = map(json.loads, re.findall(r"```json\n(.*?)```", guide, re.DOTALL))
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        (alice, _), _ = await traded(node)
        assert [volume for _, _, volume in (await ask(node, alice, structured))["data"]] == [1, 2]
        answer = await ask(node, alice, series)
    rows = [dict(zip(answer["columns"], row, strict=True)) for row in answer["data"]]
    assert sum(row["volume_sum"] for row in rows) == 3
    assert {"time_bucket", "instrument_id", "price_avg", "price_min", "volume_count"} <= rows[0].keys()


async def test_a_query_right_after_a_trade_includes_it_and_reports_the_index(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        (alice, _), _ = await traded(node)
        data = await ask(node, alice, sql("SELECT price, volume, turnover, direction FROM trades ORDER BY log_index"))
        assert data["columns"] == ["price", "volume", "turnover", "direction"]
        assert data["dtypes"] == ["Float64", "Int64", "Decimal(precision=38, scale=4)", "String"]
        assert data["data"] == [[70_000.0, 1, 350_000.0, "BUY"], [70_000.0, 2, 700_000.0, "BUY"]]
        assert (data["row_count"], data["truncated"], data["gaps"]) == (2, False, [])
        assert data["log_index"] == node.machine.index
        states = await ask(node, alice, sql("SELECT state, volume_left FROM order_states ORDER BY log_index, seq"))
        assert states["data"] == [["ACCEPTED", 3], ["PARTIALLY_FILLED", 2], ["FILLED", 0]]


@pytest.mark.integration
@pytest.mark.parametrize(
    ("role", "sees"),
    [(Role.TRADER, 0), (Role.READ_ONLY, 0), (Role.ANALYST, 0), (Role.RISK_MANAGER, 2), (Role.ADMIN, 2)],
)
async def test_a_user_without_accounts_sees_what_the_role_allows(tmp_path: Path, role: Role, sees: int) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await traded(node)
        outsider, _ = await node.add_trader("outsider", cash=0, role=role)
        for table in ("orders", "fills"):
            assert (await ask(node, outsider, sql(SQL.format(table))))["row_count"] == sees
        audit = sql("SELECT COUNT(*) AS n FROM audit")
        async with client(node, outsider) as http:
            answer = await http.post("/api/data/query", json=audit)
        assert answer.status_code == (200 if role in (Role.ADMIN, Role.RISK_MANAGER) else 400), answer.text


async def test_an_analyst_sees_settled_days_but_not_open_orders(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.apply(AdvanceClock())
        _, (bob, account) = await traded(node)
        async with client(node, bob) as http:
            for condition in ("GTC", "GFD"):
                body = order(account, price=69_000, volume=7, time_condition=condition)
                assert (await http.post("/api/order/submit", json=body)).status_code == 200
            crossing = order(account, price=70_100, volume=9, time_condition="GTC")
            assert (await http.post("/api/order/submit", json=crossing)).status_code == 200
        analyst, own = await node.add_trader("analyst", role=Role(Role.ANALYST))
        await node.apply(SetRoles(analyst, int(Role.ANALYST | Role.TRADER)))
        async with client(node, analyst) as http:
            sold = order(own, direction="SELL", price=70_100, volume=2)
            assert (await http.post("/api/order/submit", json=sold)).status_code == 200
        wanted = sql("SELECT account_id, order_price, order_volume, state FROM order_states ORDER BY log_index, seq")
        today = (await ask(node, analyst, wanted))["data"]
        assert {row[0] for row in today} == {own} and len(today) == 2
        async with client(node, analyst) as http:
            told = (await http.get("/api/data/statistics/pnl", params={"account_id": account})).json()["data"]
            assert (told["unrealized_pnl"], told["daily_pnl"], told["instrument_pnl"]) == (0, [], [])
            told = (await http.get("/api/data/statistics/risk")).json()["data"]
            assert told["total_accounts"] == 3 and told["high_risk_accounts"] == []
        await node.apply(SettleDay(node.machine.trading_day))
        seen = (await ask(node, analyst, wanted))["data"]
        theirs = [row[1:] for row in seen if row[0] == account]
        assert [69_000.0, 7, "EXPIRED"] in theirs or [69_000.0, 7, "CANCELLED"] in theirs  # it ended with the day
        assert [None, None, "PARTIALLY_FILLED"] in theirs  # its trade is visible, but its remainder is not
        assert not [row for row in theirs if row[0] == 70_100.0 or (row[2] == "ACCEPTED" and row[1] == 9)]
        structured = {"query_type": {"Structured": {"from": "orders", "select": ["account_id", "order_volume"]}}}
        assert [account, 9] not in (await ask(node, analyst, structured))["data"]


async def test_a_result_lists_the_tables_withheld_from_an_analyst(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await node.apply(AdvanceClock())
        (alice, account), _ = await traded(node)
        analyst, _ = await node.add_trader("analyst", cash=0, role=Role.ANALYST)
        day = node.machine.trading_day
        today = await ask(node, analyst, sql(f"SELECT * FROM fills WHERE trading_day = {day}"))
        assert (today["row_count"], today["withheld"]) == (0, ["fills"])
        assert today["notes"] == [
            "fills: other users' rows of unsettled trading days (no day is settled yet) are withheld, "
            "because your roles allow only their settled activity"
        ]
        async with client(node, analyst) as http:
            file = await http.get("/api/data/export", params={"table": "fills"})
            assert (file.headers["X-Withheld"], "are withheld" in file.headers["X-Notes"]) == ('["fills"]', True)
            profit = await http.get("/api/data/statistics/pnl", params={"account_id": account})
            assert "fills" in profit.headers["X-Withheld"]
            statistics = await http.get("/api/data/statistics/trades", params={"account_id": account})
            assert statistics.json()["data"]["total_trades"] == 0
            assert statistics.json()["data"]["order_fees"] is None
            for response in (profit, statistics):
                assert today["notes"][0] in response.json()["data"]["notes"]
        for user, table in ((analyst, "trades"), (alice, "fills")):
            whole = await ask(node, user, sql(f"SELECT * FROM {table}"))
            assert (whole["row_count"], whole["withheld"], whole["notes"]) == (2, [], [])
        await node.apply(SettleDay(day))
        assert (await ask(node, analyst, sql(f"SELECT * FROM funds WHERE trading_day <= {day}")))["withheld"] == []
        assert f"last settled day: {day}" in (await ask(node, analyst, sql("SELECT * FROM funds")))["notes"][0]


async def test_lists_and_queries_name_pruned_days(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        (alice, account), _ = await traded(node)
        node.applied.history.archive.prune([("orders", 20_200_102), ("orders", 20_200_103)])
        assert (await ask(node, alice, sql("SELECT * FROM orders")))["pruned"] == {"orders": [20_200_102, 20_200_103]}
        async with client(node, alice) as http:
            orders = await http.get(f"/api/order/account/{account}", params={"past": "true"})
            assert orders.headers["X-Pruned"] == '{"orders":[20200102,20200103]}'
            trades = await http.get("/api/data/statistics/trades", params={"account_id": account})
            assert (trades.status_code, trades.headers.get("X-Pruned")) == (200, None)  # on the same connection


async def test_a_trader_sees_only_their_own_rows_in_any_query(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        (alice, account), (_, other) = await traded(node)
        structured = {"query_type": {"Structured": {"from": "fills", "select": ["account_id"]}}}
        about_other = structured | {"filters": [{"column": "account_id", "op": "Eq", "value": {"String": other}}]}
        assert {row[0] for row in (await ask(node, alice, sql(SQL.format("fills"))))["data"]} == {account}
        assert {row[0] for row in (await ask(node, alice, structured))["data"]} == {account}
        assert (await ask(node, alice, about_other))["data"] == []


async def test_ticks_and_bars_have_routes_of_their_own(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        (alice, _), _ = await traded(node)
        async with client(node, alice) as http:
            ticks = (await http.get("/api/data/history/ticks", params={"instrument_id": COPPER})).json()["data"]
            prices = [row[ticks["columns"].index("price")] for row in ticks["data"]]
            assert [price for price in prices if price is not None] == [70_000.0, 70_000.0]
            for path in (f"/api/market/kline/{COPPER}", f"/api/data/history/klines?instrument_id={COPPER}"):
                bars = await http.get(path)
                assert bars.status_code == 200, bars.text
                assert "open" in bars.json()["data"]["columns"]
            assert (await http.get("/api/market/kline/SHFE.none")).status_code == 404
            assert (await http.get(f"/api/market/kline/{COPPER}", params={"period": "7m"})).status_code == 400


async def test_a_limit_without_a_start_gives_the_newest_rows_and_with_one_the_first(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        (alice, _), _ = await traded(node)
        path = "/api/data/history/ticks"
        async with client(node, alice) as http:

            async def ticks(**asked: int) -> tuple[list[int], bool]:
                answer = await http.get(path, params={"instrument_id": COPPER, **asked})
                reported = answer.json()["data"]
                return [row[reported["columns"].index("log_index")] for row in reported["data"]], reported["truncated"]

            every, more = await ticks()
            assert len(every) >= 4
            assert (every, more) == (sorted(every), False)
            assert await ticks(limit=2) == (every[-2:], True)
            assert await ticks(limit=2, start_ns=0) == (every[:2], True)
            assert await ticks(limit=len(every)) == (every, False)


@pytest.mark.integration
@pytest.mark.parametrize("form", ["csv", "parquet", "json"])
async def test_an_export_contains_only_permitted_rows(tmp_path: Path, form: str) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        await traded(node)
        analyst, _ = await node.add_trader("analyst", cash=0, role=Role.ANALYST)
        async with client(node, analyst) as http:
            answer = await http.get("/api/data/export", params={"format": form, "table": "trades"})
        assert answer.status_code == 200, answer.text
        assert answer.headers["X-Row-Count"] == "2"
        if form == "csv":
            volumes = [int(row["volume"]) for row in csv.DictReader(io.StringIO(answer.text))]
        elif form == "json":
            volumes = [row["volume"] for row in answer.json()]
        else:
            volumes = pq.read_table(io.BytesIO(answer.content)).column("volume").to_pylist()
        assert volumes == [1, 2]


@pytest.mark.integration
async def test_a_trader_exports_their_own_rows(tmp_path: Path) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        (seller, account), _ = await traded(node)
        async with client(node, seller) as http:
            fills = await http.get("/api/data/export", params={"table": "fills"})
            assert fills.status_code == 200, fills.text
            rows = list(csv.DictReader(io.StringIO(fills.text)))
            assert rows and {row["account_id"] for row in rows} == {account}
            assert (await http.get("/api/data/export", params={"table": "audit"})).status_code == 403


@pytest.mark.integration
async def test_user_text_cannot_become_a_spreadsheet_formula(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    names = ["=1+1", "@SUM(A1)", "-2+3", "+cmd", "-5", "plain=1"]
    async with client(node, alice) as http:
        for name in names:
            placed = await http.post("/api/order/submit", json=order(hers, client_order_id=name))
            assert placed.status_code == 200, placed.text
        select = "SELECT client_order_id AS name, -order_volume AS less FROM orders ORDER BY log_index"
        told = {
            form: await http.get("/api/data/export", params={"sql": select, "format": form}) for form in ("csv", "json")
        }
    assert told["csv"].status_code == 200, told["csv"].text
    rows = list(csv.DictReader(io.StringIO(told["csv"].text)))
    assert [row["name"] for row in rows] == ["'=1+1", "'@SUM(A1)", "'-2+3", "'+cmd", "-5", "plain=1"]
    assert {row["less"] for row in rows} == {"-1"}
    assert [row["name"] for row in told["json"].json()] == names


@pytest.mark.integration
@pytest.mark.parametrize(
    ("body", "expected"),
    [
        (b"{", "truncated"),
        (b"[]", "object"),
        (b'{"query_type": {"Sql": {"query": "SELECT * FROM read_csv(\'/etc/passwd\')"}}}', "only names of tables"),
        (b'{"query_type": {"Structured": {"from": "nope"}}}', "query_type.Structured.from: unknown table 'nope'"),
        (b'{"query_type": {"Structured": {"from": "audit"}}}', "your roles do not allow table 'audit'"),
    ],
)
async def test_an_invalid_query_gets_a_specific_error(tmp_path: Path, body: bytes, expected: str) -> None:
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        trader, _ = await node.add_trader("trader")
        async with client(node, trader) as http:
            answer = await http.post("/api/data/query", content=body)
        assert answer.status_code in (400, 403)
        assert expected in answer.json()["error"]["message"]


@pytest.mark.integration
async def test_a_query_too_long_for_a_url_can_be_exported_by_post(node: Node) -> None:
    """A URL is limited to 16 KiB, and a Chinese character takes nine bytes in it."""
    alice, hers = await node.add_trader("alice")
    names = ", ".join(f"'铜{number}'" for number in range(1_000))
    select = f"SELECT client_order_id FROM orders WHERE client_order_id IN ({names})"
    async with client(node, alice) as http:
        placed = await http.post("/api/order/submit", json=order(hers, client_order_id="铜7"))
        assert placed.status_code == 200, placed.text
        too_long = await http.get("/api/data/export", params={"sql": select})
        assert too_long.status_code == 431
        told = await http.post("/api/data/export?format=json", json=sql(select))
        assert (told.status_code, told.headers["X-Row-Count"]) == (200, "1"), told.text
        assert told.json() == [{"client_order_id": "铜7"}]
        hidden = await http.post("/api/data/export", json=sql("SELECT * FROM audit"))
        assert hidden.status_code == 400 and "audit" in hidden.text
    async with TrioClient([node.url], timeout_s=100) as program:
        await program.login("alice", PASSWORD)
        assert (await program.export_query(sql(select))).decode("utf-8-sig").split() == ["client_order_id", "铜7"]


@pytest.mark.integration
async def test_a_query_of_the_audit_trails_origin_gets_a_note(node: Node) -> None:
    admin, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    alice, _ = await node.add_trader("alice")
    await node.apply(SetRoles(alice, int(Role.ANALYST), by=admin, origin="127.0.0.1 key K1"))
    found = await ask(node, admin, sql("SELECT COUNT(*) FROM audit WHERE origin LIKE '127.0.0.1 %'"))
    assert found["data"] == [[1]]
    assert "API key" in found["notes"][0]
    assert (await ask(node, admin, sql("SELECT * FROM audit")))["notes"] == []
