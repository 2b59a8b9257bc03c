"""The delay of live prices on a durable cluster of three nodes, with 100 contracts and with the whole market.

    python -m benchmarks.live [--contracts N ...] [--seconds N] [--rounds N] [--release VERSION] [--json]

Every contract ticks twice a second with five levels and new trades, and all at the same moment, which is harder than a
real feed. A tick's delay runs from that moment, through the conversion of its CTP fields, the follower and the log, to
a WebSocket subscriber. The broker's network and openctp-ctp are not included.

The feeds take turns with one that sends the most contracts to a release's nodes. Each figure is the rounds' median.
"""

from __future__ import annotations

import argparse
import tempfile
import time
from dataclasses import replace
from itertools import product
from pathlib import Path
from statistics import median
from typing import Any, Final

import trio

from api.ctp.records.common import is_visible
from benchmarks.environment import surroundings, tree_cpu_seconds
from benchmarks.headline import builds
from benchmarks.headline.builds import Build
from benchmarks.report import Figure, percentile, show
from node.ops.local.cluster import Launch, LocalCluster
from node.terms.products import shipped
from qaexchange import Feed, SyncClient, TickEvent, TrioClient
from qaexchange.live import LiveMarket, LiveTick

MONTHS: Final = 10  # of each product in the table, which makes about as many contracts as the real market has
WATCHED: Final = 20  # contracts with a subscriber, spread over the feed
WARM_UP: Final = 4  # rounds that list the contracts, and are not measured
ROUND_S: Final = 0.5
PRICE_TICKS: Final = 4_000


def whole_market() -> list[tuple[str, float, int]]:
    """Return the id, tick and multiplier of each contract."""
    year = time.gmtime().tm_year + 1
    return [
        (
            f"{key}{year % (10 if one.exchange == 'CZCE' else 100)}{month + 1:02}",
            float(one.price_tick),
            one.volume_multiple,
        )
        for month in range(MONTHS)
        for key, one in shipped().products.items()
        if is_visible(key)
    ]


def ctp_fields(instrument_id: str, tick: float, multiplier: int, number: int) -> dict[str, Any]:
    """Return a contract's tick of one round. The size of its best bid tells the round."""
    bid = PRICE_TICKS + number % 3
    fields = {"InstrumentID": instrument_id, "ActionDay": "20270104", "UpdateTime": "10:00:00", "Volume": 10 * number}
    prices = {"LastPrice": bid, "PreSettlementPrice": PRICE_TICKS, "LowerLimitPrice": 3_700, "UpperLimitPrice": 4_300}
    prices |= {"HighestPrice": 4_010, "LowestPrice": 3_990, "Turnover": 10 * number * (PRICE_TICKS + 1) * multiplier}
    for level in range(1, 6):
        prices |= {f"BidPrice{level}": bid + 1 - level, f"AskPrice{level}": bid + level}
        fields |= {f"BidVolume{level}": 100 + number, f"AskVolume{level}": 50 + number % 7}
    return fields | {name: ticks * tick for name, ticks in prices.items()}


