"""Orders and trades that have left memory are served from the history, with the same fields."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import httpx
import polars as pl
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from api.base.ports import Requester
from api.operations.queries.history_pages import text
from node.exchange.execution import matching
from node.exchange.types import Role
from storage.queries.sql import validate_sql
from tests.api.exchange import Node, client, order


async def data(http: httpx.AsyncClient, path: str) -> Any:
    reply = await http.get(path)
    assert reply.status_code == 200, reply.text
    return reply.json()["data"]


async def test_an_evicted_order_is_found_and_listed(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(matching, "FINISHED_ORDERS_PER_ACCOUNT_MAX", 1)
    alice, hers = await node.add_trader("alice")
    bob, his = await node.add_trader("bob")
    async with client(node, alice) as http, client(node, bob) as other:
        await other.post("/api/order/submit", json=order(his, direction="SELL", volume=9))
        seen = []
        for number in range(4):
            terms = order(hers, volume=number + 1, client_order_id=f"c{number}", time_condition="IOC")
            placed = (await http.post("/api/order/submit", json=terms)).json()["data"]
            seen.append(await data(http, f"/api/order/{placed['order_id']}"))
        assert (await data(http, f"/api/order/account/{hers}"))["total"] == 1
        unknown = {"min_volume", "gtd_day", "post_only"}  # the history does not keep them
        first = {name: value for name, value in seen[0].items() if name not in unknown}
        for path in (f"/api/order/{first['order_id']}", f"/api/order/by-client-id/{hers}/c0"):
            found = await data(http, path)
            assert {name: found[name] for name in first} == first
        assert (await other.get(f"/api/order/{first['order_id']}")).status_code == 404
        listed = await data(http, f"/api/order/account/{hers}?past=true&page_size=3")
        assert [one["order_id"] for one in listed["orders"]] == [one["order_id"] for one in reversed(seen[1:])]
        assert listed["total"] == 4
        rest = await data(http, f"/api/order/account/{hers}?cursor={listed['next_cursor']}")
        assert [one["client_order_id"] for one in rest["orders"]] == ["c0"] and rest["next_cursor"] is None
        assert (await data(http, f"/api/order/account/{hers}?past=true&alive=true"))["total"] == 0
        held = await data(http, f"/api/trades/user/{alice}")
        past = await data(http, f"/api/trades/user/{alice}?past=true")
        added = {"close_profit_by_trade": None, "source": "client"}  # level 1 does not store that profit
        assert past["trades"] == [one | added for one in held["trades"]] and past["total"] == held["total"] == 4


@pytest.mark.integration
@settings(max_examples=200, deadline=None)
@given(st.text(st.one_of(st.sampled_from("'\\\"-/*;$%{}:?@`\n\r\t\0 E"), st.characters(codec="utf-8")), max_size=12))
def test_user_text_cannot_inject_sql(given_: str) -> None:
    sql, _ = validate_sql(f"SELECT {text(given_)} AS given_, 1 AS one FROM trades", ["trades"])
    assert pl.SQLContext(trades=pl.DataFrame({"price": [1]})).execute(sql, eager=True).rows() == [(given_, 1)]


@pytest.mark.integration
async def test_a_response_reports_gaps_in_the_history(node: Node) -> None:
    alice, account = await node.add_trader("alice")
    asked = [f"/api/{kind}/account/{account}?past=true" for kind in ("order", "trades")]
    asked += ["/api/data/statistics/trades", f"/api/data/statistics/pnl?account_id={account}"]
    async with client(node, alice) as http:
        for missing, reported in (([], None), ([(3, 5)], "[[3,5]]")):
            object.__setattr__(node.context.history, "gaps", missing.copy)
            assert [(await http.get(path)).headers.get("X-Gaps") for path in asked] == [reported] * len(asked)


@pytest.mark.integration
async def test_statistics_say_that_rows_are_missing(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, account = await node.add_trader("alice")
    ask = node.context.history.queries.ask

    async def with_gap(*arguments):
        return replace(await ask(*arguments), gaps=[(3, 5)])

    monkeypatch.setattr(node.context.history.queries, "ask", with_gap)
    async with client(node, alice) as http:
        for name in ("trades", "pnl"):
            response = await http.get(f"/api/data/statistics/{name}?account_id={account}")
            assert "lacks a part of its history" in "".join(response.json()["data"]["notes"])


async def test_endless_queries_do_not_block_lists_or_the_audit_trail(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    question = {"query_type": {"Sql": {"query": "SELECT COUNT(*) AS n FROM trades"}}}
    turns = node.applied.queries._slots
    with turns.take(Requester("U8")), turns.take(Requester("U9")):
        async with client(node, alice) as http, client(node, root) as admin:
            refused = await http.post("/api/data/query", json=question)
            assert refused.status_code == 503
            assert refused.json()["error"]["details"]["retry_after_ms"] == 500
            assert (await http.get(f"/api/order/account/{hers}?past=true")).status_code == 200
            assert (await admin.get("/admin/audit/logs")).status_code == 200
            assert (await admin.post("/api/data/query", json=question)).status_code == 200
