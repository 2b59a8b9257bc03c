"""Orders that settlement evicted for their age stay in every list."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator
from itertools import count, product
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest import mock

import msgspec
import pytest
import trio
import trio.testing

from api.base.ports import QueryRefused, Requester
from api.operations.queries import evicted_orders, pagination, whole_lists
from api.server.workers import pool as workers_pool
from api.socket_backend import handlers
from api.ws import pipeline
from node.exchange import types
from node.exchange.commands import (
    AdvanceClock,
    CancelOrder,
    Deposit,
    OpenAccount,
    PlaceOrder,
    RaiseRules,
    SetSettlementPrices,
    SettleDay,
)
from node.exchange.trading_day import mark_to_market
from node.history import query_queue
from node.history.query_pool import QueryPool
from qaexchange import NewOrder, SyncClient, TrioClient, paging
from qaexchange.bodies.orders import OrderPage
from tests.api.exchange import COPPER, YUAN, Node, client, exchange
from tests.api.rest.trading.test_history_lists import data
from tests.api.sockets import Trader

GTC = int(types.TimeCondition.GTC)
NOT_STORED = ("min_volume", "post_only", "gtd_day")


@pytest.fixture(autouse=True)
def _evict_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (mark_to_market, types):
        monkeypatch.setattr(module, "FINISHED_ORDERS_AGE_MAX_NS", 0)


@pytest.fixture
async def queries() -> AsyncIterator[mock.Mock]:
    """Counts the history queries."""
    with mock.patch.object(QueryPool, "ask", autospec=True, side_effect=QueryPool.ask) as ask:
        yield ask


async def bid(node: Node, account_id: str, *, cancel: bool = True, ticks: int = 6_900) -> int:
    ((accepted, *_),) = await node.apply(PlaceOrder(account_id, COPPER, 1, 0, 1, 0, ticks, GTC))
    if cancel:
        await node.apply(CancelOrder(account_id, accepted.order_id))
    return accepted.order_id


async def settle(node: Node) -> None:
    day = node.machine.trading_day
    await node.apply(SetSettlementPrices(day, [(COPPER, 7_000)]), SettleDay(day))


def comparable(orders: list[dict[str, Any]]) -> list[dict[str, Any]]:
    return [{name: value for name, value in one.items() if name not in NOT_STORED} for one in orders]


@pytest.mark.integration
@pytest.mark.parametrize(("level", "workers"), [(7, 0), (8, 1)])
async def test_lists_are_the_same_after_an_eviction(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, level: int, workers: int
) -> None:
    monkeypatch.setattr(workers_pool, "WAIT_S", 100)
    monkeypatch.setattr(workers_pool, "START_S", 100)
    async with exchange(tmp_path, workers=workers) as cluster:
        node = await cluster.leader()
        await node.apply(*(RaiseRules(each) for each in range(2, level + 1)), AdvanceClock())
        (alice, hers), (_, his) = await node.add_trader("alice"), await node.add_trader("bob")
        ((opened, *_),) = await node.apply(OpenAccount(alice, "second", 0))
        await node.apply(Deposit(opened.account_id, 10**7 * YUAN), PlaceOrder(his, COPPER, -1, 0, 1, 0, 7_000))
        filled = await bid(node, hers, cancel=False, ticks=7_000)
        lasting = []
        for _ in range(10):  # evicted orders lie between those that stay in memory
            await bid(node, hers)
            lasting.append(await bid(node, hers, cancel=False))
        await bid(node, opened.account_id)
        async with client(node, alice) as http, Trader.connect(node, alice) as socket:
            before = (await data(http, f"/api/order/user/{alice}"))["orders"]
            qifi = (await data(http, f"/api/account/{hers}/qifi"))["orders"]
            await settle(node)
            assert list(node.machine.accounts[hers].orders) == lasting
            assert (await data(http, f"/api/account/{hers}/qifi"))["orders"] == qifi
            await node.apply(CancelOrder(hers, lasting[1]))
            changed = [lasting[1], *[await bid(node, each) for each in (hers, opened.account_id, hers, hers)]]
            known = {one["order_id"]: one for one in before}
            known |= {one["order_id"]: one for one in [await data(http, f"/api/order/{each}") for each in changed]}
            everything = [known[name] for name in sorted(known, reverse=True)]
            since = everything[-4]["insert_time_ns"]
            filters = [{}, {"alive": False}, {"alive": True}, {"start_ns": since}, {"instrument_id": "IF2701"}]
            for wanted, via in [
                *product(filters, ["socket" if workers else "user"]),
                ({}, "account" if workers else "socket"),
            ]:
                expected = [
                    one
                    for one in everything
                    if (via == "user" or one["account_id"] == hers)
                    and wanted.get("alive") in (None, one["qifi_status"] == "ALIVE")
                    and one["insert_time_ns"] >= wanted.get("start_ns", 0)
                    and "instrument_id" not in wanted
                ]
                found, size = [], 4 if not wanted else 11
                for page in range(1, len(expected) // size + 2):
                    asked = wanted | {"page": page, "page_size": size}
                    if via == "socket":
                        reply = await socket.ask(type="query_orders", account_id=hers, **asked)
                    else:
                        reply = (
                            await http.get(f"/api/order/{via}/{alice if via == 'user' else hers}", params=asked)
                        ).json()
                    assert reply["data"]["total"] == len(expected), (wanted, via, page)
                    found += reply["data"]["orders"]
                assert comparable(found) == comparable(expected), (wanted, via)
                assert all(one["post_only"] is False for one in found if one["qifi_status"] == "ALIVE")
            first = await socket.ask(type="query_order", account_id=hers, order_id=filled)
            assert comparable([first["data"]]) == comparable(everything[-1:])
            other = await socket.ask(type="query_order", account_id=hers, order_id=filled - 1)
            assert other["error"]["name"] == "ORDER_NOT_FOUND"


@pytest.mark.integration
async def test_the_history_is_read_only_if_a_page_needs_it(node: Node, queries: mock.Mock) -> None:
    await node.apply(AdvanceClock())
    bob, his = await node.add_trader("bob")  # his account is older than level 8
    await node.raise_rules()
    (alice, hers), (eve, unused) = await node.add_trader("alice"), await node.add_trader("eve")
    await bid(node, hers)
    await settle(node)
    for account_id in (hers, hers, his, unused):
        await bid(node, account_id)

    async def cost(user_id: str, path: str) -> int:
        queries.reset_mock()
        async with client(node, user_id) as http:
            await data(http, f"/api/{path}")
        return queries.call_count

    assert [await cost(eve, path) for path in (f"order/account/{unused}", f"account/{unused}/qifi")] == [0, 0]
    assert [await cost(bob, f"order/account/{his}") for _ in range(2)] == [1, 0]
    assert await cost(alice, f"order/account/{hers}?alive=true") == 0
    assert [await cost(alice, f"order/account/{hers}?page_size={size}") for size in (1, 1, 3)] == [1, 0, 1]


async def test_replies_wait_behind_a_history_query_even_if_it_fails(node: Node) -> None:
    await node.raise_rules()
    await node.apply(AdvanceClock())
    alice, hers = await node.add_trader("alice")
    await bid(node, hers)
    await settle(node)
    async with Trader.connect(node, alice) as socket:
        with mock.patch.object(handlers, "from_history", side_effect=RuntimeError):
            await socket.send({"type": "query_orders", "id": 1})
            await socket.send({"type": "query_account", "id": 2})
            replies = [await socket.reply() for _ in range(2)]
    assert [(reply["id"], reply["success"]) for reply in replies] == [(1, False), (2, True)]


@pytest.fixture
async def evicted(node: Node) -> tuple[str, str]:
    """The ids of a user and of an account whose only order has left memory."""
    await node.raise_rules()
    await node.apply(AdvanceClock())
    alice, hers = await node.add_trader("alice")
    await bid(node, hers)
    await settle(node)
    return alice, hers


@pytest.mark.integration
async def test_lists_with_different_filters_do_not_share_a_count(node: Node, evicted: tuple[str, str]) -> None:
    alice, hers = evicted
    async with client(node, alice) as http:  # hash(3) == hash(INT64_MAX), which is the default
        totals = [(await data(http, f"/api/order/account/{hers}{query}"))["total"] for query in ("?end_ns=3", "")]
    assert totals == [0, 1]


async def test_the_waits_of_a_socket_for_a_query_slot_do_not_add_up(
    node: Node, evicted: tuple[str, str], queries: mock.Mock
) -> None:
    queries.side_effect = QueryRefused("busy", "busy")
    async with Trader.connect(node, evicted[0]) as socket:
        await socket.send([{"type": "query_orders", "id": number} for number in range(3)])
        replies = await socket.reply()
    assert [(one["id"], one["error"]["retry"]) for one in replies] == [(number, "after_ms") for number in range(3)]
    assert queries.call_count <= 3 + math.ceil(pipeline.STALE_S / whole_lists.RETRY_S)


async def test_a_socket_does_not_wait_in_the_query_queue_as_long_as_a_rest_request(
    node: Node, evicted: tuple[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(query_queue, "WAIT_S", math.inf)  # meanwhile, the socket's orders and cancels would wait too
    slots = node.applied.queries._slots
    with slots.take(Requester("U7")), slots.take(Requester("U8")), slots.take(Requester("U9", routine=True)):
        async with Trader.connect(node, evicted[0]) as socket:
            assert (await socket.ask(type="query_orders"))["error"]["retry"] == "after_ms"


@pytest.mark.integration
async def test_no_list_is_silently_short(node: Node, evicted: tuple[str, str], monkeypatch: pytest.MonkeyPatch) -> None:
    (alice, hers), fetching = evicted, mock.Mock(return_value=True)
    monkeypatch.setattr(whole_lists, "BUSY_WAIT_S", 0.0)
    object.__setattr__(node.context.history, "gaps", lambda: [(3, 4)])
    node.context.monitoring.health.is_fetching_history = fetching
    async with client(node, alice) as http, Trader.connect(node, alice) as socket:
        failed = [await socket.ask(type="query_orders"), (await http.get(f"/api/account/{hers}/qifi")).json()]
        assert [(one["success"], (one.get("error") or {}).get("retry")) for one in failed] == [(False, "after_ms")] * 2
        fetching.return_value = False  # no node has the rows
        listed, qifi = (await socket.ask(type="query_orders"))["data"], await http.get(f"/api/account/{hers}/qifi")
        assert (listed["total"], listed["gaps"]) == (1, [[3, 4]])
        assert msgspec.convert(listed, OrderPage, strict=False).gaps == ((3, 4),)
        assert (len(qifi.json()["data"]["orders"]), qifi.headers["X-Gaps"]) == (1, "[[3,4]]")


@pytest.mark.integration
async def test_the_client_retries_a_list_that_found_no_query_slot(node: Node, evicted: tuple[str, str]) -> None:
    (alice, hers), answer, calls = evicted, handlers.from_history, count()

    async def busy_at_first(*arguments: Any) -> Any:
        if next(calls):
            return await answer(*arguments)
        with mock.patch.object(QueryPool, "ask", side_effect=QueryRefused("busy", "busy")):
            return await answer(*arguments)

    async with TrioClient([node.url], timeout_s=100) as trader:
        trader.use_token(node.token(alice))
        async with trader.open_socket() as socket:
            with mock.patch.object(handlers, "from_history", busy_at_first):
                assert (await socket.query_orders(hers)).total == 1
    assert next(calls) >= 2  # more if the real pool was busy too


@pytest.mark.integration
async def test_the_iterators_miss_and_repeat_nothing(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(paging, "PAGE_SIZE", 3)
    async with exchange(tmp_path, 3) as cluster:
        node = await cluster.leader()
        await node.raise_rules()
        await node.apply(AdvanceClock())
        (alice, hers), (_, his) = await node.add_trader("alice"), await node.add_trader("bob")
        await node.apply(PlaceOrder(his, COPPER, -1, 0, 50, 0, 7_000, GTC))
        numbers = [await bid(node, hers, cancel=False, ticks=7_000) for _ in range(4)]
        await settle(node)
        numbers += [await bid(node, hers, cancel=False, ticks=7_000) for _ in range(4)]
        expected = [f"O{number:010d}" for number in reversed(numbers)]
        urls, token = [member.api_url for member in cluster.members], node.token(alice)
        async with TrioClient(urls, timeout_s=100) as trader:
            trader.use_token(token)
            orders, trades = aiter(trader.iter_orders(hers)), aiter(trader.iter_trades(hers))
            seen = [((await anext(orders)).order_id, (await anext(trades)).order_id)]
            await cluster.stop(node.name)
            async for order in orders:
                added = await trader.submit(NewOrder(hers, COPPER, "BUY", "OPEN", 1, 70_000))
                seen.append((order.order_id, (await anext(trades)).order_id))
            assert seen == list(zip(expected, expected, strict=True)) and await anext(trades, None) is None

        def blocking() -> tuple[list[str], list[str]]:
            with SyncClient(urls, timeout_s=100) as script:
                script.use_token(token)
                return [one.order_id for one in script.iter_orders(hers)], [
                    one.order_id for one in script.iter_trades(hers)
                ]

        listed, traded = await trio.to_thread.run_sync(blocking)
        assert listed == traded and (listed[0], listed[7:]) == (added.order_id, expected)


async def test_a_list_of_many_accounts_yields_by_rows_and_not_by_accounts() -> None:
    """Each turn of a busy node takes tens of milliseconds, so one for each of 1,000 accounts took half a minute."""

    async def scan(orders_each: int) -> int:
        account = SimpleNamespace(orders=dict.fromkeys(range(orders_each), SimpleNamespace(insert_ns=1)))
        orders = evicted_orders.OrderList(mock.Mock(), [account] * 1_000, whole_lists.Range())
        return len(await orders._resident_before(2))

    with trio.testing.assert_no_checkpoints():
        assert await scan(1) == 1_000
    with trio.testing.assert_checkpoints():
        assert await scan(10) == 10_000 > pagination.ROWS_PER_SLICE


@pytest.mark.integration
async def test_the_iterator_of_live_orders_skips_none_when_another_ends(tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(paging, "PAGE_SIZE", 2)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice")
        await bid(node, hers)
        numbers = [await bid(node, hers, cancel=False) for _ in range(5)]
        async with TrioClient([member.api_url for member in cluster.members], timeout_s=100) as trader:
            trader.use_token(node.token(alice))
            orders = aiter(trader.iter_orders(hers, alive=True))
            seen = [await anext(orders)]
            await node.apply(CancelOrder(hers, numbers[-1]))
            seen += [order async for order in orders]
    assert [order.order_id for order in seen] == [f"O{number:010d}" for number in reversed(numbers)]
