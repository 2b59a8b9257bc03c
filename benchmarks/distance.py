"""What distance between the nodes costs, compared with etcd.

    python -m benchmarks.distance [--rounds N] [--seconds S] [--strikes N] [--only etcd|release] [--json]

    etcd      orders beside etcd's puts at several round trips, one far follower, and the outage after a kill
    release   without delay, the CPU per order and the outage after a kill, beside the last release

Both systems have the shipped timeouts, and their peer links pass through `chaos.lab.tcp_proxy`. The client is beside
the leader. The contenders take turns, and each figure is the median of all turns, or of all kills.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from statistics import median
from typing import Final

import trio

from benchmarks.contender import CONNECTIONS, Lone, Many, Wire, many_at_a_time, one_at_a_time
from benchmarks.distant_clusters import DistantCluster, an_etcd, ours
from benchmarks.etcd import cluster as etcd
from benchmarks.headline import builds
from benchmarks.report import Figure, nodes_run_compiled, show
from benchmarks.wire_load import apart
from chaos.lab.tcp_proxy import LOOPBACK

ROUND_TRIPS_MS: Final = (40, 100, 200)
LOADED_MS: Final = 100
IN_FLIGHT: Final = 400
FAR_MS: Final = 150
TURNS: Final = 10  # of the cluster with a far follower and the one without, in each round
KILLED_MS: Final = 200
SETTLE_S: Final = 4.0  # for the nodes to measure a new round trip
RETRY_S: Final = 0.01  # between two writes to a node during an outage...
FAR_RETRY_S: Final = 0.05  # ...and during one at a distance, in which many more would pile up
OUTAGE_MAX_S: Final = 30.0  # a longer outage counts as this long
OURS: Final = "cluster"

RATE: Final = f"{IN_FLIGHT} in flight at {LOADED_MS} ms"
NEAR: Final = "one at a time, all near"
FAR: Final = f"one at a time, one follower {FAR_MS} ms away"
OUTAGE: Final = f"outage after a kill at {KILLED_MS} ms"
NEAR_CPU: Final = "CPU per order without delay"
NEAR_OUTAGE: Final = "outage after a kill without delay"


def _lone_name(round_trip_ms: int) -> str:
    return f"one at a time at {round_trip_ms} ms"


class Samples:
    """Measures one contender, and keeps its values and its counts of refused requests by name."""

    def __init__(self, seconds: float, strikes: int, folder: Path) -> None:
        self._seconds = seconds
        self._strikes = strikes
        self._folder = folder
        self.values: dict[str, list[float]] = defaultdict(list)
        self.refused: dict[str, int] = defaultdict(int)

    async def at_a_distance(self, cluster: DistantCluster) -> None:
        for round_trip_ms in ROUND_TRIPS_MS:
            cluster.set_round_trip(round_trip_ms / 1000)
            await trio.sleep(SETTLE_S)
            await self._lone(cluster, _lone_name(round_trip_ms))
            if round_trip_ms == LOADED_MS:
                many = await self._many(cluster, RATE, IN_FLIGHT // CONNECTIONS)
                self.values[RATE].append(many.per_second)
        cluster.set_round_trip(KILLED_MS / 1000)
        await self._kills(cluster, OUTAGE, FAR_RETRY_S)

    async def with_a_far_follower(self, near: DistantCluster, cluster: DistantCluster) -> None:
        """Move one follower of `cluster` away, and compare it with the `near` cluster."""
        leader = await cluster.leader()
        far = next(name for name in cluster.proxies if name != leader)
        cluster.proxies[far].there.change(delay_s=FAR_MS / 1000)
        await trio.sleep(SETTLE_S)
        wires = {
            NEAR: near.wire(near.client_ports[await near.leader()]),
            FAR: cluster.wire(cluster.client_ports[leader]),
        }
        for name, lone in await apart(_in_turns, wires, self._folder, self._seconds):
            self.values[name].append(median(lone.requests_s) * 1000)
            self.refused[name] += lone.refused

    async def without_delay(self, cluster: DistantCluster) -> None:
        many = await self._many(cluster, NEAR_CPU, 3)
        self.values[NEAR_CPU].append(many.cpu_s * 1e6)
        await self._kills(cluster, NEAR_OUTAGE, RETRY_S)

    async def _lone(self, cluster: DistantCluster, name: str) -> None:
        wire = cluster.wire(cluster.client_ports[await cluster.leader()])
        lone: Lone = await apart(one_at_a_time, wire, self._folder, self._seconds)
        self.values[name].append(median(lone.requests_s) * 1000)
        self.refused[name] += lone.refused

    async def _many(self, cluster: DistantCluster, name: str, per_connection: int) -> Many:
        wire = cluster.wire(cluster.client_ports[await cluster.leader()])
        many: Many = await apart(many_at_a_time, wire, cluster.pids(), self._seconds, per_connection)
        self.refused[name] += many.refused
        return many

    async def _kills(self, cluster: DistantCluster, name: str, retry_s: float) -> None:
        for _ in range(self._strikes):
            await cluster.leader()
            await trio.sleep(2.0)
            leader = await cluster.leader()
            survivors = [port for node, port in cluster.client_ports.items() if node != leader]
            killed_at = trio.current_time()
            cluster.kill(leader)
            await _until_a_write_commits(survivors, cluster.http_write, retry_s)
            self.values[name].append((trio.current_time() - killed_at) * 1000)
            cluster.start(leader)


def _in_turns(wires: dict[str, Wire], folder: Path, seconds: float) -> list[tuple[str, Lone]]:
    """Send single orders to each cluster in short turns, because a near order's time varies from second to second."""
    return [(name, one_at_a_time(wire, folder, seconds / TURNS)) for _ in range(TURNS) for name, wire in wires.items()]


