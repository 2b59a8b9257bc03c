"""The change feed beside etcd's watch of the same bytes.

    python -m benchmarks.changes [--rounds N] [--seconds S] [--rows N] [--days N] [--json]

Three durable nodes get 5,000 orders a second, in turns with and without a consumer, which shows its cost to the
leader's matching thread. A consumer then reads the first `--rows` changes. etcd gets those changes, one transaction for
each log entry, and a watch reads them back. Both clients only count what they receive.

The delay runs from sending an order that trades, or a put, until a waiting consumer has it. The cost of a page by the
exchange's age is measured on an archive alone, without a cluster.
"""

from __future__ import annotations

import argparse
import base64
import random
import sys
import tempfile
import threading
import time
from itertools import groupby
from operator import itemgetter
from pathlib import Path
from statistics import median
from typing import Final

import msgspec
import trio

from benchmarks.alternatives import ELECTION_MS, QUIET, Trading, an_etcd, open_accounts
from benchmarks.api_server import NO_LIMITS
from benchmarks.changes import ageing
from benchmarks.changes.consumer import Consumer
from benchmarks.environment import cpu_seconds, surroundings
from benchmarks.etcd import cluster as etcd
from benchmarks.etcd.grpc import Puts
from benchmarks.etcd.watch import Watch
from benchmarks.fixed_rate import WARM_UP_S, offer
from benchmarks.headline.flow import MID_TICKS
from benchmarks.report import Figure, show
from benchmarks.wire_load import RECEIVE_BYTES, apart, masked
from node.host.security.secrets import ADMIN_USERNAME
from node.ops.local.cluster import LocalCluster
from node.ops.replay import instrument
from qaexchange import SyncClient

RATE: Final = 5_000
DELAYS: Final = 40
PAUSE_S: Final = 0.07  # before each, so that the consumer is waiting
OTHERS_PER_SECOND: Final = 100
TRANSACTION_PUTS_MAX: Final = 128  # etcd's default
LOADERS: Final = 8

Entries = list[list[bytes]]  # the JSON of each change, by log entry


class _Row(msgspec.Struct):
    log_index: int


def our_delays(wire: Trading, token: str, others_per_second: int = 0) -> list[float]:
    """Return the delays of fills. Other orders, which do not trade, may come at random times before each."""
    rng = random.Random(1)
    consumer = Consumer(wire.port, token, tables="fills")
    consumer.skip_to_now()
    delays = []
    with wire.connect(0) as seller, wire.connect(1) as buyer:
        for _ in range(DELAYS):
            seller.sendall(_order(wire.traders[0][1], "SELL"))
            consumer.ask(wait_ms=10_000)
            left_s = PAUSE_S
            while others_per_second and (gap_s := rng.expovariate(others_per_second)) < left_s:
                time.sleep(gap_s)
                left_s -= gap_s
                seller.sendall(_order(wire.traders[0][1], "SELL", "IOC"))
            time.sleep(left_s)
            began = time.perf_counter()
            buyer.sendall(_order(wire.traders[1][1], "BUY"))
            assert consumer.receive(), "the orders did not trade"
            delays.append(time.perf_counter() - began)
    return delays


def _order(account_id: str, direction: str, time_condition: str = "GFD") -> bytes:
    order = {"type": "submit_order", "id": 1, "account_id": account_id, "instrument_id": instrument.INSTRUMENT_ID}
    order |= {"direction": direction, "offset": "OPEN", "volume": 1, "price": MID_TICKS / 100}
    order["time_condition"] = time_condition
    return masked(msgspec.json.encode(order))


async def thread_cpu_us(wire: Trading, pid: int, seconds: float, token: str | None) -> float:
    """Offer orders, with a consumer if there is a `token`. Return the matching thread's CPU time per order."""
    done = threading.Event()

    def follow(token: str) -> None:
        consumer = Consumer(wire.port, token)
        consumer.skip_to_now()
        while not done.is_set():
            consumer.ask(wait_ms=500)
            consumer.receive()

    async with trio.open_nursery() as nursery:
        if token is not None:
            nursery.start_soon(trio.to_thread.run_sync, follow, token)
        before = cpu_seconds(pid, main_thread=True)
        offered = await apart(offer, wire, RATE, seconds)
        done.set()
    return (cpu_seconds(pid, main_thread=True) - before) * 1e6 / (RATE * (WARM_UP_S + seconds) - offered.refused)


def our_catch_up(port: int, token: str, rows: int) -> tuple[float, Entries]:
    """Read the first changes, and return their rate and their bytes."""
    consumer = Consumer(port, token)
    bodies = []
    count = 0
    began = time.perf_counter()
    while count < rows and consumer.has_more:
        consumer.ask()
        count += consumer.receive()
        bodies.append(consumer.body)
    rate = count / (time.perf_counter() - began)
    changes = [bytes(raw) for body in bodies for raw in Consumer.changes_in(body)]
    indexed = [(msgspec.json.decode(change, type=_Row).log_index, change) for change in changes]
    return rate, [[change for _, change in entry] for _, entry in groupby(indexed, itemgetter(0))]


def client_catch_up(url: str, token: str, rows: int) -> float:
    count = 0
    with SyncClient([url], timeout_s=60) as client:
        client.use_token(token)
        began = time.perf_counter()
        for page in client.iter_changes():
            count += len(page.changes)
            if count >= rows:
                break
    return count / (time.perf_counter() - began)


