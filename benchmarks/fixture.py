"""How long does a test wait for a new one-node exchange, compared with `qaexchange up --no-demo`?

    python -m benchmarks.fixture [--rounds 9] [--json]

Each round starts both in a new directory, interpreted, and waits until the administrator has logged in.
`up` has the shipped `cluster.toml` on free ports. Each figure is the median of the rounds.
"""

from __future__ import annotations

import argparse
import os
import re
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks.report import Figure, show
from benchmarks.run import children_seconds
from node.host.config import default
from node.host.config.loader import tables_of
from node.host.config.writer import to_toml
from node.ops.local.cluster import loopback_nodes
from qaexchange import NewOrder, SyncClient
from qaexchange.testing import Exchange

PATIENCE_S: Final = 120.0
QUOTES: Final = 50


def up_seconds() -> float:
    with tempfile.TemporaryDirectory(prefix="qaexchange-up-") as folder:
        screen, nodes = Path(folder, "screen"), loopback_nodes(3)
        Path(folder, "cluster.toml").write_text(to_toml(tables_of(default.path()) | {"nodes": nodes}), "utf-8")
        command = [sys.executable, "-m", "node", "up", "--no-demo", "--plain"]
        environ = os.environ | {"QAEXCHANGE_COMPILED": "no"}
        began = time.monotonic()
        with screen.open("wb") as output, subprocess.Popen(command, cwd=folder, env=environ, stdout=output) as up:
            try:
                while "Open http" not in screen.read_text("utf-8"):
                    if up.poll() is not None or time.monotonic() - began > PATIENCE_S:
                        raise SystemExit("`qaexchange up` did not start")
                    time.sleep(0.02)
                with SyncClient([f"http://{node['api']}" for node in nodes], timeout_s=PATIENCE_S) as client:
                    client.login("admin", re.findall(r"password: (\S+)", screen.read_text("utf-8"))[0])
                return time.monotonic() - began
            finally:
                up.terminate()


def start_seconds() -> float:
    began = time.monotonic()
    with Exchange():
        return time.monotonic() - began


def quote_seconds() -> float:
    """Return the mean time of a quote while a trader holds the contract."""
    with Exchange() as exchange:
        trader = exchange.trader()
        exchange.quote("rb", 3_000)
        trader.client.submit(NewOrder(trader.account_id, "rb", "BUY", "OPEN", 1, price_type="MARKET"))
        began = time.monotonic()
        for number in range(QUOTES):
            exchange.quote("rb", 3_000 + number)
        return (time.monotonic() - began) / QUOTES


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    rounds = []
    for _ in range(options.rounds):
        before = children_seconds()
        up_s = up_seconds()
        between = children_seconds()
        rounds.append((up_s, between - before, start_seconds(), children_seconds() - between))
    up_s, up_cpu_s, start_s, cpu_s = map(median, zip(*rounds, strict=True))
    figures = [
        Figure("start", start_s, "s", peer="`up --no-demo`", peer_value=up_s),
        Figure("CPU of start and stop", cpu_s, "s", peer="`up --no-demo`", peer_value=up_cpu_s),
        Figure("one quote", quote_seconds() * 1_000, "ms"),
    ]
    show("A test exchange", figures, options.json)


if __name__ == "__main__":
    main()
