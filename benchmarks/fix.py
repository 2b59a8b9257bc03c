"""FIX beside `/ws`: the same orders on the same durable cluster of three nodes, one order per message.

    python -m benchmarks.fix [--orders N] [--rounds N] [--json]

Two users buy and two sell one lot at one price, so every second order trades. The protocols take turns. The client
sends prebuilt bytes and only counts acknowledgements, so that its own speed does not matter.

A FIX session always gets its fills. The baseline is therefore `/ws` with private events, as it is by default. `/ws`
without them is measured too.
"""

from __future__ import annotations

import argparse
import json
import selectors
import socket
import statistics
import tempfile
import time
from collections import deque
from itertools import count
from pathlib import Path
from typing import Final

import trio

from benchmarks.environment import cpu_seconds, surroundings
from benchmarks.report import Figure, percentile, show
from chaos.workload.fix_initiator import encode, now
from node.host.config.schema import NodeConfig
from node.host.runtime import entropy
from node.ops.local.cluster import LocalCluster, loopback_nodes
from node.ops.replay import instrument
from qaexchange import TrioClient

CONNECTIONS: Final = 4
WINDOW: Final = 100  # unacknowledged orders per connection
BURST: Final = 2_000  # orders per connection; one side can get this far ahead of the other
SINGLES: Final = 200  # orders per round that are sent one at a time
PRICE: Final = 577
FIX, WS, QUIET_WS = "FIX", "/ws", "/ws without private events"
ANSWER_S: Final = 30.0
_ids: Final = count()


class Connection:
    """A logged-in client socket. Subclasses build the orders, and name the bytes that mark each kind of answer."""

    accepted: bytes
    rejected: bytes

    def __init__(self, address: tuple[str, int], account_id: str, buys: bool) -> None:
        self.socket = socket.create_connection(address, ANSWER_S)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.account_id, self.buys = account_id, buys
        self.rejections = 0
        self._tail = b""

    def order(self) -> bytes:
        raise NotImplementedError

    def exchange(self, data: bytes, wanted: bytes) -> None:
        """Send `data` and read until `wanted` appears."""
        self.socket.sendall(data)
        seen = b""
        while wanted not in seen:
            more = self.socket.recv(65_536)
            if not more:
                raise SystemExit(f"the node closed the connection after {seen!r}")
            seen += more

    def answers(self) -> int:
        """Read once, and return the number of orders that were answered."""
        data = self.socket.recv(1 << 18)
        if not data:
            raise SystemExit("the node closed the connection")
        tail, data = self._tail, self._tail + data
        self._tail = data[-len(self.rejected) :]
        rejections = data.count(self.rejected) - tail.count(self.rejected)
        self.rejections += rejections
        return data.count(self.accepted) - tail.count(self.accepted) + rejections


class FixConnection(Connection):
    accepted, rejected = b"\x01150=0\x01", b"\x01150=8\x01"

    def __init__(self, node: NodeConfig, token: str, account_id: str, buys: bool) -> None:
        assert node.fix is not None
        super().__init__((node.fix.host, node.fix.port), account_id, buys)
        self._numbers, self._name = count(1), f"bench{next(_ids)}"
        self.exchange(self._message("A", (98, 0), (108, 300), (554, token)), b"\x0135=A\x01")

    def _message(self, kind: str, *body: tuple[int, object]) -> bytes:
        return encode([(35, kind), (49, self._name), (56, "QAEXCHANGE"), (34, next(self._numbers)), (52, now()), *body])

    def order(self) -> bytes:
        ids = (11, f"o{next(_ids)}"), (1, self.account_id), (55, instrument.INSTRUMENT_ID)
        return self._message(
            "D", *ids, (54, 1 if self.buys else 2), (60, now()), (38, 1), (40, 2), (44, PRICE), (77, "O")
        )


class WebSocketConnection(Connection):
    accepted, rejected = b'"success":true', b'"success":false'

    def __init__(self, node: NodeConfig, token: str, account_id: str, buys: bool, *, events: bool) -> None:
        super().__init__((node.api.host, node.api.port), account_id, buys)
        handshake = (
            f"GET /ws HTTP/1.1\r\nHost: {node.api}\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            f"Sec-WebSocket-Key: {'A' * 22}==\r\nSec-WebSocket-Version: 13\r\nAuthorization: Bearer {token}\r\n\r\n"
        )
        self.exchange(handshake.encode(), self.accepted)
        if not events:
            self.exchange(self._frame(type="unsubscribe", channels=["account"]), self.accepted)

    def _frame(self, **message: object) -> bytes:
        text = json.dumps(message, separators=(",", ":")).encode()
        length = bytes([0x80 | len(text)]) if len(text) < 126 else b"\xfe" + len(text).to_bytes(2, "big")
        return b"\x81" + length + bytes(4) + text  # masked with zeros

    def order(self) -> bytes:
        return self._frame(
            type="submit_order", client_order_id=f"o{next(_ids)}", account_id=self.account_id,
            instrument_id=instrument.INSTRUMENT_ID, direction="BUY" if self.buys else "SELL", offset="OPEN", volume=1,
            price=PRICE,
        )  # fmt: skip


