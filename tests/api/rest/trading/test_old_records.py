"""Statements that have left memory, and instrument lists that have grown with ended contracts."""

from __future__ import annotations

from dataclasses import replace

import pytest

from api.operations.queries import history_lists
from api.operations.responses import objects as render
from node.exchange.commands import AdvanceClock, DelistInstrument, Deposit, SetSettlementPrices, SettleDay
from node.exchange.trading_day import mark_to_market
from node.exchange.types import Role
from tests.api.diff.client import Client
from tests.api.exchange import COPPER, Node, client, order
from tests.node.exchange.driver import copper


@pytest.mark.integration
async def test_an_evicted_statement_comes_from_the_history(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (mark_to_market, history_lists):
        monkeypatch.setattr(module, "RECENT_STATEMENTS_KEPT", 1)
    await node.raise_rules()
    await node.apply(AdvanceClock())
    alice, hers = await node.add_trader("alice")
    bob, his = await node.add_trader("bob")
    async with client(node, alice) as http, client(node, bob) as other, Client.trader(node, "alice", "/td") as diff:

        async def statements(day: int) -> tuple[dict, str]:
            await diff.send("qry_settlement_info", trading_day=day)
            text = (await diff.other("qry_settlement_info"))["settlement_info"]
            return (await http.get(f"/api/account/{hers}/statement/{render.day(day)}")).json()["data"], text

        await other.post("/api/order/submit", json=order(his, direction="SELL"))
        await http.post("/api/order/submit", json=order(hers))
        first = node.machine.trading_day
        await node.apply(Deposit(hers, 12_345), SetSettlementPrices(first, [(COPPER, 6_990)]), SettleDay(first))
        from_memory = await statements(first)
        assert from_memory[0]["position_profit"] == -500
        second = node.machine.trading_day
        await node.apply(SetSettlementPrices(second, [(COPPER, 7_000)]), SettleDay(second))
        assert len(node.machine.accounts[hers].statements) == 1
        assert await statements(first) == from_memory
        assert (await other.get(f"/api/account/{hers}/statement/{render.day(first)}")).status_code in (403, 404)
        assert await statements(20200101) == (None, "")


async def test_the_equity_curve_includes_evicted_statements(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    await node.apply(AdvanceClock())
    alice, hers = await node.add_trader("alice")
    bob, his = await node.add_trader("bob")
    async with client(node, alice) as http, client(node, bob) as other:
        await other.post("/api/order/submit", json=order(his, direction="SELL"))
        await http.post("/api/order/submit", json=order(hers))
        for ticks in (6_990, 7_020, 7_005, 7_030):
            day = node.machine.trading_day
            await node.apply(Deposit(hers, 12_345), SetSettlementPrices(day, [(COPPER, ticks)]), SettleDay(day))
        from_memory = (await http.get(f"/api/account/{hers}/equity-curve")).json()["data"]
        monkeypatch.setattr(history_lists, "RECENT_STATEMENTS_KEPT", 1)
        for _ in range(3):
            node.machine.accounts[hers].statements.popleft()
        assert (await http.get(f"/api/account/{hers}/equity-curve")).json()["data"] == from_memory
        assert len(from_memory["points"]) == 4


async def test_missing_statements_are_never_left_out_silently(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    await node.apply(AdvanceClock())
    alice, hers = await node.add_trader("alice")
    first = node.machine.trading_day
    for _ in range(2):
        await node.apply(Deposit(hers, 12_345), SettleDay(node.machine.trading_day))
    monkeypatch.setattr(history_lists, "RECENT_STATEMENTS_KEPT", 1)
    node.machine.accounts[hers].statements.popleft()
    ask = node.context.history.queries.ask

    async def without_rows(*arguments):
        return replace(await ask(*arguments), body=[b"[", b"]"], row_count=0, gaps=[(1, 9)])

    monkeypatch.setattr(node.context.history.queries, "ask", without_rows)
    object.__setattr__(node.context.history, "gaps", lambda: [(1, 9)])
    curve = f"/api/account/{hers}/equity-curve"
    statement = f"/api/account/{hers}/statement/{render.day(first)}"
    async with client(node, alice) as http:
        assert (await http.get(curve)).headers["X-Gaps"] == "[[1,9]]"
        assert "lacks a part of its history" in (await http.get(statement)).text
        node.context.monitoring.health.is_fetching_history = lambda: True
        assert (await http.get(curve)).status_code == 503
        assert (await http.get(statement)).status_code == 503


@pytest.mark.parametrize("path", ["/api/market/instruments", "/admin/instruments"])
async def test_instrument_lists_can_be_paged_and_filtered(node: Node, path: str) -> None:
    added = [f"SHFE.cu29{month:02d}" for month in (1, 2, 3)]
    await node.apply(*(copper(name) for name in added))
    await node.apply(DelistInstrument(added[0]))
    everything = list(node.machine.instruments)
    live = [name for name in everything if name != added[0]]
    admin, _ = await node.add_trader("root", role=Role.ADMIN)
    async with client(node, admin) as http:

        async def listed(query: str) -> tuple[list[str], int]:
            data = (await http.get(f"{path}?{query}")).json()["data"]
            return [one["instrument_id"] for one in data["instruments"]], data["total"]

        assert await listed("") == (everything, len(everything))
        assert await listed("live=true") == await listed("live=true&page=1") == (live, len(live))
        assert await listed("page_size=2") == (everything[:2], len(everything))
        assert await listed("live=true&page=2&page_size=2") == (live[2:4], len(live))
        assert await listed("page=9") == ([], len(everything))
        assert (await http.get(f"{path}?page_size=0")).status_code == 400
