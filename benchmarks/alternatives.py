"""The cluster compared with alternatives, using the same client and load in one run.

    python -m benchmarks.alternatives [--rounds N] [--seconds S] [--offered-seconds S] [--only NAME ...] [--json]

    cluster   three durable nodes: limit orders as JSON on `/ws`
    etcd      three durable nodes: one gRPC put of the same bytes per order
    engine    the fastest installed PyPI matching engine behind a plain WebSocket server
              (`benchmarks.bare_exchange`): one process, nothing on disk

A raw-socket client (`benchmarks.wire_load`) costs the same for all. The contenders take turns, and each figure is
the median of the rounds. Each gets concurrent requests, and then sequential ones. The latter are also compared with the
minimum for a durable response: one synced append plus one loopback round trip.

Both clusters are then started afresh, and are offered 2,000 and 5,000 requests per second (`benchmarks.fixed_rate`).
There, latency counts from the time that a request was due.

Both clusters use long election timeouts, so that a briefly busy machine does not end the run. Contenders that are not
installed are skipped with a message.
"""

from __future__ import annotations

import argparse
import random
import socket
import sys
import tempfile
from collections.abc import AsyncIterator, Callable, Iterable, Iterator
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from dataclasses import dataclass, replace
from itertools import cycle
from pathlib import Path
from statistics import median
from typing import Final

import msgspec
import trio

from benchmarks import bare_exchange
from benchmarks.api_server import NO_LIMITS
from benchmarks.catalogue import OFFERED_PERCENTILES, OFFERED_RATES, offered_name
from benchmarks.contender import CONNECTIONS, UNANSWERED, Lone, Many, Wire, load
from benchmarks.etcd import cluster as etcd
from benchmarks.etcd.grpc import Puts
from benchmarks.fixed_rate import Offered, offer
from benchmarks.headline.flow import MAKER_TICKS, MID_TICKS
from benchmarks.report import Figure, number, percentile, show
from benchmarks.wire_load import apart, connect, masked, order_answers
from node.host.runtime import entropy
from node.ops.local.cluster import LocalCluster
from node.ops.replay import instrument
from node.ops.replay.instrument import INSTRUMENT_ID
from qaexchange import NotFound, TrioClient

ORDERS: Final = 96  # prebuilt per connection and sent repeatedly
INIT_CASH: Final = 10_000_000_000
OURS: Final = "cluster"
CLUSTERS: Final = (OURS, "etcd")
RATE: Final = "requests/s"
LEAST: Final = "one synced append and one round trip"
LONE: Final = "one at a time p50"
ELECTION_MS: Final = 2_000
QUIET: Final = masked(msgspec.json.encode({"type": "unsubscribe", "id": 0, "channels": ["account"]}))