async def measure_ours(folder: Path, options: argparse.Namespace) -> tuple[dict[str, float], Entries]:
    raft = {"election_min_ms": ELECTION_MS, "election_max_ms": 2 * ELECTION_MS, "submit_timeout_ms": 3 * ELECTION_MS}
    async with LocalCluster.temporary(folder, instruments=[instrument.table()], api=NO_LIMITS, raft=raft) as cluster:
        overview = await cluster.wait_until_ready(timeout_s=120.0)
        assert overview.leader is not None
        leader = cluster.config.node(overview.leader.node)
        wire = Trading(leader.api.port, await open_accounts([leader.api_url]), QUIET)
        with SyncClient([leader.api_url], timeout_s=60) as admin:
            token = admin.login(ADMIN_USERNAME, cluster.administrator_password or "").token
            admin.sql("SELECT * FROM funds")  # starts a query process, as on a node that has run for a while
        figures = {"delay": median(our_delays(wire, token))}
        figures["delay among others"] = median(our_delays(wire, token, OTHERS_PER_SECOND))
        pid = cluster.pid(leader.name)
        turns = [
            await thread_cpu_us(wire, pid, options.seconds, turn_token) for turn_token in (None, token) * options.rounds
        ]
        figures["alone"] = median(turns[::2])
        figures["followed"] = median(turns[1::2])
        figures["rate"], entries = our_catch_up(wire.port, token, options.rows)
        figures["client rate"] = client_catch_up(leader.api_url, token, options.rows)
    return figures, entries


async def load_etcd(port: int, entries: Entries) -> None:
    def put(entry: int, number: int, change: bytes) -> dict[str, dict[str, str]]:
        key = b"%012d-%06d" % (entry, number)
        return {"request_put": {"key": base64.b64encode(key).decode(), "value": base64.b64encode(change).decode()}}

    async def load(first: int) -> None:
        connection = etcd.Connection(port)
        for entry in range(first, len(entries), LOADERS):
            puts = [put(entry, number, change) for number, change in enumerate(entries[entry])]
            for start in range(0, len(puts), TRANSACTION_PUTS_MAX):
                await connection.post("kv/txn", {"success": puts[start : start + TRANSACTION_PUTS_MAX]})
        await connection.close()

    async with trio.open_nursery() as nursery:
        for first in range(LOADERS):
            nursery.start_soon(load, first)


def etcd_catch_up(port: int, rows: int) -> float:
    began = time.perf_counter()
    watch = Watch(port, 1)
    with watch.sock:
        count = 0
        while count < rows:
            count += watch.receive()
    return count / (time.perf_counter() - began)


def etcd_delays(port: int, change: bytes) -> list[float]:
    puts = Puts(port, (change,))
    messages = puts.messages(0)
    watch = Watch(port, 0)
    delays = []
    with watch.sock, puts.connect(0) as sock:
        for _ in range(DELAYS):
            time.sleep(PAUSE_S)
            began = time.perf_counter()
            sock.sendall(next(messages))
            while not watch.receive():
                pass
            delays.append(time.perf_counter() - began)
            sock.recv(RECEIVE_BYTES)
    return delays


async def measure_etcd(folder: Path, entries: Entries) -> dict[str, float]:
    if etcd.found() is None:
        print(f"skipping etcd: it is not on PATH. {etcd.HOW_TO_INSTALL}", file=sys.stderr)
        return {}
    async with an_etcd(folder) as contender:
        assert isinstance(contender.wire, Puts)
        port = contender.wire.port
        await load_etcd(port, entries)
        rate = etcd_catch_up(port, sum(map(len, entries)))
        return {"rate": rate, "delay_ms": median(etcd_delays(port, entries[-1][-1])) * 1_000}


async def measure(folder: Path, options: argparse.Namespace) -> list[Figure]:
    our_figures, entries = await measure_ours(folder / "cluster", options)
    etcd_figures = await measure_etcd(folder / "etcd", entries)
    young_ms = await ageing.page_ms(folder / "young", ageing.PAGES + 1)
    old_ms = await ageing.page_ms(folder / "old", options.days)
    read = f"{sum(map(len, entries)):,} changes; aims: 100,000, and twice etcd"
    return [
        Figure("catching up", our_figures["rate"], "rows/s", read, "etcd", etcd_figures.get("rate")),
        Figure("catching up again, with the Python client", our_figures["client rate"], "rows/s"),
        Figure("a new fill, p50", our_figures["delay"] * 1_000, "ms", "aim: 5", "etcd", etcd_figures.get("delay_ms")),
        Figure(f"the same among {OTHERS_PER_SECOND} orders a second", our_figures["delay among others"] * 1_000, "ms"),
        Figure(
            "matching thread, with a consumer",
            our_figures["followed"],
            "µs/order",
            "aim: 1.05 ×",
            "none",
            our_figures["alone"],
        ),
        Figure("a page on an old exchange", old_ms, "ms", f"{options.days} days", "a young one", young_ms),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="turns with and without a consumer")
    parser.add_argument("--seconds", type=float, default=5.0, help="duration of each turn")
    parser.add_argument("--rows", type=int, default=200_000, help="changes to catch up on")
    parser.add_argument("--days", type=int, default=500, help="age of the old exchange")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="qaexchange-changes-") as folder:
        figures = [*surroundings(Path(folder)), *trio.run(measure, Path(folder), options)]
    show("The change feed", figures, options.json)


if __name__ == "__main__":
    main()