async def _until_a_write_commits(ports: list[int], request: bytes, retry_s: float) -> None:
    """Keep sending new writes, without waiting for earlier ones, so that no client's timeout adds to the outage."""

    async def write(port: int) -> None:
        with suppress(OSError, trio.BrokenResourceError):
            async with await trio.open_tcp_stream(LOOPBACK, port) as stream:
                await stream.send_all(request)
                if (await stream.receive_some()).startswith(b"HTTP/1.1 200"):
                    nursery.cancel_scope.cancel()

    with trio.move_on_after(OUTAGE_MAX_S):
        async with trio.open_nursery() as nursery:
            while True:
                for port in ports:
                    nursery.start_soon(write, port)
                await trio.sleep(retry_s)


def _beside(own: Samples, name: str, unit: str, peer: str, values: list[float]) -> Figure:
    """Return one of our figures beside a baseline."""
    baseline = median(values)
    return Figure(
        name=f"{OURS}: {name}",
        value=median(own.values[name]),
        unit=unit,
        note=f"{own.refused[name]} REFUSED" if own.refused[name] else "",
        peer=peer,
        peer_value=baseline,
    )


def _beside_etcd(own: Samples, theirs: Samples) -> Iterator[Figure]:
    rows = [(_lone_name(round_trip_ms), "ms") for round_trip_ms in ROUND_TRIPS_MS]
    rows += [(RATE, "requests/s"), (OUTAGE, "ms")]
    for name, unit in rows:
        yield _beside(own, name, unit, "etcd", theirs.values[name])
        note = f"{theirs.refused[name]} REFUSED" if theirs.refused[name] else ""
        yield Figure(f"etcd: {name}", median(theirs.values[name]), unit, note=note)
    yield _beside(own, FAR, "ms", "three near nodes", own.values[NEAR])


async def measure(parts: list[str], rounds: int, seconds: float, strikes: int, folder: Path) -> list[Figure]:
    own = Samples(seconds, strikes, folder)
    theirs = Samples(seconds, strikes, folder)
    figures: list[Figure] = []
    if "etcd" in parts:
        for number in range(rounds):
            async with ours(folder / f"far-{number}") as cluster:
                async with ours(folder / f"baseline-{number}") as near:
                    await own.with_a_far_follower(near, cluster)
                await own.at_a_distance(cluster)
            async with an_etcd(folder / f"etcd-{number}") as cluster:
                await theirs.at_a_distance(cluster)
        figures += _beside_etcd(own, theirs)
    if "release" in parts:
        release = builds.release(builds.LAST_RELEASE, folder, nodes_run_compiled())
        builds.prepare([release])
        for number in range(rounds):
            async with ours(folder / f"near-{number}") as cluster:
                await own.without_delay(cluster)
            async with ours(folder / f"release-{number}", release) as cluster:
                await theirs.without_delay(cluster)
        for name, unit in ((NEAR_CPU, "µs"), (NEAR_OUTAGE, "ms")):
            figures.append(_beside(own, name, unit, release.name, theirs.values[name]))
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, choices=range(1, 100), default=3, metavar="N", help="default: 3")
    parser.add_argument("--seconds", type=float, default=3.0, help="duration of each load")
    parser.add_argument("--strikes", type=int, choices=range(1, 100), default=3, metavar="N", help="kills per round")
    parser.add_argument("--only", choices=("etcd", "release"), help="comparison to make; default: both")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    parts = [options.only] if options.only else ["etcd", "release"]
    if "etcd" in parts and etcd.found() is None:
        parts.remove("etcd")
        print(f"skipping etcd: it is not on PATH. {etcd.HOW_TO_INSTALL}", file=sys.stderr)
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        figures = trio.run(measure, parts, options.rounds, options.seconds, options.strikes, Path(folder))
    show("Three nodes at a distance", figures, options.json)


if __name__ == "__main__":
    main()
