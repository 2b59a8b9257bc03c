"""Sockets use the exchange only through `Backend`, and everything that crosses it can be serialized."""

from __future__ import annotations

import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from api.base.settings import Bank
from api.server import app
from api.server.workers import protocol as workers_protocol
from api.server.workers.backend_server import BackendServer
from api.server.workers.remote_backend import RemoteBackend
from api.services.tickets import Tickets
from api.socket_backend import queries as backend_queries
from api.socket_backend.local import LocalBackend
from api.socket_backend.requests import QueryOrders
from api.transport.sockets import klines
from api.transport.sockets.fanout import Fanout
from node.exchange.commands import ForceLiquidate, PlaceOrder, PublishAnnouncement, RevokeTokens
from node.exchange.types import Role
from tests.api.diff.client import Client
from tests.api.diff.market import newest_exchange
from tests.api.diff.test_accounts import conditional, settle
from tests.api.exchange import COPPER, PASSWORD, Node, order
from tests.api.sockets import Trader

API = Path(app.__file__).parents[1]
OTHERS = ("alice", "bob")
BANKS = (Bank(id="1", name="工商银行"),)
CHANNELS = ["account", "announcements", "conditional", "kline", "last_price", "orderbook", "orders", "tick", "trades"]


async def trade(node: Node, api_node: Any) -> None:
    """Use every `/ws` feature once."""
    root, _ = await node.add_trader("root", role=Role.ADMIN)
    alice, ours = await node.add_trader("alice")
    async with (
        Trader.connect(api_node, root) as office,
        Trader.connect(api_node, alice, cancel_on_disconnect_ms=1_000) as hers,
    ):
        assert hers.welcome["cancel_on_disconnect_ms"] == 1_000
        begun = hers.welcome["event_seq"]
        assert (await office.ask(type="subscribe", channels=[*CHANNELS, "risk"], instruments=[COPPER]))["success"]
        placed = await hers.ask(type="submit_order", **order(ours, volume=2))
        assert placed["data"]["status"] == "Accepted" and placed["receipt"]["log_index"] == node.machine.index
        refused = await hers.ask(type="submit_order", **order(ours, price=70_003))
        assert "the nearest valid prices are 70000 and 70010" in refused["error"]["message"]
        assert (await hers.ask(type="submit_order", **order(ours, price=0)))["error"]["name"] == "PRICE_OUTSIDE_LIMITS"
        assert (await hers.ask(type="submit_order", **order("ACC_00000001")))["error"]["code"] == 1006
        number = placed["data"]["order_id"]
        assert (await hers.ask(type="modify_order", account_id=ours, order_id=number, price=69_990))["success"]
        bob, theirs = await node.add_trader("bob")
        async with Trader.connect(api_node, bob, packed=True) as his:
            sold = await his.ask(type="submit_order", **order(theirs, direction="SELL", price=69_000))
            assert sold["data"]["trades"][0]["price"] == 69_990
            await node.apply(RevokeTokens(bob))
            assert await his.closed() == 4403
        assert [event["type"] for event in await hers.events(7)][-3:] == ["trade", "order_status", "account_update"]
        assert (await office.hear("trades"))["trades"][0]["price"] == 69_990
        assert (await office.hear("kline"))["volume"] == 1
        assert (await office.hear("order"))["order_id"] == number
        await node.apply(PublishAnnouncement("Tomorrow", "is a holiday", 0, 0, 0))
        assert (await office.hear("announcement"))["title"] == "Tomorrow"
        assert (await hers.ask(type="query_account", account_id=ours))["data"]["margin"] == 35_000
        assert (await hers.ask(type="query_position", account_id=ours))["data"]["positions"][0]["volume_long"] == 1
        assert (await hers.ask(type="query_order", account_id=ours, order_id=number))["data"]["volume_left"] == 1
        assert (await hers.ask(type="query_orders", account_id=ours))["data"]["total"] == 1
        assert (await hers.ask(type="query_trades", account_id=ours))["data"]["trades"][0]["volume"] == 1
        assert (await hers.ask(type="query_account", account_id=theirs))["error"]["code"] == 1006
        assert (await hers.ask(type="subscribe", channels=["risk"]))["error"]["code"] == 9006
        assert (await hers.ask(type="cancel_all", account_id=ours))["data"]["count"] == 1
        assert (await office.ask(type="unsubscribe", channels=CHANNELS))["success"]
    async with Trader.connect(api_node, alice, resume_from=begun) as hers:
        assert (await hers.events(1))[0]["event_seq"] == begun + 1
    async with Trader.connect(api_node, alice, resume_from=10**6) as hers:
        assert (await hers.events(1))[0]["accounts"][0]["account_id"] == ours
    erin, doomed = await node.add_trader("erin")
    await node.apply(PlaceOrder(doomed, COPPER, 1, 0, 1, 0, 6_500), ForceLiquidate(doomed, "a test"))
    async with Trader.connect(api_node, erin) as hers:
        assert (await hers.ask(type="subscribe", channels=["notices"]))["success"]
        assert (await hers.hear("notice"))["kind"] == "liquidation_started"


