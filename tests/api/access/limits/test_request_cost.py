"""Large responses are built in chunks and charged by their size, so one heavy user cannot delay others."""

from __future__ import annotations

from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from api.base.errors import Refused
from api.operations.queries import history_pages, pagination
from api.operations.queries import state as queries_state
from api.operations.responses import objects as render
from api.rest.trading import statistics
from node.exchange.commands import PlaceOrder
from node.exchange.types import Role
from tests.api.exchange import COPPER, INDEX_FUTURE, Node, client, exchange, order
from tests.api.heavy_users import RICH, counted, more_accounts, rest_orders, stop_rates
from tests.api.sockets import Trader
from tests.node.exchange.driver import BUY, SELL, copper

IN_ONE_TURN = 50
SIFTING = {"instrument_id": INDEX_FUTURE.instrument_id}  # scans all orders and matches none


async def list_more(node: Node, count: int) -> list[str]:
    names = [f"SHFE.x{number}" for number in range(count)]
    await node.apply(*(copper(instrument_id=name) for name in names))
    return names


@pytest.mark.integration
@pytest.mark.parametrize(
    ("path", "key", "rendering"),
    [
        ("/api/position/{user}", "positions", "position_fields"),
        ("/api/user/{user}/accounts", "accounts", "account_figures_body"),
        ("/api/market/instruments", "instruments", "instrument_body"),
        ("/admin/market/instruments/active", "instruments", "instrument_body"),
        ("/api/account/{account}/commission", "rates", "commission_body"),
        (f"/api/market/trades/{COPPER}?limit=1000", "trades", "public_trade"),
    ],
)
async def test_a_long_list_is_rendered_in_chunks(node: Node, path: str, key: str, rendering: str) -> None:
    root, account = await node.add_trader("root", RICH, Role.ADMIN)
    _, his = await node.add_trader("bob", RICH)
    await list_more(node, 200)
    await rest_orders(node, await more_accounts(node, root, 200))
    await node.apply(PlaceOrder(his, COPPER, SELL, 0, 200, 0, 6_900))
    async with client(node, root) as http:
        with counted(render, rendering) as work:
            found = (await http.get(path.format(user=root, account=account))).json()["data"][key]
    assert work.total == len(found) >= 200
    assert work.most <= IN_ONE_TURN


async def test_a_chunked_list_honours_the_requested_number_format(node: Node) -> None:
    alice, hers = await node.add_trader("alice")
    accounts = [hers, *await more_accounts(node, alice, 2 * IN_ONE_TURN - 1)]
    await rest_orders(node, [hers])
    async with client(node, alice) as http:
        for path, rows in (
            (f"/api/user/{alice}/accounts", lambda data: data["accounts"]),
            (f"/api/account/{hers}/qifi", lambda data: [*data["orders"].values()]),
        ):
            numbers = rows((await http.get(path)).json()["data"])
            texts = rows((await http.get(f"{path}?big_integers=text")).json()["data"])
            assert texts != numbers
            assert texts == [
                {key: str(value) if type(value) is int and value >= 2**53 else value for key, value in row.items()}
                for row in numbers
            ]
        listed = (await http.get(f"/api/user/{alice}/accounts")).json()["data"]
        assert ([row["account_id"] for row in listed["accounts"]], listed["total"]) == (accounts, len(accounts))