def burst(connections: list[Connection], orders: int) -> float:
    """Send `orders` on each connection with a sliding window. Return the seconds until the last answer."""
    unsent = {one: deque(one.order() for _ in range(orders)) for one in connections}
    missing = orders * len(connections)

    def send(connection: Connection, most: int) -> None:
        queue = unsent[connection]
        connection.socket.sendall(b"".join([queue.popleft() for _ in range(min(most, len(queue)))]))

    with selectors.DefaultSelector() as selector:
        began = time.perf_counter()
        for connection in connections:
            selector.register(connection.socket, selectors.EVENT_READ, connection)
            send(connection, WINDOW)
        while missing:
            ready = selector.select(ANSWER_S)
            if not ready:
                raise SystemExit(f"{missing} orders got no answer")
            for key, _ in ready:
                if answered := key.data.answers():
                    missing -= answered
                    send(key.data, answered)
        return time.perf_counter() - began


def one_at_a_time(connections: list[Connection], orders: int) -> list[float]:
    """Return the milliseconds until each order is acknowledged, for orders that never overlap."""
    latencies_ms = []
    for number in range(orders):
        connection = connections[number % len(connections)]
        data, began = connection.order(), time.perf_counter()
        connection.socket.sendall(data)
        while not connection.answers():
            pass
        latencies_ms.append((time.perf_counter() - began) * 1_000)
    return sorted(latencies_ms)


def turn(protocol: str, node: NodeConfig, pid: int, users: list[tuple[str, str]], orders: int) -> dict[str, float]:
    """Measure one protocol once, on new connections."""
    connections: list[Connection] = [
        FixConnection(node, *user, number % 2 == 0)
        if protocol == FIX
        else WebSocketConnection(node, *user, number % 2 == 0, events=protocol == WS)
        for number, user in enumerate(users)
    ]
    try:
        latencies_ms = one_at_a_time(connections, min(SINGLES, orders // 20 * CONNECTIONS))
        each = orders // CONNECTIONS
        before = cpu_seconds(pid)
        seconds = sum(burst(connections, min(BURST, each - sent)) for sent in range(0, each, BURST))
        cpu_s = cpu_seconds(pid) - before
    finally:
        for connection in connections:
            connection.socket.close()
    return {
        "pipelined": (each * CONNECTIONS - sum(one.rejections for one in connections)) / seconds,
        "leader CPU per order": cpu_s / (each * CONNECTIONS) * 1e6,
        "one at a time, p50": percentile(latencies_ms, 50),
        "one at a time, p99": percentile(latencies_ms, 99),
    }


async def enrol(urls: list[str], number: int) -> tuple[str, str]:
    """Create a user with a funded account. Return its token and account id."""
    async with TrioClient(urls, timeout_s=60.0) as client:
        password = entropy.random_password()
        await client.register(f"bench{number}", password)
        token = (await client.login(f"bench{number}", password)).token
        return token, (await client.open_account("bench", init_cash=10**10)).account_id


async def measure(orders: int, rounds: int) -> list[Figure]:
    seen: dict[str, list[dict[str, float]]] = {FIX: [], WS: [], QUIET_WS: []}
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        figures = surroundings(Path(folder))
        api = {"heartbeat_seconds": 300}  # the client does not answer pings
        cluster = LocalCluster.temporary(
            Path(folder), loopback_nodes(3, fix=True), instruments=[instrument.table()], api=api
        )
        async with cluster:
            await cluster.wait_until_ready()
            urls = [node.api_url for node in cluster.config.nodes]
            # Orders of a user who has FIX sessions cost a little more, so /ws gets users of its own.
            everyone = [await enrol(urls, number) for number in range(2 * CONNECTIONS)]
            for number in range(rounds):
                for protocol in (*seen, *seen)[number % len(seen) :][: len(seen)]:
                    leader = (await cluster.wait_until_ready()).leader
                    assert leader is not None
                    node, pid = cluster.config.node(leader.node), cluster.pid(leader.node)
                    users = everyone[:CONNECTIONS] if protocol == FIX else everyone[CONNECTIONS:]
                    seen[protocol].append(await trio.to_thread.run_sync(turn, protocol, node, pid, users, orders))
    for what in seen[FIX][0]:
        value = {protocol: statistics.median(one[what] for one in turns) for protocol, turns in seen.items()}
        unit = "orders/s" if what == "pipelined" else "µs" if "CPU" in what else "ms"
        figures += [
            Figure(
                f"{what}: {FIX}", value[FIX], unit, note=f"median of {rounds} rounds", peer=WS, peer_value=value[WS]
            ),
            *(Figure(f"{what}: {protocol}", value[protocol], unit) for protocol in (WS, QUIET_WS)),
        ]
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--orders", type=int, default=16_000, help="pipelined orders per protocol and round")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.orders < 20 or options.rounds < 1:
        parser.error("--orders must be at least 20, and --rounds at least 1")
    figures = trio.run(measure, options.orders, options.rounds)
    show("FIX beside /ws on a cluster of three nodes on this machine, one order per message", figures, options.json)


if __name__ == "__main__":
    main()
