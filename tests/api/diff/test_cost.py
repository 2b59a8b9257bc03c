"""Expensive DIFF requests neither block other clients nor use up their quotas."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
import trio

from api.access.limits.rate import Buckets
from api.base.ports import Requester
from api.diff import portfolio, shared_state
from api.diff.market_data import charts, graphql, symbols, ticks
from api.operations.responses import objects as render
from node.exchange.commands import CancelAll, PlaceOrder
from tests.api.diff.client import Client
from tests.api.diff.market import INDEX, SECOND, Traders, newest_exchange
from tests.api.diff.market_data.test_charts import chart
from tests.api.diff.test_accounts import conditional
from tests.api.exchange import COPPER, Node, client
from tests.api.heavy_users import RICH, counted, rest_orders, stop_rates
from tests.node.exchange.driver import SELL, copper

IN_ONE_TURN = 100


async def nothing_of(trader: Client, condition: Callable[[], Any]) -> None:
    """Assert that `condition` is still false after a later request has been answered."""
    await trader.send("qry_condition_order")
    await trader.other("rtn_condition_orders")
    with trio.move_on_after(0.1):
        await trader.until(condition)
    assert not condition()


async def test_a_large_patch_is_built_in_chunks_and_sent_as_one_frame(node: Node) -> None:
    _, hers = await node.add_trader("alice", RICH)
    _, his = await node.add_trader("bob", RICH)
    await rest_orders(node, [hers], 630)
    await node.apply(PlaceOrder(his, COPPER, SELL, 0, 230, 0, 6_900))
    with counted(portfolio, "mutable_fields") as work:
        async with Client.trader(node, "alice") as alice:
            assert (len(alice.mine("orders")), len(alice.mine("trades")), work.total) == (630, 230, 630)
            await node.apply(CancelAll(hers))
            await alice.next()
            assert {one["status"] for one in alice.mine("orders").values()} == {"FINISHED"}
    assert work.most <= IN_ONE_TURN


async def test_a_large_snapshot_waits_for_the_budget(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = stop_rates(monkeypatch)
    async with newest_exchange(tmp_path, requests_per_second=5) as cluster:  # 200 rows per second, burst of 400
        node = await cluster.leader()
        _, hers = await node.add_trader("alice", RICH)
        await rest_orders(node, [hers], 450)
        async with Client.trader(node, "alice"), Client.connect(node) as again:
            await again.next()
            await again.log_in("alice")
            await nothing_of(again, lambda: again.mine("orders"))
            first = min(node.machine.accounts[hers].live)
            await again.cancel(f"O{first:010d}")
            while first in node.machine.accounts[hers].live:  # noqa: ASYNC110 (the client gets no update)
                await trio.sleep(0.01)
            now_s[0] += 1
            assert len(await again.until(lambda: again.mine("orders"))) == 450


async def test_expensive_market_requests_wait_for_the_budget(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = stop_rates(monkeypatch)
    async with newest_exchange(tmp_path, requests_per_second=5) as cluster:
        node = await cluster.leader()
        await node.add_trader("alice")
        names = [f"SHFE.x{number}" for number in range(90)]
        await node.apply(*(copper(instrument_id=name) for name in names))
        async with Client.trader(node, "alice") as alice:
            await alice.send("subscribe_quote", ins_list=",".join(names[:45]))
            await alice.until(lambda: alice.at("quotes", names[44]))
            await alice.send("subscribe_quote", ins_list=COPPER)
            await alice.until(lambda: alice.at("quotes", COPPER))
            for wanted in (names[45:], [*names[45:], INDEX]):
                await alice.send("subscribe_quote", ins_list=",".join(wanted))
            with counted(graphql, "answer") as answers:
                await alice.send("ins_query", query_id="q", query="{multi_symbol_info{...on future{ins_id}}}")
                await alice.send("set_chart", chart_id="c", ins_list=COPPER, duration=60 * SECOND, view_width=10)
                await nothing_of(alice, lambda: alice.at("quotes", names[45]) or alice.at("charts", "c"))
                assert answers.total == 0
            now_s[0] += 1
            await alice.until(lambda: alice.at("quotes", INDEX) or alice.at("symbols", "q") or alice.at("charts", "c"))
            now_s[0] += 10
            await alice.until(lambda: alice.at("quotes", INDEX))


async def test_a_charts_wait_counts_from_its_request(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    """Counting from the end of the previous chart would make TqSdk time out on the third."""
    deadlines: list[float] = []
    paid = trio.Event()

    async def cleared(_rows: Buckets, _payer: str) -> None:
        deadlines.append(trio.current_effective_deadline())
        await paid.wait()

    await node.add_trader("alice")
    async with Client.trader(node, "alice") as alice:
        monkeypatch.setattr(Buckets, "cleared", cleared)
        for name in "abc":
            await alice.send("set_chart", chart_id=name, ins_list=COPPER, duration=60 * SECOND, view_width=10)
        await nothing_of(alice, lambda: alice.at("charts"))
        latest = trio.current_time() + shared_state.BUDGET_WAIT_MAX_S
        paid.set()
        await alice.until(lambda: all(alice.at("charts", name) for name in "abc"))
    assert [deadline < latest for deadline in deadlines] == [True] * 3


@pytest.mark.integration
async def test_listing_conditional_orders_is_charged_but_cancelling_one_still_works(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stop_rates(monkeypatch)
    async with newest_exchange(tmp_path, requests_per_second=5) as cluster:
        node = await cluster.leader()
        await node.add_trader("alice", RICH)
        async with Client.trader(node, "alice") as alice:
            for number in range(100):
                await alice.send("insert_condition_order", **conditional(order_id=f"c{number}"))
                await alice.other("rtn_condition_orders")
            with counted(render, "conditional_body") as work:
                for _ in range(3):
                    await alice.send("qry_condition_order")
                await alice.send("cancel_condition_order", user_id="alice", order_id="unknown")
                await alice.notified("不是未触发的条件单")
            assert work.total == 2 * 100
            await alice.notified("rows in large responses")


async def test_unauthenticated_clients_have_the_user_rate_limit(tmp_path: Path) -> None:
    async with (
        newest_exchange(tmp_path, public_market_data=True, socket_requests_per_second=0.02) as cluster,
        Client.connect(await cluster.leader(), "/md") as outsider,
    ):
        for name in (COPPER, INDEX):
            await outsider.send("subscribe_quote", ins_list=name)
        await outsider.until(lambda: outsider.at("notify") or outsider.at("quotes", INDEX))
        assert not outsider.at("quotes", INDEX)


@pytest.mark.integration
async def test_ticks_are_encoded_in_chunks(node: Node) -> None:
    market = await Traders.on(node)
    for _ in range(130):
        await market.trade(1.1)
    async with Client.trader(node, "alice") as alice:
        with counted(ticks, "tick") as work:
            await chart(alice, duration=0)
    assert work.total >= 129
    assert work.most <= IN_ONE_TURN


async def test_history_queries_are_charged_to_the_charts_user(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    alice, _ = await node.add_trader("alice")
    requesters, ask = set[Requester](), node.applied.queries.ask
    monkeypatch.setattr(node.applied.queries, "ask", lambda *terms: requesters.add(terms[-1]) or ask(*terms))
    async with Client.trader(node, "alice") as trader:
        await chart(trader, ins_list=f"{COPPER},{INDEX}")
    assert requesters == {Requester(alice, routine=True)}


@pytest.mark.integration
async def test_one_users_charts_leave_capacity_for_others(node: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(charts, "LOADED_MIN", 250_000)
    await Traders.on(node)
    async with Client.trader(node, "alice") as alice, Client.trader(node, "alice") as again:
        for seconds in (60, 120):
            await chart(alice, f"c{seconds}", duration=seconds * SECOND)
        await again.send("set_chart", chart_id="c", ins_list=COPPER, duration=180 * SECOND, view_width=10)
        await again.until(lambda: again.at("charts", "c") or len(again.at("notify")) > 1)
        assert not again.at("charts", "c")
        await again.notified("已占用 500000 根", "少于 30000 根")
        async with Client.trader(node, "bob") as bob:
            await chart(bob, duration=240 * SECOND)


async def test_the_contracts_file_is_rebuilt_only_after_a_change(node: Node) -> None:
    async with client(node) as http:
        with counted(symbols, "node") as work:
            files = [(await http.get("/t/md/symbols/latest.json")).json() for _ in range(3)]
        assert (work.total, files[0]) == (2, files[2])
        await node.apply(copper(instrument_id="SHFE.cu2702"))
        assert (await http.get("/t/md/symbols/latest.json")).json().keys() - files[0].keys() == {"SHFE.cu2702"}
