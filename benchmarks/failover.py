"""Failover time under load, after the leader is killed, paused, stopped or transferred.

    python -m benchmarks.failover [--strikes N] [--traders N] [--only NAME ...] [--json]

Three local nodes run the workload and checkers of `chaos`. A gap is the longest time without any acknowledgement after
a fault. An invalid or failed run exits with an error and no results.

`etcd` measures SIGKILL and SIGSTOP of an etcd leader in the same way, with our election timeouts and as many writers,
which try another node after 50 ms. It is skipped with a message if etcd is not on PATH. If `--only` names one
of these two faults, etcd gets only that one.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import trio

from benchmarks.environment import surroundings
from benchmarks.etcd import cluster as etcd
from benchmarks.etcd import failover as etcd_failover
from benchmarks.report import Figure, percentile, show
from chaos.records import directory
from chaos.records.history import read
from chaos.results.timeline import Timeline, timeline
from chaos.results.verdict import Verdict, judge
from chaos.run import run_scenario
from chaos.scenarios import Scenario
from chaos.scenarios.failover import LEADER_FAULTS, repeated_failover

ETCD = "etcd"
ETCD_FAULTS = {"SIGKILL": etcd_failover.killed, "SIGSTOP": etcd_failover.paused}


def measure(kind: str, times: int, traders: int) -> tuple[Timeline, Verdict]:
    """Run the failovers of one kind. Raises SystemExit if the run fails or is invalid."""
    return measure_scenario(kind, repeated_failover(kind, times, traders=traders))


def measure_scenario(kind: str, scenario: Scenario) -> tuple[Timeline, Verdict]:
    """Run a scenario of failovers. Raises SystemExit if the run fails or is invalid."""
    with tempfile.TemporaryDirectory(prefix="qaexchange-failover-") as parent:
        place = Path(parent) / "run"
        run = trio.run(run_scenario, scenario, 1, place)
        if run.broken or run.stuck:
            raise SystemExit(f"{kind}: {run.stuck or run.broken}")
        verdict = judge(place)
        if not verdict.passed:
            what = [*verdict.notes, *(f"{one.judge}: {one.message}" for one in verdict.violations)]
            raise SystemExit(f"{kind}: {len(verdict.violations)} violations; first: {what[0]}")
        return timeline(record for _, record in read(place / directory.HISTORY)), verdict


async def measure_etcd(kind: str, strikes: int, writers: int, ours: Sequence[float]) -> list[Figure]:
    """Measure etcd's failover. `ours` holds our p50, p99 and max, if they were measured in this run."""
    with tempfile.TemporaryDirectory(prefix="qaexchange-failover-") as directory:
        gaps, acknowledged, failed = await etcd_failover.gaps(Path(directory), strikes, writers, ETCD_FAULTS[kind])
    return etcd_figures(kind, gaps, acknowledged, failed, ours)


def etcd_figures(
    kind: str, gaps: Sequence[float], acknowledged: int, failed: int, ours: Sequence[float]
) -> list[Figure]:
    note = f"{acknowledged} puts, {failed} more failed and were retried on another node"
    rows = [replace(row, note=note) for row in _spread(f"etcd, {kind}", gaps)]
    if not ours:
        return rows
    return [replace(row, peer="ours", peer_value=value) for row, value in zip(rows, ours, strict=True)]


def figures(kind: str, seen: Timeline, verdict: Verdict) -> list[Figure]:
    gaps = [fault.silence_s for fault in seen.blows if fault.silence_s is not None]
    count = verdict.figures["requests without a result after all repetitions"].value
    without_id = verdict.figures["requests without an id that had no result"].value
    note = f"of {seen.acknowledged}, {len(gaps)} strikes; {without_id:.0f} more had no id and could not be repeated"
    failed = Figure(f"{kind}, requests failed after retry", count, "", note=note)
    return [*_spread(kind, gaps), failed]


def _spread(name: str, gaps_s: Sequence[float]) -> list[Figure]:
    gaps = sorted(gaps_s)
    values = (("p50", percentile(gaps, 50)), ("p99", percentile(gaps, 99)), ("max", gaps[-1]))
    return [Figure(f"{name}, {kind}", value, "s") for kind, value in values]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--strikes", type=int, default=20, help="failovers per kind of fault")
    parser.add_argument("--traders", type=int, default=4)
    parser.add_argument(
        "--only", action="append", choices=(*LEADER_FAULTS, ETCD), help="fault to measure; may be repeated"
    )
    parser.add_argument("--json", action="store_true")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="qaexchange-failover-") as directory:
        rows = surroundings(Path(directory))
    ours: dict[str, list[float]] = {}  # p50, p99 and max by fault
    for kind in LEADER_FAULTS:
        if arguments.only and kind not in arguments.only:
            continue
        rows += figures(kind, *measure(kind, arguments.strikes, arguments.traders))
        ours[kind] = [row.value for row in rows[-4:-1]]
    if not arguments.only or ETCD in arguments.only:
        if etcd.found() is None:
            print(f"skipping etcd: it is not on PATH. {etcd.HOW_TO_INSTALL}", file=sys.stderr)
        else:
            compared = [kind for kind in ETCD_FAULTS if kind in ours]
            for kind in compared or ETCD_FAULTS:
                rows += trio.run(measure_etcd, kind, arguments.strikes, arguments.traders, ours.get(kind, []))
    show("Failover, as clients see it", rows, arguments.json)


if __name__ == "__main__":
    main()
