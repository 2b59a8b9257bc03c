"""An exchange, a front and CTP programs in one process. The programs use the real library, over loopback."""

from __future__ import annotations

import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path
from typing import Any

import trio

from api.ctp.front.frames import RESTART
from api.ctp.front.server import Front
from api.ctp.front.settings import FrontSettings
from api.ctp.interface.layout import Row
from api.ctp.library import launch
from benchmarks.ctp_program import Callback, Program
from node.exchange.commands import PlaceOrder, SettleDay
from node.exchange.types import Role, TimeCondition
from node.ops.local import leader_proxy
from qaexchange import TrioClient
from tests.api.diff.market import newest_exchange
from tests.api.exchange import COPPER, PASSWORD, Exchange, Node
from tests.node.exchange.driver import BUY, OPEN, SELL

PATIENCE_S = 90  # only so that a failure shows what the program has received
LIMIT_ORDER = {
    "ExchangeID": "SHFE", "InstrumentID": "cu2701", "Direction": "0", "CombOffsetFlag": "0", "CombHedgeFlag": "1",
    "OrderPriceType": "2", "TimeCondition": "3", "VolumeCondition": "1", "ContingentCondition": "1",
    "LimitPrice": 69_000.0, "VolumeTotalOriginal": 1,
}  # fmt: skip


class Client:
    """A program with the callbacks that it has received. `take` removes them."""

    def __init__(self, version: str, side: str, flow: Path, library: Path | None = None) -> None:
        self.received: list[Callback] = []
        library = library or launch.libraries() / f"{version}.so"
        self.program = Program(library, version, side, flow, self.received.append)
        self.call = self.program.call
        self.login: Row = {}
        self._numbers = count(1)

    async def until(self, condition: Callable[[], Any]) -> None:
        with trio.move_on_after(PATIENCE_S):
            while not condition():  # noqa: ASYNC110 (the library's thread cannot set a trio.Event)
                await trio.sleep(0.003)
            return
        assert condition(), [(one.name, one.error, one.text, one.row.get("OrderStatus")) for one in self.received[-20:]]

    def all(self, name: str) -> list[Callback]:
        return [one for one in self.received if one.name == name]

    async def take(self, name: str, wanted: int = 1) -> list[Callback]:
        await self.until(lambda: len(self.all(name)) >= wanted)
        found = self.all(name)[:wanted]
        for one in found:
            self.received.remove(one)
        return found

    async def rows(self, name: str, wanted: int = 1) -> list[Row]:
        return [one.row for one in await self.take(name, wanted)]

    async def ask(self, name: str, **fields: Any) -> list[Callback]:
        """Send a request, and return its replies."""
        number, names = next(self._numbers), ("OnRsp" + name.removeprefix("Req"), "OnRspError")
        assert self.call(name, fields, number) == 0
        await self.until(
            lambda: any(one.name in names and one.number == number and one.is_last for one in self.received)
        )
        found = [one for one in self.received if one.name in names and one.number == number]
        for one in found:
            self.received.remove(one)
        return found

    async def query(self, name: str, **fields: Any) -> list[Row]:
        replies = await self.ask(f"ReqQry{name}", **fields)
        assert not any(one.error for one in replies), replies
        return [one.row for one in replies if one.row]

    async def log_in(self, user: str = "ada", password: str = PASSWORD, broker: str = "9999") -> None:
        await self.take("OnFrontConnected")
        (reply,) = await self.ask("ReqUserLogin", UserID=user, Password=password, BrokerID=broker)
        assert reply.error == 0, reply
        self.login = reply.row

    def insert(self, **fields: Any) -> str:
        """Send an order, and return its OrderRef."""
        row = LIMIT_ORDER | {"OrderRef": str(number := next(self._numbers))} | fields
        assert self.call("ReqOrderInsert", row, number) == 0
        return str(row["OrderRef"])

    def cancel(self, **fields: Any) -> None:
        row = {"ActionFlag": "0", "FrontID": 1, "SessionID": self.login["SessionID"]} | fields
        assert self.call("ReqOrderAction", row) == 0

    async def states(self, wanted: int) -> str:
        """Take the next order callbacks, and return their statuses."""
        return "".join(row["OrderStatus"] for row in await self.rows("OnRtnOrder", wanted))

    async def has_no_more(self) -> None:
        """Check that no further order or trade has been reported. A position query follows all earlier callbacks."""
        await self.query("InvestorPosition")
        assert not self.all("OnRtnOrder") + self.all("OnRtnTrade")