@pytest.mark.integration
@pytest.mark.parametrize("asked", [SIFTING, {"start_ns": 1}, {"page": 1_100}])
async def test_the_orders_of_many_accounts_are_scanned_in_chunks(
    node: Node, asked: dict[str, Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pagination, "ROWS_PER_SLICE", 200)
    alice, _ = await node.add_trader("alice")
    await rest_orders(node, await more_accounts(node, alice, 12), 100)
    async with client(node, alice) as http:
        with counted(pagination, "between") as accounts:
            assert (await http.get(f"/api/order/user/{alice}", params=asked | {"page_size": 1})).status_code == 200
    assert accounts.total == 13
    assert accounts.most <= 3


async def test_a_statistic_is_summed_in_chunks(node: Node) -> None:
    alice, hers = await node.add_trader("alice", RICH)
    _, his = await node.add_trader("bob", RICH)
    names = await list_more(node, 200)
    sides = ((hers, BUY), (his, SELL))
    await node.apply(*(PlaceOrder(account, name, side, 0, 1, 0, 7_000) for name in names for account, side in sides))
    async with client(node, alice) as http:
        with counted(statistics, "_period") as work:
            found = (await http.get("/api/data/statistics/trades")).json()["data"]
    assert found["total_trades"] == len(found["by_instrument"]) == work.total == 200
    assert work.most <= IN_ONE_TURN


@pytest.mark.integration
async def test_a_ranking_of_many_accounts_is_read_in_chunks(node: Node) -> None:
    names = []
    for name, side in (("alice", BUY), ("bob", SELL)):
        user, _ = await node.add_trader(name)
        names += await more_accounts(node, user, 600)
        await node.apply(*(PlaceOrder(one, COPPER, side, 0, 1 + (one == names[7]), 0, 7_000) for one in names[-600:]))
    manager, _ = await node.add_trader("manager", role=Role.RISK_MANAGER)
    async with client(node, manager) as http:
        with counted(history_pages, "_decode", lambda rows: rows.count(b"ACC_")) as work:
            found = (await http.get("/api/data/statistics/rankings?rank_by=volume&limit=3")).json()["data"]
    assert found["total"] == work.total == 1_199  # one bid is left
    assert [(row["rank"], row["volume"]) for row in found["rankings"]] == [(1, 2), (2, 1), (3, 1)]
    assert work.most <= 512


@pytest.mark.integration
async def test_large_reads_use_a_separate_budget(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = stop_rates(monkeypatch)
    async with exchange(tmp_path, requests_per_second=25) as cluster:  # 1,000 rows a second, 2,000 at once
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice")
        bob, _ = await node.add_trader("bob")
        root, _ = await node.add_trader("root", role=Role.ADMIN)
        await rest_orders(node, await more_accounts(node, alice, 300))
        await rest_orders(node, await more_accounts(node, bob, 300))
        large = f"/api/position/{alice}"  # 900 rows
        async with client(node, alice) as http, client(node, bob) as other, client(node, root) as office:
            with counted(render, "position_fields") as work:
                answers = [await http.get(large) for _ in range(5)]
            assert [answer.status_code for answer in answers] == [200, 200, 200, 429, 429]
            assert work.total == 3 * 300, "a rejected request renders nothing"
            error = answers[-1].json()["error"]
            assert error["details"] == {"limit_per_second": 1_000, "retry_after_ms": 701}
            assert "rows in large responses" in error["message"]
            for path in (f"/api/user/{alice}/accounts", f"/api/order/user/{alice}", f"/api/trades/user/{alice}"):
                assert (await http.get(path)).status_code == 429, path
            ordinary = await http.get(f"/api/position/account/{hers}")
            assert (ordinary.status_code, ordinary.headers["RateLimit-Remaining"]) == (200, str(50 - 9))
            assert (await http.post("/api/order/submit", json=order(hers))).status_code == 200
            assert (await other.get(f"/api/position/{bob}")).status_code == 200
            assert [(await office.get(large)).status_code for _ in range(5)] == [200] * 5
            now_s[0] += 0.701
            assert (await http.get(large)).status_code == 200


async def test_the_largest_page_costs_one_request(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stop_rates(monkeypatch)
    async with exchange(tmp_path, requests_per_second=10) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice", RICH)
        await rest_orders(node, [hers], 1_000)
        async with client(node, alice) as http:
            path = f"/api/order/user/{alice}?page_size=200&instrument_id={COPPER}"
            assert [(await http.get(path)).status_code for _ in range(21)] == [200] * 20 + [429]


async def test_reads_cannot_block_a_cancel(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stop_rates(monkeypatch)
    async with exchange(tmp_path, requests_per_second=1) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice")
        async with client(node, alice) as http:
            assert [(await http.get(f"/api/account/{hers}")).status_code for _ in range(3)] == [200, 200, 429]
            cancels = [await http.post("/api/order/cancel-all", json={"account_id": hers}) for _ in range(3)]
            assert [answer.status_code for answer in cancels] == [200, 200, 429]


async def test_reads_cannot_block_the_cancel_of_a_conditional_order(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stop_rates(monkeypatch)
    async with exchange(tmp_path, requests_per_second=1) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice")
        terms = {"account_id": hers, "instrument_id": COPPER, "direction": "BUY", "offset": "OPEN", "volume": 1}
        trigger = {"condition_type": "PRICE_TOUCH", "trigger_condition": "LE", "trigger_price": 69_000}
        terms["limit_price"] = 69_000
        async with client(node, alice) as http:
            answer = await http.post("/api/order/conditional", json=terms | trigger)
            assert answer.is_success, answer.text
            assert [(await http.get(f"/api/account/{hers}")).status_code for _ in range(2)] == [200, 429]
            path = f"/api/order/conditional/{answer.json()['data']['conditional_order_id']}"
            assert (await http.delete(path)).status_code == 200


@pytest.mark.integration
@pytest.mark.parametrize("workers", [0, 1])
async def test_sockets_use_the_same_row_budget(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, workers: int) -> None:
    stop_rates(monkeypatch)
    async with exchange(tmp_path, requests_per_second=5, workers=workers) as cluster:  # 400 rows at once
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice", RICH)
        await rest_orders(node, [hers], 300)
        async with Trader.connect(node, alice) as trader, client(node, alice) as http:
            replies = [await trader.ask(type="query_orders", account_id=hers, page_size=200) for _ in range(4)]
            assert [reply["success"] for reply in replies] == [True, True, True, False]
            assert replies[-1]["error"]["name"] == "TOO_MANY_REQUESTS"
            assert (await http.get(f"/api/account/{hers}/qifi")).status_code == 429
            assert (await trader.ask(type="query_orders", account_id=hers))["success"]
            assert (await trader.ask(type="cancel_all", account_id=hers))["data"]["count"] == 300


async def test_large_subscriptions_and_resets_are_charged(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stop_rates(monkeypatch)
    async with exchange(tmp_path, requests_per_second=5) as cluster:
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice", RICH)
        await rest_orders(node, [hers], 300)
        many = {"type": "subscribe", "channels": ["trades"], "instruments": await list_more(node, 100)}
        async with Trader.connect(node, alice, resume_from=10**6) as trader:
            assert (await trader.events(1))[0]["type"] == "reset"
            assert [(await trader.ask(**many))["success"] for _ in range(2)] == [True, False]
            assert (await trader.ask(**many | {"instruments": [COPPER]}))["success"]


async def test_a_reset_waits_for_row_debt_and_reflects_the_state_afterwards(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    now_s = stop_rates(monkeypatch)
    async with exchange(tmp_path, requests_per_second=5) as cluster:  # 400 rows at once
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice", RICH)
        await rest_orders(node, [hers], 450)
        async with Trader.connect(node, alice, resume_from=10**6) as first:
            (before,) = await first.events(1)
        async with Trader.connect(node, alice, resume_from=10**6) as second:
            await rest_orders(node, [hers])
            now_s[0] += 1.0
            (after,) = await second.events(1)
        assert (before["orders_total"], after["orders_total"]) == (450, 451)
        assert after["event_seq"] == before["event_seq"] + 2  # one event for the order, one for its account


async def test_misspelt_instruments_do_not_repeat_a_full_scan(node: Node) -> None:
    class Counting(dict[str, Any]):
        walks = 0

        def items(self) -> Any:
            self.walks += 1
            return super().items()

    names = await list_more(node, 20)
    instruments = Counting(node.machine.instruments)
    machine: Any = SimpleNamespace(instruments=instruments, resolve=node.machine.resolve, trading_day=0)
    assert [queries_state.instrument(machine, name.upper()).instrument_id for name in names] == names
    assert instruments.walks == 1
    with pytest.raises(Refused, match="is not listed"):
        queries_state.instrument(node.machine, "shfe.later")
    await node.apply(copper(instrument_id="SHFE.later"))
    assert queries_state.instrument(node.machine, "shfe.later").instrument_id == "SHFE.later"


@pytest.mark.parametrize("transport", ["rest", "socket"])
async def test_a_cancel_that_scans_many_orders_counts_as_several(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, transport: str
) -> None:
    now_s = stop_rates(monkeypatch)
    async with exchange(tmp_path, orders_per_second=10) as cluster:  # 40 cancels at once
        node = await cluster.leader()
        alice, hers = await node.add_trader("alice", RICH)
        await rest_orders(node, [hers], 300)
        async with Trader.connect(node, alice) as trader, client(node, alice) as http:

            async def cancel(**which: str) -> bool:
                if transport == "socket":
                    return bool((await trader.ask(type="cancel_all", account_id=hers, **which))["success"])
                return (await http.post("/api/order/cancel-all", json={"account_id": hers, **which})).is_success

            other = INDEX_FUTURE.instrument_id
            assert all([await cancel(instrument_id=other) for _ in range(5)]), "without orders there is no scan"
            done = []
            for _ in range(3):
                await node.apply(
                    PlaceOrder(hers, other, BUY, 0, 1, 0, node.machine.instruments[other].lower_limit_ticks)
                )
                done.append(await cancel(instrument_id=other))
            assert done == [True, True, False]
            now_s[0] += 1.5
            assert await cancel(instrument_id=COPPER)
            assert len(node.machine.accounts[hers].live) == 1
            await trader.ask(type="ping")  # a client with unread events does not close
