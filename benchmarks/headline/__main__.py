"""Compare whole clusters of this checkout with those of a release, under a realistic order flow.

    python -m benchmarks.headline                                  # everything, in about twenty minutes
    python -m benchmarks.headline --only singles --rounds 1        # one scenario
    python -m benchmarks.headline --only sustained --sustained 10 --no-release

Both sides run compiled, with their own default settings and their own client. The nodes and the client share this
machine, and every response means that a majority has synced the request to disk. A request is an order or a cancel.

Scenarios:
  sustained   batches of 100 on four sockets for three minutes; then SQL must count every trade
  json        the same batches, sent to both sides by the release's client
  alone       the same batches on a cluster of one node
  singles     single requests on 50 sockets, eight in flight on each
  offered     5,000 single requests per second on 50 sockets; latency counts from the time each was due
  one         one request at a time
  users       200 clients with TLS send single requests, 1,000 and then 5,000 per second together. Each follows its
              fills and the order book, and the generated market runs
  reads       REST reads of an account on a cluster of one node, from 16 raw sockets
  idle        the CPU use of three nodes without clients
  status      the time that `qaexchange status` takes

On a busy machine, compare the CPU time per request, which varies less than rates and latencies.
"""

from __future__ import annotations

import argparse
import tempfile
from pathlib import Path

import trio

from benchmarks.headline import builds, summary
from benchmarks.headline.rounds import SCENARIOS, Measurements, measure
from benchmarks.report import show
from chaos.lab.released import NoRelease


async def compare(sides: list[builds.Build], options: argparse.Namespace) -> list[Measurements]:
    """Measure the builds in turn. The order is reversed in every other round, so that a drift favours neither."""
    results = [Measurements() for _ in sides]
    turns = list(zip(sides, results, strict=True))
    short = [scenario for scenario in options.only if scenario != "sustained"]
    plan = [(short, options.seconds)] * options.rounds
    if "sustained" in options.only:
        plan.append((["sustained"], options.sustained))
    for scenarios, seconds in plan:
        for build, measurements in turns:
            await measure(build, sides[-1], scenarios, seconds, measurements)
        turns.reverse()
    return results


def positive(text: str) -> int:
    if not 1 <= int(text) <= 86_400:
        raise argparse.ArgumentTypeError(f"must be from 1 to 86400, not {text}")
    return int(text)


def main() -> None:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.headline", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--release", default=builds.LAST_RELEASE, help="release number or git revision")
    parser.add_argument("--no-release", action="store_true", help="measure only this checkout")
    parser.add_argument("--only", nargs="+", choices=SCENARIOS, default=SCENARIOS, metavar="SCENARIO")
    parser.add_argument("--rounds", type=positive, default=2, help="rounds of the short scenarios (default: 2)")
    parser.add_argument("--seconds", type=positive, default=3, help="length of a short scenario (default: 3)")
    parser.add_argument("--sustained", type=positive, default=180, help="length of `sustained` (default: 180)")
    parser.add_argument("--interpreted", action="store_true", help="do not compile either side")
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    if options.no_release and "json" in options.only:
        if options.only is not SCENARIOS:
            parser.error("the scenario `json` needs the release's client")
        options.only = [scenario for scenario in SCENARIOS if scenario != "json"]
    with tempfile.TemporaryDirectory(prefix="qaexchange-release-") as folder:
        sides = [builds.checkout(not options.interpreted)]
        if not options.no_release:
            try:
                sides.append(builds.release(options.release, Path(folder), not options.interpreted))
            except NoRelease as error:
                parser.error(f"--release {options.release}: {error}")
        builds.prepare(sides)
        results = trio.run(compare, sides, options)
    figures = list(summary.figures(results[0], results[1] if results[1:] else None, options.release))
    timelines = {
        build.name: sample.timeline
        for build, measurements in zip(sides, results, strict=True)
        for sample in measurements.samples.get("sustained", [])
    }
    show("Whole clusters on this machine", figures, options.json, timelines, compiled=not options.interpreted)
    if any(sample.history_s is None for sample in results[0].samples.get("sustained", [])):
        raise SystemExit("the history of this checkout did not count every trade")


if __name__ == "__main__":
    main()