class Desk:
    """`ada` is the user of the programs, and `maker` trades with her."""

    def __init__(self, cluster: Exchange, node: Node, nursery: trio.Nursery, root: Path, rest: TrioClient) -> None:
        self.cluster, self.node, self.rest = cluster, node, rest
        self.account = self.maker = ""
        self.port = 0
        self.clients: list[Client] = []
        self._nursery, self._root = nursery, root
        self._front, self._stopped = trio.CancelScope(), trio.Event()

    @property
    def address(self) -> str:
        return f"tcp://127.0.0.1:{self.port}"

    async def start_front(self, settings: FrontSettings | None = None) -> None:
        """Start a front, on the same port as the one before."""
        listeners = await trio.open_tcp_listeners(self.port, host="127.0.0.1")
        listeners[0].socket.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1 << 16)  # so that queues fill sooner
        self.port, self._front, self._stopped = listeners[0].socket.getsockname()[1], trio.CancelScope(), trio.Event()

        async def serve() -> None:
            with self._front:
                await Front(self.rest, settings or FrontSettings()).serve(listeners)
            self._stopped.set()

        self._nursery.start_soon(serve)

    async def connect_from(self, source: str) -> None:
        """Let later programs reach the front from another loopback address, through a relay."""
        port, listeners = self.port, await trio.open_tcp_listeners(0, host="127.0.0.1")

        async def relay(stream: trio.SocketStream) -> None:
            async with await trio.open_tcp_stream("127.0.0.1", port, local_address=source) as front:
                await leader_proxy.tunnel(stream, front, b"")

        self.port = listeners[0].socket.getsockname()[1]
        self._nursery.start_soon(trio.serve_listeners, relay, listeners)

    async def stop_front(self) -> None:
        self._front.cancel()
        await self._stopped.wait()

    def connect(self, side: str = "Trader", version: str = "6.7.11", mode: int = RESTART) -> Client:
        client = Client(version, side, self._root)
        self.clients.append(client)
        client.program.start(self.address, mode=mode if side == "Trader" else None)
        return client

    async def logged_in(self, side: str = "Trader", version: str = "6.7.11", mode: int = RESTART) -> Client:
        client = self.connect(side, version, mode)
        await client.log_in()
        return client

    async def quote(self, direction: int, ticks: int, lots: int = 1, instrument_id: str = COPPER) -> None:
        """Place an order for the market maker."""
        leader = await self.cluster.leader()
        await leader.apply(PlaceOrder(self.maker, instrument_id, direction, OPEN, lots, 0, ticks))

    async def print_trade(self, ticks: int, instrument_id: str = COPPER) -> None:
        """Move the last price."""
        other = (await self.node.add_trader(f"other{len(self.node.machine.users)}"))[1]
        await self.quote(SELL, ticks, 1, instrument_id)
        await self.node.apply(PlaceOrder(other, instrument_id, BUY, OPEN, 1, 0, ticks, int(TimeCondition.IOC)))

    async def bust(self, trade: Row) -> None:
        admin, _ = await self.node.add_trader(f"admin{len(self.node.machine.users)}", 0, Role.ADMIN)
        async with TrioClient([self.node.url], timeout_s=60) as client:
            client.use_token(self.node.token(admin))
            await client.bust_trade(COPPER, f"T{int(trade['TradeID'][:-1]):010}", "wrong price")

    async def settle(self) -> None:
        leader = await self.cluster.leader()
        await leader.apply(SettleDay(leader.machine.trading_day))


@asynccontextmanager
async def open_desk(root: Path, nodes: int = 1, **settings: Any) -> AsyncIterator[Desk]:
    async with newest_exchange(root, nodes, **settings) as cluster, trio.open_nursery() as nursery:
        node = await cluster.leader()
        async with TrioClient([member.api_url for member in cluster.members], timeout_s=60) as rest:
            desk = Desk(cluster, node, nursery, root, rest)
            desk.account, desk.maker = [(await node.add_trader(name, 10**9))[1] for name in ("ada", "maker")]
            await rest.login("ada", PASSWORD)
            await desk.start_front()
            try:
                yield desk
            finally:
                for client in desk.clients:
                    client.call("Release")
            await desk.stop_front()
        nursery.cancel_scope.cancel()
