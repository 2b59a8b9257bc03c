"""How much work do worker processes take off the matching thread?

    python -m benchmarks.workers [--rounds N] [--seconds S] [--json]

One compiled node runs without workers and with an API worker, in turn. Each figure is the CPU time of its matching
thread, beside that of the node without workers. The loads are those of `benchmarks.headline`, and the
1,000 subscribers of `benchmarks.api_server`.
"""

from __future__ import annotations

import argparse
from collections import defaultdict
from statistics import median
from typing import Final

import trio

from benchmarks import api_server
from benchmarks.environment import cpu_seconds
from benchmarks.headline import builds, summary
from benchmarks.headline.load import MATCHING_THREAD
from benchmarks.headline.rounds import load, running, running_for_users
from benchmarks.report import Figure, show
from benchmarks.wire_load import apart

NONE: Final = "no worker"
WORKERS: Final = {NONE: 0, "an API worker": 1}


async def costs(build: builds.Build, api: int, seconds: float) -> list[tuple[str, float]]:
    """Return each load's name, and the matching thread's microseconds for one request or book change."""
    tables = {"api": {"workers": api, "user_sockets_max": 2 * api_server.SUBSCRIBERS}}
    found = []
    async with running(build, 1, **tables) as cluster:
        server = await api_server.with_trader(cluster)
        before = cpu_seconds(server.pid, main_thread=True)
        await apart(api_server.fan_out_load, server, api_server.SUBSCRIBERS, seconds)
        used = cpu_seconds(server.pid, main_thread=True) - before
        found.append(
            (
                "a book change to 1,000 subscribers, including their logins",
                used * 1e6 / (seconds * api_server.CHANGES_PER_SECOND),
            )
        )
        sample = await load(cluster, build, "singles", seconds)
        found.append((summary.TITLES["singles"], sample.cpu_us[MATCHING_THREAD]))
        sample = await load(cluster, build, "batches", seconds)
        found.append((summary.TITLES["sustained"], sample.cpu_us[MATCHING_THREAD]))
    async with running_for_users(build, 1, **tables) as cluster:
        sample = await load(cluster, build, "users_1000", seconds)
        found.append((summary.TITLES["users_1000"], sample.cpu_us[MATCHING_THREAD]))
    return found


async def measure(build: builds.Build, rounds: int, seconds: float) -> list[Figure]:
    used: defaultdict[str, defaultdict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    for _ in range(rounds):
        for setup, api in WORKERS.items():
            for name, microseconds in await costs(build, api, seconds):
                used[name][setup].append(microseconds)
    return [
        Figure(f"{name}, with {setup}", median(values), "µs", peer=NONE, peer_value=median(setups[NONE]))
        for name, setups in used.items()
        for setup, values in setups.items()
        if setup != NONE
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=3, help="default: 3")
    parser.add_argument("--seconds", type=float, default=4.0, help="length of each load (default: 4)")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    build = builds.checkout(compiled=True)
    builds.prepare([build])
    figures = trio.run(measure, build, options.rounds, options.seconds)
    show("CPU time of the matching thread per request", figures, options.json, compiled=True)


if __name__ == "__main__":
    main()
