"""One node's API server: REST requests, common HTTP clients, and the fan-out of market data.

    python -m benchmarks.api_server [--seconds S] [--only NAME ...] [--tls] [--json]

A separate process sends prebuilt bytes over raw sockets (`benchmarks.wire_load`). "CPU per …" counts only the node's
process, and is steadier than wall-clock results. `peer` is an empty Quart route on Hypercorn (trio) with the same
response size and load. `--tls` uses TLS 1.3 and skips the scenarios that need plain HTTP.
"""

from __future__ import annotations

import argparse
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from dataclasses import replace
from pathlib import Path

import msgspec
import trio

from benchmarks import wire_load
from benchmarks.environment import cpu_seconds, surroundings
from benchmarks.http_clients import http_clients
from benchmarks.report import Figure, percentile, show
from benchmarks.wire_load import (
    ApiServer,
    Load,
    apart,
    connect,
    drive,
    frames,
    http_answers,
    many_files,
    masked,
)
from node.host.security import client_tls
from node.ops.local.cluster import LocalCluster
from node.ops.local.ports import free_ports
from qaexchange import TrioClient

INSTRUMENT = "SHFE.cu2701"
PASSWORD = "a password of the benchmark"
CONNECTIONS = 16  # REST connections
SUBSCRIBERS = 1_000
CHANGES_PER_SECOND = 50
CANCELS = 3_000
SUBMIT = "REST submit"
BARE = "a bare Quart route"
PLAIN = ("peer", "clients")  # these need plain HTTP
NO_LIMITS = {
    "requests_per_second": 0, "address_requests_per_second": 0, "orders_per_second": 0, "socket_requests_per_second": 0,
    "user_sockets_max": 100_000, "password_cost": 12,
}  # fmt: skip
# An IOC order, which leaves the book unchanged.
PASSING = {"instrument_id": INSTRUMENT, "direction": "BUY", "offset": "OPEN", "volume": 1, "price": 69_000}
PASSING |= {"time_condition": "IOC"}


def _connect_all(port: int, count: int, token: str = "") -> list[socket.socket]:
    return [connect(port, token) for _ in range(count)]


# ---------------------------------------------------------------- REST


def rest_load(port: int, requests: list[bytes], seconds: float, connections: int) -> Load:
    """Send the requests on every connection, from the load process. With `seconds` 0, send each only once."""
    socks = _connect_all(port, connections)
    dealt = [requests if seconds else requests[number::connections] for number in range(connections)]
    return drive(socks, dealt, http_answers, seconds, 1)