async def keep_a_copy(node: Node, api_node: Any) -> None:
    """Use every DIFF feature once."""
    for name in ("carol", "dave"):
        await node.add_trader(name)
    carol = next(user for user in node.machine.users.values() if user.username == "carol")
    ticket = Tickets(app.services_for(node.context)).issue(carol)
    async with Client.connect(api_node, "/md", ticket) as client:
        await client.send("subscribe_quote", ins_list=COPPER)
        assert await client.until(lambda: client.at("quotes", COPPER, "margin")) == 35_000
    async with Client.trader(api_node, "carol") as client, Client.trader(api_node, "dave", "/td") as dave:
        await client.send("subscribe_quote", ins_list=f"{COPPER},SHFE.zz1")
        assert await client.until(lambda: client.at("quotes", COPPER, "margin")) == 35_000
        for seconds in (0, 5, 60):
            await client.send(
                "set_chart", chart_id=f"c{seconds}", ins_list=COPPER, duration=seconds * 10**9, view_width=9
            )
            await client.until(lambda chart=f"c{seconds}": client.at("charts", chart, "ready"))
        await client.insert("a1", limit_price=70_010, volume=2)
        await client.until(lambda: client.at("quotes", COPPER, "bid_price1") == 70_010)
        await dave.insert("b1", limit_price=70_010, direction="SELL")
        await dave.order("b1")
        await client.until(lambda: client.mine("positions", COPPER, "volume_long") == 1)
        assert [trade["order_id"] for trade in client.mine("trades").values()] == ["a1"]
        await client.cancel("a1")
        assert (await client.order("a1"))["volume_left"] == 1
        await client.insert("a2", limit_price=70_003)
        assert "70000" in (await client.order("a2"))["last_msg"]
        await client.cancel("a1")
        await client.notified("撤单失败")
        held = {"direction": "SELL", "offset": "CLOSE", "volume_type": "CLOSE_ALL", "price_relation": "LE"}
        await client.send("insert_condition_order", **conditional(contingent_price=60_000, limit_price=60_000, **held))
        (kept,) = (await client.other("rtn_condition_orders"))["condition_orders"]
        assert (kept["order_id"], kept["order_list"][0]["volume"]) == ("c1", 1)
        await client.send("cancel_condition_order", order_id="c1")
        assert (await client.other("rtn_condition_orders"))["condition_orders"][0]["status"] == "cancel"
        await client.send("req_transfer", bank_id="1", amount=5)
        await client.until(lambda: client.mine("transfers"))
        asked = {"exchange_id": "SHFE", "instrument_id": "cu2701", "direction": "BUY", "volume": 2}
        await client.send("pre_insert_order", order_id="p", **asked)
        assert (await client.until(lambda: client.mine("pre_insert_orders", "p")))["pre_margin"] == 70_000
        await settle(node, 7_050)
        await client.until(lambda: client.mine("positions", COPPER, "volume_long_his") == 1)
        await client.send("qry_settlement_info")
        assert "carol's account" in (await client.other("qry_settlement_info"))["settlement_info"]
        await dave.insert("b2", limit_price=70_200)
        await client.insert("a3", limit_price=70_200, direction="SELL", offset="CLOSE")
        await client.order("a3")
        await dave.until(lambda: dave.mine("positions", COPPER, "last_price") == 70_200)
        others = [next(iter(user.accounts)) for user in node.machine.users.values() if user.username in OTHERS]
        await node.apply(
            *(PlaceOrder(other, COPPER, side, 0, 1, 0, 7_030) for other, side in zip(others, (1, -1), strict=True))
        )
        await dave.until(lambda: dave.mine("positions", COPPER, "last_price") == 70_300)
        await client.send("ins_query", query_id="q", query="{ multi_symbol_info { ... on basic { instrument_id } } }")
        found = await client.until(lambda: client.at("symbols", "q", "result", "multi_symbol_info"))
        assert {"instrument_id": COPPER} in found
        await dave.send("change_password", old_password=PASSWORD, new_password="another 1 battery staple")
        assert await dave.closed() == 4403


