"""Lists of orders and trades have every row that the exchange made, whatever has left memory."""

import random
from collections import defaultdict
from unittest import mock

import pytest

from api.operations.queries import evicted_trades
from api.operations.responses import qifi
from node.exchange import types
from node.exchange.commands import CancelOrder, Deposit, OpenAccount, PlaceOrder, RaiseRules
from node.exchange.events import OrderAccepted, TradeExecuted
from node.exchange.execution import matching
from node.history.pipeline import RowBuilder
from node.history.query_pool import QueryPool
from node.views import tape
from tests.api.diff.market import newest_exchange
from tests.api.diff.test_accounts import settle
from tests.api.exchange import COPPER, YUAN, client, exchange
from tests.api.rest.admin.test_trade_corrections import BUST
from tests.api.rest.trading.test_history_lists import data
from tests.api.sockets import Trader

pytestmark = pytest.mark.interpreted
GTC = int(types.TimeCondition.GTC)
KEPT = 6


@pytest.fixture(autouse=True)
def _small_memory(monkeypatch):
    monkeypatch.setattr(tape, "ACCOUNT_FILLS_MAX", KEPT)
    for module in (matching, types):
        monkeypatch.setattr(module, "FINISHED_ORDERS_PER_ACCOUNT_MAX", KEPT)


class Desk:
    """Two accounts of one user, and a record of their rows that is built only from the events."""

    async def open(self, node, level):
        self.node = node
        await node.apply(*(RaiseRules(each) for each in range(2, level + 1)))
        node.machine.matcher.stay_ns = 0
        self.user, first = await node.add_trader("alice", 10**9)
        _, self.other = await node.add_trader("bob", 10**9)
        ((second, *_),) = await node.apply(OpenAccount(self.user, "second", 0))
        await node.apply(Deposit(second.account_id, 10**9 * YUAN))
        self.accounts = [first, second.account_id]
        self.rows = defaultdict(list)  # "orders" or "trades" -> (account, id, time), oldest first
        self.resting = {}
        return self

    async def apply(self, *commands):
        for events in await self.node.apply(*commands):
            now_ns = self.node.machine.time_ns
            for event in events:
                if isinstance(event, OrderAccepted) and event.account_id != self.other:
                    self.rows["orders"].append((event.account_id, f"O{event.order_id:010d}", now_ns))
                elif isinstance(event, TradeExecuted):
                    self.rows["trades"].append((event.buy_account_id, f"T{event.trade_id:010d}", now_ns))

    async def buy(self, account, times=1):
        offer = PlaceOrder(self.other, COPPER, -1, 0, times, 0, 7_000)
        await self.apply(offer, *[PlaceOrder(account, COPPER, 1, 0, 1, 0, 7_000)] * times)

    async def act(self, rng):
        account, choice = rng.choice(self.accounts), rng.random()
        if choice < 0.6:
            await self.buy(account, rng.choice([1, 1, 2, KEPT + 2]))
        elif choice < 0.85 or not self.resting:
            await self.apply(PlaceOrder(account, COPPER, 1, 0, 1, 0, 6_900, GTC))
            self.resting[self.rows["orders"][-1][1]] = account
        else:
            order_id = rng.choice([*self.resting])
            await self.apply(CancelOrder(self.resting.pop(order_id), int(order_id[1:])))

    def expected(self, kind, accounts, filters):
        return [
            name
            for account, name, time_ns in reversed(self.rows[kind])
            if account in accounts
            and filters.get("start_ns", 0) <= time_ns <= filters.get("end_ns", time_ns)
            and filters.get("alive") in (None, name in self.resting)
        ]


