"""Measure stalls and CPU time with all contracts. Both parts use the shipped `cluster.toml` and the generated market.

    python -m benchmarks.whole_market [--only holds ctp] [--release VERSION] [--rounds 3] [--json]

* holds: the longest time for which each kind of work keeps a node from its sockets, and so from its heartbeats. The
  node has `--years` of expired contracts and a running contest, in which every entrant holds three contracts with
  stops. It runs alone, so that the figure does not include waiting for a core. Needs a C compiler, to move its clock.
* ctp: the CPU time of three nodes and the front, from a CTP program's request until it has a book for every contract.
  Each request meets a new exchange, and this checkout takes turns with the release.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path

import trio

from benchmarks.headline import builds
from benchmarks.report import show
from benchmarks.whole_market import ctp, holds

PARTS = ("holds", "ctp")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--years", type=int, default=5)
    parser.add_argument("--entrants", type=int, default=1_000)
    parser.add_argument("--release", default=builds.LAST_RELEASE, help="a release or git revision")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--interpreted", action="store_true")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if min(options.years, options.entrants, options.rounds) < 1:
        parser.error("--years, --entrants and --rounds must be at least 1")
    compiled, figures = not options.interpreted, []
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as name:
        folder, sides = Path(name), [builds.checkout(compiled)]
        if "ctp" in options.only:
            sides.append(builds.release(options.release, folder, compiled))
        builds.prepare(sides)
        if "holds" in options.only:
            figures += trio.run(holds.measure, sides[0], folder / "holds", options.years, options.entrants)
        if "ctp" in options.only:
            figures += trio.run(ctp.measure, sides, folder / "ctp", options.rounds)
    show("The whole market", figures, options.json, compiled=compiled)


if __name__ == "__main__":
    main()