def test_sockets_reach_the_exchange_only_through_the_backend() -> None:
    """The import contracts cannot see attribute access. The allowed attributes exist in a worker too."""
    sources = {
        path: path.read_text("utf-8")
        for name in ("transport/sockets", "ws", "diff")
        for path in (API / name).rglob("*.py")
    }
    used = {
        (path.relative_to(API).parts[0], name)
        for path, text in sources.items()
        for name in re.findall(r"(?<!api\.)context\.((?:security\.|monitoring\.|process\.)?\w+)", text)
    }
    used.discard(("diff", "process.supervisor"))  # DIFF runs only in the node
    assert {name for _, name in used} == {
        "clock",
        "cluster",
        "security.random_bytes",
        "replica",
        "settings",
        "monitoring.tracer",
    }
    paced = {name for source in sources.values() for name in re.findall(r"replica\.(\w+)", source)}
    assert paced == {"check_admission", "rest", "turn", "turn_at_once"}, "only backpressure may bypass the backend"


class Wire:
    """A node and an API worker in one process, with every message between them encoded and decoded."""

    def __init__(self, local: LocalBackend) -> None:
        self._queued: list[Any] = []
        self.used: set[type] = set()
        self.backend = RemoteBackend(SimpleNamespace(enqueue=self._hear, exchange=self._exchange))  # type: ignore[arg-type]
        node: Any = SimpleNamespace(
            backend=local,
            context=local._context,
            leadership=local._leadership,
            results=local._submissions._answers,
            market=SimpleNamespace(fanout=Fanout()),
        )
        end: Any = SimpleNamespace(enqueue=self._queued.append)
        self._server = BackendServer(node, end, 1, print)
        self._server._nursery = SimpleNamespace(start_soon=trio.lowlevel.spawn_system_task)  # type: ignore[assignment]
        trio.lowlevel.spawn_system_task(self.backend.dispatch)
        trio.lowlevel.spawn_system_task(self._carry)

    def _hear(self, said: Any) -> None:
        (message,) = workers_protocol.decode_from_worker(workers_protocol.encode([said]))
        asked = [getattr(message, name, None) for name in ("question", "work", "topic")]
        self.used |= {type(one) for one in (*asked, *getattr(message, "following", ()))}
        self._server._handlers[type(message)](message)

    def _exchange(self) -> list[Any]:
        said = self._queued[:]
        self._queued.clear()
        return workers_protocol.decode_from_node(workers_protocol.encode(said))

    async def _carry(self) -> None:
        while True:
            self.backend._take(self._exchange())
            await trio.sleep(0.001)


@pytest.mark.integration
async def test_all_backend_calls_and_updates_survive_serialization(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    wires: list[Wire] = []

    def encoded(*parts: Any) -> RemoteBackend:
        wires.append(Wire(LocalBackend(*parts)))
        return wires[-1].backend

    monkeypatch.setattr(app, "LocalBackend", encoded)
    monkeypatch.setattr(klines, "PUBLISH_INTERVAL_S", 0.02)
    async with newest_exchange(tmp_path, banks=BANKS, idle_minutes=60) as cluster:
        node = await cluster.leader()
        await trade(node, node)
        await keep_a_copy(node, node)
        signed = app.services_for(node.context).client_addresses.sign("127.0.0.9")
        assert wires[0].backend.ask(backend_queries.ForwardedFrom([signed])) == "127.0.0.9"
        assert COPPER in wires[0].backend.ask(backend_queries.ProductOf("SHFE.cu")).listed
        assert wires[0].backend.ask(backend_queries.RemovalCount([COPPER])) == 0
        carol = next(user for user in node.machine.users.values() if user.username == "carol")
        account_id, day = next(iter(carol.accounts)), next(iter(node.machine.settlements.results))
        statement = await wires[0].backend.do(backend_queries.PastStatement(account_id, day, carol.user_id))
        assert statement.settled.account_id == account_id
        caller = wires[0].backend.ask(backend_queries.Identify(node.token(carol.user_id), "127.0.0.1"))
        listed = await wires[0].backend.do(backend_queries.PastClientQuery(caller, QueryOrders(account_id=account_id)))
        assert listed.data["total"] == len(carol.accounts[account_id].orders) > 0
        ended = wires[0].backend.ask(backend_queries.EndedSince(account_id, 0, 0))
        assert len(ended.orders) == len(carol.accounts[account_id].finished) > 0
        newest = (node.machine.index + 1, 0)
        page = await wires[0].backend.do(backend_queries.PastFills(account_id, 0, newest, carol.user_id))
        assert len(page.fills) == len(node.context.tape.fills(account_id)) > 0
        await wires[0].backend.do(backend_queries.PrepareChart(COPPER))
        assert wires[0].backend.ask(backend_queries.BarsAreBehind()) == node.applied.candles.is_behind
    everything = {
        kind
        for base in (backend_queries.Query, backend_queries.Operation, backend_queries.Topic)
        for kind in base.__subclasses__()
    }
    assert everything - wires[0].used == {backend_queries.HoldsLease}, "a worker never relies on the lease"
