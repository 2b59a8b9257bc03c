"""Measure one aged exchange, and print the figures as JSON. This starts its nodes, and so changes its directory.

python -m benchmarks.ageing.probe DIRECTORY [--idle SECONDS]
"""

from __future__ import annotations

from node.host.native import loader

if __name__ == "__main__":
    loader.use()

import argparse
import gc
import json
import os
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

import psutil
import trio

from benchmarks.environment import process_tree, tree_cpu_seconds
from node.backup.rebuild import Rebuilt
from node.history.snapshots import views
from node.history.snapshots.in_process import InProcessSnapshotter
from node.host.config.loader import ClusterConfig, load_config
from node.ops.local.cluster import LocalCluster
from storage.snapshot_store import SnapshotStore

REPEATS: Final = 3
PATIENCE_S: Final = 300
WARM_UP_S: Final = 60
SNAPSHOTS: Final = "data/*/snapshots/*.snapshot"

Figures = list[tuple[str, float, str]]


def cpu_ms(work: Callable[[], object]) -> float:
    began = time.process_time()
    work()
    return (time.process_time() - began) * 1_000


async def snapshot_figures(config: ClusterConfig) -> Figures:
    node = Rebuilt()
    node.restore(SnapshotStore(config.node_dir("n1") / "snapshots").sound()[0])
    gc.freeze()
    size = sum(map(len, node.body()))
    encoding = [cpu_ms(lambda: sum(map(len, node.body()))) for _ in range(REPEATS)]
    snapshotter = InProcessSnapshotter(stall_s=PATIENCE_S, total_s=PATIENCE_S)
    before = partial(views.write, node.hub, node.tape, node.candles, node.quotes)
    sink = os.open(os.devnull, os.O_WRONLY)
    pauses = []
    for _ in range(REPEATS):
        began = time.thread_time()
        await snapshotter.write(node.machine, sink, before)
        pauses.append((time.thread_time() - began) * 1_000)
    os.close(sink)
    return [
        ("contracts", len(node.machine.instruments), ""),
        ("trades", node.tape.count, ""),
        ("snapshot", size / 10**6, "MB"),
        ("CPU to encode a snapshot", statistics.median(encoding), "ms"),
        ("pause of a snapshot without a fork, as CPU time", statistics.median(pauses), "ms"),
    ]


async def start_figures(config: ClusterConfig) -> Figures:
    async with LocalCluster(config) as cluster:
        await cluster.wait_until_ready(PATIENCE_S)
        processes = [psutil.Process(cluster.pid(node.name)) for node in config.nodes]
        return [
            ("memory of the largest node", max(process.memory_info().rss for process in processes) / 2**20, "MiB"),
            ("CPU to start a node", statistics.median(sum(process.cpu_times()[:2]) for process in processes), "s"),
        ]


def written_bytes(pid: int) -> int:
    """Return the bytes that a process and its descendants have written to disk, including those that have exited."""
    total = 0
    for member in process_tree(pid):
        with suppress(psutil.Error):
            total += psutil.Process(member).io_counters().write_bytes
    return total


def idle_figures(directory: Path, seconds: int) -> Figures:
    command = [sys.executable, "-m", "node", "up", f"--seconds={WARM_UP_S + seconds + PATIENCE_S}"]
    with subprocess.Popen(command, cwd=directory, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL) as up:
        try:
            time.sleep(WARM_UP_S)
            cpu_before = tree_cpu_seconds(up.pid)
            bytes_before = written_bytes(up.pid)
            snapshots = set(directory.glob(SNAPSHOTS))
            snapshots_before = len(snapshots)
            for _ in range(seconds):
                time.sleep(1)
                snapshots.update(directory.glob(SNAPSHOTS))
            assert up.poll() is None, "`up` has exited"
            return [
                ("idle `up`: CPU", (tree_cpu_seconds(up.pid) - cpu_before) / seconds, "cores"),
                ("idle `up`: written", (written_bytes(up.pid) - bytes_before) / seconds * 86_400 / 10**9, "GB a day"),
                ("idle `up`: snapshots of all nodes", len(snapshots) - snapshots_before, ""),
            ]
        finally:
            up.send_signal(signal.SIGINT)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--idle", type=int, default=0, metavar="SECONDS")
    arguments = parser.parse_args()
    if arguments.idle:
        figures = idle_figures(arguments.directory, arguments.idle)
    else:
        config = load_config(arguments.directory / "cluster.toml", {})
        figures = trio.run(snapshot_figures, config) + trio.run(start_figures, config)
    print(json.dumps(figures))


if __name__ == "__main__":
    main()