def orders(number: int, account_id: str) -> list[bytes]:
    """Build one connection's orders. Connections alternate between buying and selling, and resting orders meet at one
    price.
    """
    rng = random.Random(number // 2)  # both sides use the same volumes
    side = 1 if number % 2 else -1
    made = []
    for count in range(ORDERS):
        stays = count % 4 == 0
        ticks = MID_TICKS - side * (0 if stays else rng.randint(-2, MAKER_TICKS))
        order = {
            "type": "submit_order",
            "id": count,
            "account_id": account_id,
            "instrument_id": INSTRUMENT_ID,
            "direction": "BUY" if side > 0 else "SELL",
            "offset": "OPEN",
            "volume": rng.randint(1, 5),
            "price": ticks / 100,
            "time_condition": "GFD" if stays else "IOC",
        }
        made.append(msgspec.json.encode(order))
    return made


@dataclass(frozen=True, slots=True)
class Trading:
    """The WebSocket order protocol, with a token and account per connection."""

    port: int
    traders: tuple[tuple[str, str], ...]
    greeting: bytes = b""

    def connect(self, number: int) -> socket.socket:
        token, _ = self.traders[number]
        sock = connect(self.port, token)
        sock.sendall(self.greeting)
        return sock

    def messages(self, number: int) -> Iterator[bytes]:
        return cycle(map(masked, orders(number, self.traders[number][1])))

    @staticmethod
    def answers(buffer: bytearray, refused: list[bytes]) -> int:
        return order_answers(buffer, refused)


@dataclass(frozen=True, slots=True)
class Contender:
    """A running contender."""

    wire: Wire
    pids: list[int]
    note: str


@asynccontextmanager
async def our_cluster(folder: Path) -> AsyncIterator[Contender]:
    times = {"election_min_ms": 1, "election_max_ms": 2, "submit_timeout_ms": 3}
    raft = {name: factor * ELECTION_MS for name, factor in times.items()}
    async with LocalCluster.temporary(folder, instruments=[instrument.table()], api=NO_LIMITS, raft=raft) as cluster:
        overview = await cluster.wait_until_ready(timeout_s=120.0)
        assert overview.leader is not None
        leader = cluster.config.node(overview.leader.node)
        traders = await open_accounts([leader.api_url])
        pids = [cluster.pid(node.name) for node in cluster.config.nodes]
        yield Contender(Trading(leader.api.port, traders, QUIET), pids, "accounts, margin, durable")


async def open_accounts(urls: list[str]) -> tuple[tuple[str, str], ...]:
    """Open an account for each connection, and return them with their owners' tokens."""
    traders: list[tuple[str, str]] = []
    async with TrioClient(urls, timeout_s=60.0) as seller, TrioClient(urls) as buyer:
        for name, client in (("seller", seller), ("buyer", buyer)):
            password = entropy.random_password()
            await client.register(name, password)
            await client.login(name, password)
        while not await _listed(buyer):  # noqa: ASYNC110 (a moment after the cluster can commit)
            await trio.sleep(0.05)
        for index in range(CONNECTIONS):
            client = buyer if index % 2 else seller
            account = await client.open_account(f"{index}", init_cash=INIT_CASH)
            assert client.token is not None
            traders.append((client.token, account.account_id))
    return tuple(traders)


async def _listed(client: TrioClient) -> bool:
    try:
        await client.instrument(INSTRUMENT_ID)
    except NotFound:
        return False
    return True


@asynccontextmanager
async def an_etcd(folder: Path) -> AsyncIterator[Contender]:
    with etcd.processes(folder, ELECTION_MS) as nodes:
        with trio.fail_after(30.0):
            while (name := await etcd.leader(nodes)) is None:  # noqa: ASYNC110 (another process elects it)
                await trio.sleep(0.05)
        yield Contender(
            Puts(nodes.client_ports[name], tuple(orders(0, "ACC_00000001"))),
            nodes.pids,
            "durable; it stores the bytes of an order: no matching, no accounts, no margin",
        )


@asynccontextmanager
async def an_engine(_folder: Path) -> AsyncIterator[Contender]:
    name, _ = bare_exchange.installed()
    assert name is not None
    with bare_exchange.process(name) as (port, pid):
        anybody = (("nobody asks", "ACC_00000001"),) * CONNECTIONS
        yield Contender(Trading(port, anybody), [pid], f"{name}: one process, nothing durable, no accounts, no margin")


CONTENDERS: Final[dict[str, Callable[[Path], AbstractAsyncContextManager[Contender]]]] = {
    OURS: our_cluster,
    "etcd": an_etcd,
    "engine": an_engine,
}


def absent() -> dict[str, str]:
    """Return the contenders that cannot run here, with the reason."""
    lacking = {}
    if etcd.found() is None:
        lacking["etcd"] = f"it is not on PATH. {etcd.HOW_TO_INSTALL}"
    first, missing = bare_exchange.installed()
    if first is None:
        lacking["engine"] = f"none of {', '.join(missing)} is installed (benchmarks/peers.txt)"
    return lacking


def figures_of(name: str, note: str, rounds: list[tuple[Many, Lone]]) -> list[Figure]:
    """Return one contender's results."""
    manies, lones = [many for many, _ in rounds], [lone for _, lone in rounds]

    def figure(what: str, values: Iterable[float], unit: str, *remarks: str) -> Figure:
        return Figure(f"{name}: {what}", median(values), unit, note="; ".join(remarks))

    how = f"{CONNECTIONS} connections, {UNANSWERED} in flight on each"
    refused = _refused(sum(many.refused for many in manies))
    made = [
        figure("throughput", (many.per_second for many in manies), RATE, note, *refused),
        figure("p50", (percentile(many.latencies_s, 50) * 1_000 for many in manies), "ms", how),
        figure("p99", (percentile(many.latencies_s, 99) * 1_000 for many in manies), "ms"),
        figure("CPU of all its processes", (many.cpu_s * 1e6 for many in manies), "µs/request"),
    ]
    refused = _refused(sum(lone.refused for lone in lones))
    for percent in (50, 99):
        took = (percentile(sorted(lone.requests_s), percent) * 1_000 for lone in lones)
        possible = median(percentile(lone.least_s, percent) * 1_000 for lone in lones)
        made.append(figure(f"one at a time p{percent}", took, "ms", f"{LEAST}: {number(possible)} ms", *refused))
    return made


def offered_figures(name: str, per_second: int, rounds: list[Offered]) -> Iterator[Figure]:
    """Yield one contender's latencies at a fixed rate."""
    note = "; ".join(_refused(sum(offered.refused for offered in rounds)))
    for percent in OFFERED_PERCENTILES:
        took_ms = median(percentile(offered.latencies_s, percent) * 1_000 for offered in rounds)
        yield Figure(offered_name(name, per_second, percent), took_ms, "ms", note=note)


def compared(figures: list[Figure]) -> Iterator[Figure]:
    """Put the other contenders' figures beside the cluster's, and the cluster's lone request beside etcd's."""
    values = {figure.name: figure.value for figure in figures}
    for figure in figures:
        name, _, what = figure.name.partition(": ")
        peer = "etcd" if (name, what) == (OURS, LONE) else OURS
        beside = values.get(f"{peer}: {what}")
        if beside is None or peer == name:
            yield figure
        else:
            yield replace(figure, peer=peer, peer_value=beside)


def _refused(count: int) -> list[str]:
    return [f"{count} REFUSED"] if count else []


async def measure(seconds: float, names: list[str], rounds: int = 1) -> list[Figure]:
    found: dict[str, list[tuple[Many, Lone]]] = {name: [] for name in names}
    notes = {}
    for name in names * rounds:
        with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
            async with CONTENDERS[name](Path(folder, name)) as contender:
                found[name].append(await apart(load, contender.wire, contender.pids, Path(folder), seconds))
        notes[name] = contender.note
    return list(compared([figure for name in names for figure in figures_of(name, notes[name], found[name])]))


async def measure_offered(seconds: float, names: list[str], rounds: int = 1) -> list[Figure]:
    """Measure the latency at each fixed rate. Each round starts the contender anew, and raises the rate in steps."""
    found: dict[tuple[str, int], list[Offered]] = {(name, rate): [] for name in names for rate in OFFERED_RATES}
    for name in names * rounds:
        with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
            async with CONTENDERS[name](Path(folder, name)) as contender:
                for rate in OFFERED_RATES:
                    found[name, rate].append(await apart(offer, contender.wire, rate, seconds))
    figures = [figure for (name, rate), offered in found.items() for figure in offered_figures(name, rate, offered)]
    return list(compared(figures))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, choices=range(1, 100), default=5, metavar="N", help="default: 5")
    parser.add_argument("--seconds", type=float, default=2.0, help="duration of the concurrent and sequential loads")
    parser.add_argument("--offered-seconds", type=float, default=5.0, help="duration of each fixed rate")
    parser.add_argument("--only", choices=tuple(CONTENDERS), action="append", help="contender to run; default: all")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    names = [name for name in CONTENDERS if name in (options.only or CONTENDERS)]
    for name, why in absent().items():
        if name in names:
            names.remove(name)
            print(f"skipping {name}: {why}", file=sys.stderr)
    figures = trio.run(measure, options.seconds, names, options.rounds)
    clusters = [name for name in names if name in CLUSTERS]
    figures += trio.run(measure_offered, options.offered_seconds, clusters, options.rounds)
    show("A cluster of three nodes and its alternatives", figures, options.json)


if __name__ == "__main__":
    main()
