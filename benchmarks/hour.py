"""An hour at full load: does the rate hold, and does a node's memory stop growing?

    python -m benchmarks.hour [--minutes N] [--json]

Three compiled nodes get the batches of `benchmarks.headline`. Memory is that of the largest node with its child
processes, as the mean of a minute's samples. Disk use is that of the largest data directory at the end of the minute.
"""

from __future__ import annotations

import argparse
from contextlib import suppress
from pathlib import Path
from statistics import mean
from typing import Final

import trio

from benchmarks.environment import tree_megabytes
from benchmarks.headline import builds, summary
from benchmarks.headline.rounds import load, running
from benchmarks.report import Figure, show

SAMPLES_PER_MINUTE: Final = 60  # a snapshot's child process lives for only a second or two
SMOOTHED: Final = 10  # minutes; a single one depends on how many snapshots it has


def disk_megabytes(folder: Path) -> float:
    size = 0
    for path in folder.rglob("*"):
        with suppress(OSError):  # the node has just deleted it
            size += path.stat().st_blocks * 512
    return size / 1e6


def means(values: list[float] | list[int], size: int, count: int) -> list[int]:
    """Return the means of the first `count` runs of `size` values."""
    return [round(mean(values[start : start + size])) for start in range(0, size * count, size)]


async def measure(build: builds.Build, minutes: int) -> tuple[list[Figure], dict[str, list[int]]]:
    memory: list[float] = []
    disk: list[int] = []
    async with running(build, 3) as cluster:
        names = [node.name for node in cluster.config.nodes]

        async def watch() -> None:
            began = trio.current_time()
            for number in range(minutes * SAMPLES_PER_MINUTE):
                await trio.sleep_until(began + (number + 1) * 60 / SAMPLES_PER_MINUTE)
                memory.append(max(tree_megabytes(cluster.pid(name)) for name in names))
                if len(memory) % SAMPLES_PER_MINUTE == 0:
                    disk.append(round(max(disk_megabytes(cluster.config.node_dir(name)) for name in names)))

        async with trio.open_nursery() as nursery:
            nursery.start_soon(watch)
            sample = await load(cluster, build, "batches", minutes * 60)
    rates, megabytes = means(sample.timeline, 60, minutes), means(memory, SAMPLES_PER_MINUTE, minutes)
    third = max(1, minutes // 3)
    earlier = megabytes[third - 1]
    figures = [
        Figure("mean rate", sample.per_second, "per s", note=summary.problems([sample])),
        Figure("slowest minute", min(rates), "per s", peer="the mean", peer_value=sample.per_second),
        Figure("memory in the last minute", megabytes[-1], "MB", peer=f"minute {third}", peer_value=earlier),
        Figure(
            f"memory in the last {SMOOTHED} minutes",
            mean(megabytes[-SMOOTHED:]),
            "MB",
            peer=f"those up to minute {third}",
            peer_value=mean(megabytes[:third][-SMOOTHED:]),
        ),
        Figure("largest memory sample", max(memory), "MB"),
    ]
    timelines = {
        "requests per second": rates,
        "memory of a node, MB": megabytes,
        "disk use of a node, MB": disk,
    }
    return figures, timelines


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--minutes", type=int, choices=range(1, 181), default=60, metavar="N", help="default: 60")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    build = builds.checkout(compiled=True)
    builds.prepare([build])
    figures, timelines = trio.run(measure, build, options.minutes)
    show(f"{options.minutes} minutes at full load", figures, options.json, timelines, compiled=True)


if __name__ == "__main__":
    main()
