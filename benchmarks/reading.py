"""The time of the first reading of tick files, beside release 0.10.0.

    python -m benchmarks.reading [--rounds N] [--json]

It needs `ctp_ru1901_*` in $QAEXCHANGE_DATA/recordings. A reading opens the compressed files and builds every snapshot.
Each one runs in a new process on one core, and the versions take turns. Times are CPU seconds without the imports.
"""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import tempfile
from pathlib import Path
from statistics import median
from typing import Final

from benchmarks.headline import builds
from benchmarks.report import Figure, show
from chaos.released import NoRelease

RELEASE: Final = "0.10.0"
PROGRAM: Final = """
import os, sys, time
os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
from node.recordings.reader import open_recording
began = time.process_time()
with open_recording(sys.argv[1:]) as recording:
    count = sum(len(recording.snapshots(day)) for day in recording.days)
print(time.process_time() - began, count)
"""


def read(build: builds.Build, paths: list[Path]) -> tuple[float, int]:
    """Read the files with one version. Return the CPU seconds and the number of snapshots."""
    words = [sys.executable, "-P", "-c", PROGRAM, *map(str, paths)]
    seconds, count = subprocess.check_output(words, env=build.environ, text=True).split()
    return float(seconds), int(count)


def figures(paths: list[Path], rounds: int) -> list[Figure]:
    with tempfile.TemporaryDirectory(prefix="qaexchange-reading-") as scratch:
        both = builds.checkout(compiled=False), builds.release(RELEASE, Path(scratch), compiled=False)
        runs = [read(build, paths) for _ in range(rounds) for build in both]
    count, *others = {count for _, count in runs}
    if others:
        raise SystemExit(f"the versions read different numbers of snapshots: {count:,} and {others[0]:,}")
    ours, theirs = ([seconds for seconds, _ in runs[first::2]] for first in (0, 1))
    ratios = [own / other for own, other in zip(ours, theirs, strict=True)]
    spread = f"{min(ratios):.2f} to {max(ratios):.2f} in {rounds} rounds"
    return [
        Figure("first reading", median(ours), "s", less_is_better=True, note=f"{count:,} snapshots"),
        Figure(f"first reading with {RELEASE}", median(theirs), "s", less_is_better=True),
        Figure(f"time of the first reading, beside {RELEASE}", median(ratios), "×", 0.5, 0.3, True, spread),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=9)
    parser.add_argument("--json", action="store_true")
    options = parser.parse_args()
    paths = sorted(Path(os.environ.get("QAEXCHANGE_DATA", ""), "recordings").glob("ctp_ru1901_*"))
    if not paths:
        parser.error("$QAEXCHANGE_DATA has no recordings/ctp_ru1901_*")
    if options.rounds < 1:
        parser.error(f"--rounds {options.rounds}: expected 1 or more")
    try:
        show("Reading tick files", figures(paths, options.rounds), options.json, compiled=False)
    except NoRelease as error:
        parser.error(f"cannot extract release {RELEASE}: {error}")


if __name__ == "__main__":
    main()