async def follow(cluster: LocalCluster, contracts: list[tuple[str, float, int]], seconds: int) -> dict[str, float]:
    urls, password = [node.api_url for node in cluster.config.nodes], cluster.administrator_password or ""
    names, rounds = [one[0] for one in contracts], int(seconds / ROUND_S)
    watched = names[:: -max(1, len(names) // WATCHED)][:WATCHED]
    began: dict[int, float] = {}
    delays: list[float] = []

    def send(market: LiveMarket, numbers: range) -> None:
        start = time.perf_counter()
        for number in numbers:
            ticks = [ctp_fields(*one, number) for one in contracts]
            time.sleep(max(0.0, start + (number - numbers[0] + 1) * ROUND_S - time.perf_counter()))
            began[number] = time.perf_counter()
            for fields in ticks:
                market.put(LiveTick.from_ctp(fields))
        market.flush()

    async def watch(feed: Feed) -> None:
        """A round that was merged into a later tick arrives with that tick."""
        seen = WARM_UP
        while seen < WARM_UP + rounds:
            tick = await anext(feed)
            assert isinstance(tick, TickEvent)
            now, newest = time.perf_counter(), max(seen, tick.bid_volume - 100)
            delays.extend(now - began[number] for number in range(seen + 1, newest + 1))
            seen = newest

    with SyncClient(urls, timeout_s=60) as admin:
        admin.login("admin", password)
        with LiveMarket(admin, names, any_time=True, silence_s=600) as market:
            await trio.to_thread.run_sync(send, market, range(1, WARM_UP + 1))
            async with TrioClient(urls, timeout_s=60) as user:
                await user.login("admin", password)
                async with user.open_socket() as socket:
                    feeds = [await socket.subscribe("tick", name) for name in watched]
                    pids = [cluster.pid(node.name) for node in cluster.config.nodes]
                    cpu_s = sum(map(tree_cpu_seconds, pids))
                    with trio.fail_after(seconds + 120):
                        async with trio.open_nursery() as nursery:
                            for feed in feeds:
                                nursery.start_soon(watch, feed)
                            await trio.to_thread.run_sync(send, market, range(WARM_UP + 1, WARM_UP + rounds + 1))
                    tick_us = (sum(map(tree_cpu_seconds, pids)) - cpu_s) / (rounds * len(contracts)) * 1e6
    return {"CPU": tick_us} | {f"p{n}": percentile(sorted(delays), n) * 1e3 for n in (50, 99)}


async def measure(folder: Path, sides: list[Build], options: argparse.Namespace) -> list[Figure]:
    (own, release), counts = sides, sorted(set(options.contracts))
    feeds = [*((own, count) for count in counts), (release, counts[-1])]
    samples: dict[tuple[Build, int], list[dict[str, float]]] = {feed: [] for feed in feeds}
    for number in range(options.rounds):
        for build, count in feeds[:: -1 if number % 2 else 1]:
            place = folder / f"{number}-{feeds.index((build, count))}"
            cluster = LocalCluster.temporary(place, base=build.root / "cluster.toml", instruments=[])
            cluster.launches = {node.name: Launch(environ=build.environ) for node in cluster.config.nodes}
            async with cluster:
                await cluster.wait_until_ready()
                samples[build, count].append(await follow(cluster, whole_market()[:count], options.seconds))

    def of(build: Build, count: int, key: str) -> float:
        return median(one[key] for one in samples[build, count])

    figures, fewest = surroundings(folder), counts[0]
    for count, key in product(counts, ("p50", "p99")):
        figure, least = Figure(f"{count} contracts: delay, {key}", of(own, count, key), "ms"), of(own, fewest, key)
        if count > fewest:
            figure = replace(figure, peer=f"{fewest} contracts", peer_value=least)
        figures.append(figure)
    now, before = (of(build, counts[-1], "CPU") for build in sides)
    cpu = Figure("CPU of three nodes for a tick", now, "µs", peer=release.name, peer_value=before)
    old = of(release, counts[-1], "p50")
    return [*figures, Figure(f"{counts[-1]} contracts on {release.name}: delay, p50", old, "ms"), cpu]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    most = len(whole_market())
    parser.add_argument("--contracts", type=int, nargs="+", default=[100, most])
    parser.add_argument("--seconds", type=int, default=12, help="of each feed in a round; bars close every three")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--release", default=builds.LAST_RELEASE, help="a release or git revision")
    parser.add_argument("--interpreted", action="store_true")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if min(options.seconds, options.rounds) < 1 or not all(1 < count <= most for count in options.contracts):
        parser.error(f"--contracts must be from 2 to {most}, and --seconds and --rounds at least 1")
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
        compiled = not options.interpreted
        sides = [builds.checkout(compiled), builds.release(options.release, Path(folder), compiled)]
        builds.prepare(sides)
        figures = trio.run(measure, Path(folder), sides, options)
    show("Live prices on a cluster of three nodes on this machine", figures, options.json, compiled=compiled)


if __name__ == "__main__":
    main()