async def rest(server: ApiServer, seconds: float) -> list[Figure]:
    order = {**PASSING, "account_id": server.account_id}
    submit = server.http("POST", "/api/order/submit", order)
    figures = await _rest_figures(server, SUBMIT, [submit], seconds)
    one = await apart(rest_load, server.port, [submit], seconds, 1)
    figures += _latency(f"{SUBMIT}, one at a time", one)
    resting = {**order, "time_condition": "GFD"}
    del resting["account_id"]
    ids = []
    for _ in range(CANCELS // 1_000):
        batch = server.http("POST", "/api/order/batch", {"account_id": server.account_id, "orders": [resting] * 1_000})
        ids += await apart(_submitted, server.port, batch)
    cancels = [
        server.http("POST", "/api/order/cancel", {"account_id": server.account_id, "order_id": order_id})
        for order_id in ids
    ]
    figures += await _rest_figures(server, "REST cancel", cancels, 0.0)
    for name, path in (
        ("GET account", f"/api/account/{server.account_id}"),
        ("GET order book", f"/api/market/orderbook/{INSTRUMENT}"),
        ("GET 50 orders", f"/api/order/account/{server.account_id}"),
    ):
        figures += await _rest_figures(server, name, [server.http("GET", path)], seconds)
    return figures


def _submitted(port: int, batch: bytes) -> list[str]:
    """Submit a batch of orders and return their ids."""
    sock = connect(port)
    sock.sendall(batch)
    buffer = bytearray()
    while not http_answers(bytearray(buffer), []):
        buffer += sock.recv(wire_load.RECEIVE_BYTES)
    body = msgspec.json.decode(bytes(buffer[buffer.index(b"\r\n\r\n") + 4 :]))
    return [row["data"]["order_id"] for row in body["data"]["results"]]


async def _rest_figures(server: ApiServer, name: str, requests: list[bytes], seconds: float) -> list[Figure]:
    before = cpu_seconds(server.pid)
    load = await apart(rest_load, server.port, requests, seconds, CONNECTIONS)
    cpu = (cpu_seconds(server.pid) - before) / load.answers
    note = f"{CONNECTIONS} connections" + (f"; {len(load.refused)} REFUSED" if load.refused else "")
    return [
        Figure(name, load.per_second, "requests/s", note=note),
        Figure(f"{name}: CPU per request", cpu * 1e6, "µs"),
        *_latency(name, load),
    ]


def _latency(name: str, load: Load) -> list[Figure]:
    ordered = sorted(load.latencies_s)
    return [Figure(f"{name} p{percent}", percentile(ordered, percent) * 1_000, "ms") for percent in (50, 99)]


PEER = """
import sys
from hypercorn.config import Config
from hypercorn.trio import serve
from quart import Response
from quart_trio import QuartTrio
import trio
app = QuartTrio("peer")
body = b"x" * 400
@app.post("/api/order/submit")
async def answer(): return Response(body, 200, content_type="application/json")
config = Config()
config.bind = [f"127.0.0.1:{sys.argv[1]}"]
config.keep_alive_max_requests = 10**9
trio.run(serve, app, config)
"""


async def peer(server: ApiServer, seconds: float) -> list[Figure]:
    """Measure an empty Quart route as a baseline."""
    (port,) = free_ports(1)
    process = await trio.to_thread.run_sync(lambda: subprocess.Popen([sys.executable, "-c", PEER, str(port)]))
    try:
        for _ in range(600):
            try:
                connect(port).close()
                break
            except OSError:
                await trio.sleep(0.1)
        bare = ApiServer(port, process.pid, server.token, server.account_id)
        request = bare.http("POST", "/api/order/submit", {**PASSING, "account_id": server.account_id})
        return (await _rest_figures(bare, BARE, [request], seconds))[:2]
    finally:
        process.kill()
        process.wait()


# ---------------------------------------------------------------- fan-out


def fan_out_load(server: ApiServer, count: int, seconds: float) -> list[float]:
    """Change the book on one socket and time the update on `count` others, from the load process."""
    import selectors

    many_files()
    subscribe = masked(
        msgspec.json.encode(
            {"type": "subscribe", "id": 1, "channels": ["orderbook"], "instruments": [INSTRUMENT], "depth": 10}
        )
    )
    quiet = masked(msgspec.json.encode({"type": "unsubscribe", "id": 2, "channels": ["account"]}))
    selector = selectors.DefaultSelector()
    for sock in _connect_all(server.port, count, server.token):
        sock.sendall(quiet + subscribe)
        selector.register(sock, selectors.EVENT_READ, bytearray())
    changer = connect(server.port, server.token)
    changer.sendall(quiet)
    sent: dict[int, float] = {}
    told: dict[bytes, int] = {}  # all subscribers get the same frame, so parse it once
    known: dict[int, int] = {}  # how many changes each subscriber has
    latencies: list[float] = []
    changes = int(seconds * CHANGES_PER_SECOND)
    begin = time.perf_counter() + 2.0  # allow time for the snapshots
    until = begin + seconds + 5.0
    while (now := time.perf_counter()) < until and len(latencies) < changes * count:
        if len(sent) < changes and now >= begin + len(sent) / CHANGES_PER_SECOND:
            price = 63_000 + 10 * len(sent)  # always the new best bid
            order = {**PASSING, "type": "submit_order", "id": 3, "account_id": server.account_id, "price": price}
            sent[price] = time.perf_counter()
            changer.sendall(masked(msgspec.json.encode(order | {"time_condition": "GFD"})))
        for key, _ in selector.select(0.001):
            key.data.extend(key.fileobj.recv(wire_load.RECEIVE_BYTES))  # type: ignore[union-attr]
            for payload in frames(key.data):
                if payload not in told:
                    told[payload] = _best_bid(payload)
                if (best := told[payload]) in sent:
                    covered = range(63_000 + 10 * known.get(key.fd, 0), best + 1, 10)  # several, if conflated
                    latencies += [time.perf_counter() - sent[price] for price in covered]
                    known[key.fd] = known.get(key.fd, 0) + len(covered)
    return latencies


def _best_bid(payload: bytes) -> int:
    """Return the highest bid in a delta, or 0 for any other message."""
    message = msgspec.json.decode(payload)
    if message.get("type") != "orderbook_delta":
        return 0
    return int(max((level["price"] for level in message["bids"] if level["volume"]), default=0))


async def fan_out(server: ApiServer, seconds: float) -> list[Figure]:
    before = cpu_seconds(server.pid)
    latencies = sorted(await apart(fan_out_load, server, SUBSCRIBERS, seconds))
    cpu = (cpu_seconds(server.pid) - before) / len(latencies)
    name = f"a book change to {SUBSCRIBERS:,} subscribers"
    share = len(latencies) / (int(seconds * CHANGES_PER_SECOND) * SUBSCRIBERS)
    note = f"{CHANGES_PER_SECOND} changes/s; {share:.0%} told one by one, the rest in later messages"
    return [
        Figure(f"{name} p50", percentile(latencies, 50) * 1_000, "ms"),
        Figure(f"{name} p99", percentile(latencies, 99) * 1_000, "ms", note=note),
        Figure("CPU per delivery", cpu * 1e6, "µs", note="with connecting and subscribing"),
    ]


# ---------------------------------------------------------------- running


@asynccontextmanager
async def started(nodes: int, *, tls: bool = False, **api: object) -> AsyncIterator[tuple[LocalCluster, ApiServer]]:
    """Start a cluster without limits, and a funded trader. `api` holds extra `[api]` settings."""
    clients = {"clients": "tls" if tls else "plain"}
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        async with LocalCluster.temporary(Path(folder), nodes, api=NO_LIMITS | api, tls=clients) as cluster:
            if tls:
                os.environ[wire_load.TRUSTED] = str(cluster.config.tls_dir / "ca.pem")
            yield cluster, await with_trader(cluster)


async def with_trader(cluster: LocalCluster) -> ApiServer:
    """Register a funded trader, and return the leader's API server with that trader's credentials."""
    overview = await cluster.wait_until_ready(timeout_s=120.0)
    assert overview.leader is not None
    leader = cluster.config.node(overview.leader.node)
    async with TrioClient([leader.api_url], timeout_s=60.0, ssl_context=client_tls.trust(cluster.config)) as client:
        await client.register("bench", PASSWORD)
        await client.login("bench", PASSWORD)
        account = await client.open_account("bench", init_cash=10_000_000_000)
        assert client.token is not None
        return ApiServer(leader.api.port, cluster.pid(leader.name), client.token, account.account_id)


SCENARIOS: dict[str, Callable[[ApiServer, float], Awaitable[list[Figure]]]] = {
    "rest": rest,
    "peer": peer,
    "fan-out": fan_out,
    "clients": http_clients,
}


async def measure(seconds: float, names: list[str], tls: bool) -> list[Figure]:
    with tempfile.TemporaryDirectory() as folder:
        figures = surroundings(Path(folder))
    async with started(1, tls=tls) as (_, server):
        for name in names:
            figures += await SCENARIOS[name](server, seconds)
    measured = {figure.name: figure.value for figure in figures}
    return [
        replace(figure, peer=BARE, peer_value=measured.get(figure.name.replace(SUBMIT, BARE)))
        if figure.name in (SUBMIT, f"{SUBMIT}: CPU per request") and BARE in measured
        else figure
        for figure in figures
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seconds", type=float, default=4.0, help="duration of each scenario")
    parser.add_argument("--only", choices=tuple(SCENARIOS), action="append", help="scenario to run; default: all")
    parser.add_argument("--tls", action="store_true", help=f"use TLS; skips {', '.join(PLAIN)}")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    names = [name for name in options.only or SCENARIOS if not (options.tls and name in PLAIN)]
    figures = trio.run(measure, options.seconds, names, options.tls)
    show("The API server of one node, loaded from another process", figures, options.json)


if __name__ == "__main__":
    main()
