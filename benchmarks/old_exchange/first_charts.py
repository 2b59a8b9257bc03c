"""Measures the first load of long charts on a year-old exchange, beside an eight-day-old one.

    python -m benchmarks.old_exchange.first_charts [--directory DIR] [--json]

Both have one node and all products, which trade for only a few seconds a day. The figures therefore show the cost of
the number of days, not of their size. With `--directory`, the exchanges are kept for the next run.
"""

from __future__ import annotations

import argparse
import os
import shutil
import tempfile
import time
from functools import partial
from pathlib import Path
from typing import Final

import trio

from benchmarks.old_exchange.__main__ import cpu_ms
from benchmarks.old_exchange.build import build
from benchmarks.old_exchange.clients import chart, running
from benchmarks.report import Figure, show
from node.host.config import default as config_default
from node.host.config.loader import tables_of
from node.host.config.writer import to_toml
from node.ops.local.cluster import loopback_nodes
from node.views.candles import DAY

AGES_DAYS: Final = (8, 365)
SAMPLE_S: Final = 3
CHARTS: Final = (  # in the order of loading; later ones find the files' schemas in a cache, but no rows
    ("daily bars", "KQ.m@SHFE.cu", DAY),
    ("then two-hour bars", "KQ.m@SHFE.cu", 7_200),
    ("then an index's daily bars", "KQ.i@SHFE.cu", DAY),
)


def configure(directory: Path) -> None:
    """Write the shipped configuration, with one node on free ports."""
    tables = tables_of(config_default.path())
    tables["nodes"] = loopback_nodes(1)
    (directory / "cluster.toml").write_text(to_toml(tables), "utf-8")


def prepare(directory: Path, days: int) -> None:
    unfinished = directory.with_suffix(f".{os.getpid()}")
    unfinished.mkdir(parents=True)
    configure(unfinished)
    build(unfinished, time.time_ns(), days * 24, SAMPLE_S, quiet=True)
    unfinished.rename(directory)


async def measure(directory: Path) -> dict[str, float]:
    """Return the CPU time that the query process takes for each chart, in ms."""
    times = {}
    async with running(directory) as node:
        await node.admin.stop_generator()  # or each first chart would also generate its product's past
        await chart(node, "KQ.m@CFFEX.IF", 0, 1)  # starts the query process, and reads no bars
        for label, name, seconds in CHARTS:
            times[label] = await cpu_ms(node, partial(chart, node, name, seconds, 2_000), 1)
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--directory", type=Path)
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    results = []
    with tempfile.TemporaryDirectory(prefix="qaexchange-charts-") as folder:
        for days in AGES_DAYS:
            built = (arguments.directory or Path(folder)) / f"{days}-days"
            if not built.exists():
                prepare(built, days)
            copy = shutil.copytree(built, Path(folder) / f"running-{days}")
            configure(copy)
            results.append(trio.run(measure, copy))
    young, old = results
    figures = [Figure(label, old[label], "ms", peer="eight days", peer_value=peer) for label, peer in young.items()]
    show("CPU time of a chart's first load after a year", figures, arguments.json)


if __name__ == "__main__":
    main()