@pytest.mark.parametrize("level", [14, 15])
async def test_random_pages_match_the_events(tmp_path, level):
    rng = random.Random(level)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        desk = await Desk().open(node, level)
        async with client(node, desk.user) as http, Trader.connect(node, desk.user) as socket:
            for step in range(60):
                await desk.act(rng)
                if step == 40 and level < 15:
                    await node.raise_rules()
                kind, via = rng.choice(["orders", "trades"]), rng.choice(["user", "account", "socket"])
                times = [time_ns for *_, time_ns in desk.rows["orders"]]
                filters = rng.choice([{}, {}, {"start_ns": rng.choice(times)}, {"end_ns": rng.choice(times)}])
                if kind == "orders":
                    filters |= rng.choice([{}, {"alive": False}, {"alive": True}, {"instrument_id": COPPER}])
                expected = desk.expected(kind, desk.accounts if via == "user" else desk.accounts[:1], filters)
                size = rng.choice([1, 3, 20])
                page = rng.choice([1, rng.randint(1, len(expected) // size + 1)])
                asked = filters | {"page": page, "page_size": size}
                if via == "socket":
                    found = (await socket.ask(type=f"query_{kind}", account_id=desk.accounts[0], **asked))["data"]
                else:
                    owner = desk.user if via == "user" else desk.accounts[0]
                    route = "order" if kind == "orders" else "trades"
                    found = (await http.get(f"/api/{route}/{via}/{owner}", params=asked)).json()["data"]
                listed = [row[f"{kind[:-1]}_id"] for row in found[kind]]
                assert (found["total"], listed) == (len(expected), expected[(page - 1) * size : page * size]), asked
        assert len(node.machine.accounts[desk.accounts[0]].orders) < len(desk.expected("orders", desk.accounts[:1], {}))


@pytest.mark.parametrize("route", ["order", "trades"])
async def test_polling_a_busy_account_costs_one_query(tmp_path, route):
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        desk = await Desk().open(node, 15)
        account = desk.accounts[0]
        for _ in range(2 * KEPT):
            await desk.buy(account)
        with mock.patch.object(QueryPool, "ask", autospec=True, side_effect=QueryPool.ask) as ask:
            async with client(node, desk.user) as http:
                for count in range(2 * KEPT, 5 * KEPT):
                    assert (await data(http, f"/api/{route}/account/{account}?page_size=2"))["total"] == count
                    await desk.buy(account)
        assert ask.call_count == 1


async def test_orders_that_the_exchanges_limit_evicted_are_listed(tmp_path, monkeypatch):
    monkeypatch.setattr(matching, "FINISHED_ORDERS_MAX", 4)
    async with exchange(tmp_path) as cluster:
        node = await cluster.leader()
        desk = await Desk().open(node, 15)
        account = desk.accounts[0]
        for _ in range(KEPT - 1):
            await desk.buy(account)
        assert len(node.machine.accounts[account].orders) < KEPT - 1
        async with client(node, desk.user) as http:
            assert len((await data(http, f"/api/order/account/{account}"))["orders"]) == KEPT - 1


async def test_the_new_day_has_begun_although_the_bars_lag_behind(tmp_path):
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        admin, _ = await node.add_trader("root", role=types.Role.ADMIN, cash=0)
        (alice, hers), (_, his) = await node.add_trader("alice"), await node.add_trader("bob")
        async with client(node, alice) as http, client(node, admin) as office:
            candles = node.hub.market.candles
            while candles.is_behind:
                candles.catch_up()
            with mock.patch.object(RowBuilder, "work", return_value=True):
                await node.apply(
                    PlaceOrder(his, COPPER, -1, 0, 1, 0, 7_000), PlaceOrder(hers, COPPER, 1, 0, 1, 0, 7_000)
                )
                await settle(node, 7_000)
                assert (await data(http, f"/api/account/{hers}/qifi"))["trades"] == {}
                began_ns = (await data(office, "/admin/session"))["began_ns"]
            while candles.is_behind:
                candles.catch_up()
            assert began_ns == candles.opened_ns > 0


async def test_qifi_has_all_of_todays_trades_as_memory_showed_them(tmp_path, monkeypatch):
    monkeypatch.setattr(evicted_trades, "ROWS_PER_QUERY", 5)
    rng = random.Random(1)
    async with newest_exchange(tmp_path) as cluster:
        node = await cluster.leader()
        node.machine.matcher.stay_ns = 0  # or the speed of the run would decide whether orders leave memory
        admin, _ = await node.add_trader("root", role=types.Role.ADMIN, cash=0)
        (alice, hers), (_, his) = await node.add_trader("alice", 10**9), await node.add_trader("bob", 10**9)

        async def trade(times):
            side, ticks, lots = rng.choice([1, -1]), rng.randint(6_990, 7_010), rng.randint(1, 3)
            own = [PlaceOrder(hers, COPPER, side, 0, lots, 0, ticks)] * times
            await node.apply(PlaceOrder(his, COPPER, -side, 0, lots * times, 0, ticks), *own)

        await trade(KEPT + 2)
        await settle(node, 7_000)
        async with client(node, alice) as http, client(node, admin) as office:
            path, seen = f"/api/account/{hers}/qifi", {}
            for count in range(1, 7):
                await trade(KEPT - 2)  # so that memory begins within a log entry
                trades = (await data(http, path))["trades"]
                assert len(trades) == count * (KEPT - 2)
                assert list(trades.items())[: len(seen)] == list(seen.items())
                seen = trades

            busted = seen.pop(next(iter(seen)))["trade_id"]
            body = {"instrument_id": COPPER, "trade_id": busted, "reason": "a mistake", "request_id": "bust"}
            assert (await office.post(BUST, json=body)).json()["error"] is None
            read = evicted_trades.HistoryReader.page

            async def read_while_trading(reader, request, whose):
                if request["table"] == "fills":  # the orders are read before the document's state is taken
                    await trade(KEPT)
                return await read(reader, request, whose)

            with mock.patch.object(evicted_trades.HistoryReader, "page", read_while_trading):
                document = await data(http, path)
            assert document["trades"] == seen
            assert "trades_truncated" not in document

            newest = list((await data(http, path))["trades"])[-13:]
            monkeypatch.setattr(qifi, "TRADES_MAX", 13)
            document = await data(http, path)
            assert (list(document["trades"]), document["trades_truncated"]) == (newest, True)
