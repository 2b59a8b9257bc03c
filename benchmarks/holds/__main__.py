"""Find the longest hold of the matching thread: its CPU time between two polls of the sockets.

    python -m benchmarks.holds [--users 1000 10000] [--json]

One node gets a request for every route, and for every message of /ws and DIFF. A step includes the work that follows
it, such as a settlement's commands, liquidations, history rows and garbage collections. Each user has three positions,
ten resting orders and a stop, all in the same three contracts. Up to 1,000 users are in a contest, and two days are
settled.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path

from benchmarks.report import Figure, show
from node.host.native import loader


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--users", type=int, nargs="+", default=[1_000, 10_000])
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if any(users < 10 or users % 2 for users in options.users):
        parser.error("--users must be even, and at least 10")
    loader.use()  # before the exchange is imported
    from benchmarks.holds import scenes

    figures = []
    for users in options.users:
        with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as folder:
            holds = scenes.measure(Path(folder), users)
        for name, hold in sorted(holds.items(), key=lambda item: item[1], reverse=True):
            note = f"mostly in {hold.task.rpartition('.')[2]}" if hold.task else "less than 2 ms"
            figures.append(Figure(f"{users:,} users: {name}", hold.seconds * 1e3, "ms", note=note))
    show("Holds of the matching thread", figures, options.json)


if __name__ == "__main__":
    main()
