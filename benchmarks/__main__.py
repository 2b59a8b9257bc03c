"""Run benchmarks, each in its own process, and write benchmarks/RESULTS.md.

    python -m benchmarks                       # all published results: an hour or more, on an idle machine
    python -m benchmarks --only headline       # replace this one's results and keep the others
    python -m benchmarks --quick --only ...    # check that they work
    python -m benchmarks --page                # only rewrite the page from the saved runs

Results are saved after each benchmark. Quick runs, and runs during which the machine was busy, are never published:
they go to a temporary directory. The exit status is 1 if a benchmark failed or the machine was busy.
"""

from __future__ import annotations

import argparse
import signal
import subprocess
import sys
import tempfile
import time
from datetime import UTC, datetime
from pathlib import Path

from benchmarks import repeats
from benchmarks.catalogue import BENCHMARKS
from benchmarks.results import BUSY_CORES, HERE, PAGE, Results
from benchmarks.run import BenchmarkFailed, run
from node.host.native import loader as native_loader


def measure(names: list[str], quick: bool, published: Path = HERE) -> bool:
    """Run the benchmarks and save their results. Return True if all of them were measured properly."""
    good, aside = True, None
    for name in names:
        if not quick:
            _wait_for_turn(name, published)
        print(f"{name}: running", flush=True)
        try:
            done = run(BENCHMARKS[name], quick=quick)
        except BenchmarkFailed as error:
            print(f"{name}: FAILED: {error}")
            good = False
            continue
        folder, busy = published, not quick and done.others > BUSY_CORES
        if quick or busy:
            folder = aside = aside or Path(tempfile.mkdtemp(prefix="qaexchange-results-"))
        results = Results(folder)
        results.save(done)
        print(f"{name}: {len(done.report.figures)} figures in {done.seconds:.0f} s, written to {folder / PAGE}")
        if busy:
            print(f"{name}: NOT PUBLISHED: other processes used {done.others:.2f} cores; the limit is {BUSY_CORES}")
            good = False
        if missing := results.missing(name):
            print(f"{name}: the page lacks these figures: {'; '.join(missing)}")
    return good


def _wait_for_turn(name: str, published: Path) -> None:
    seconds = repeats.wait_s(Results(published).runs.get(name), datetime.now(UTC))
    if seconds:
        print(f"{name}: waiting {seconds / 60:.0f} min, so that its runs are half an hour apart", flush=True)
        time.sleep(seconds)


def main() -> int:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", nargs="+", choices=tuple(BENCHMARKS), metavar="NAME", help=", ".join(BENCHMARKS))
    parser.add_argument("--part", type=int, choices=range(1, repeats.PARTS + 1), help="run a third of a full run")
    parser.add_argument("--resume", action="store_true", help="skip the runs that are saved for this commit")
    parser.add_argument("--quick", action="store_true", help="run short versions, whose results are not published")
    parser.add_argument("--page", action="store_true", help="run nothing; rewrite the page from the saved runs")
    options = parser.parse_args()
    if options.resume and (options.only or options.quick):
        parser.error("--resume continues a full run, so it cannot be used with --only or --quick")
    if options.page:
        Results().write_page()
        return 0
    # A shell ignores SIGINT in background jobs, and children inherit that.
    signal.signal(signal.SIGINT, signal.default_int_handler)
    if not options.quick:
        if native_loader.switched_off():
            parser.error(f"published results are those of compiled nodes; unset {native_loader.SWITCH}")
        if subprocess.run([sys.executable, "-m", "node", "compile"], check=False).returncode:
            return 1
    parts = repeats.parts(Results().to_publish())
    if options.resume:
        parts = repeats.remaining(parts, Results().runs.values())
    if options.part:
        parts = [parts[options.part - 1]]
    names = options.only or [name for part in parts for name in part]
    return 0 if measure(names, options.quick) else 1


if __name__ == "__main__":
    sys.exit(main())
