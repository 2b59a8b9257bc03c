"""The state machine alone: commands per CPU second and per-command latency, compared with a bare order book.

    python -m benchmarks.machine [--workload synth|goog|all] [--accounts N ...] [--commands N] [--interpreted] [--json]

As in a node, every command is decoded, risk-checked, matched, cleared, recorded for idempotency and hashed, and garbage
is collected by `node.host.runtime.gc`. Throughput uses entries of 100 commands, and latency entries of one.
`reference_book.py` runs the same flow in the same process; on a noisy machine, watch the ratio.
"""

from __future__ import annotations

import argparse
import gc
import os
import subprocess
import sys
import time
from dataclasses import dataclass, field

from benchmarks.report import Figure, percentile, show
from benchmarks.workloads import SYNTH_COMMANDS, Workload, default_choice, entries, goog, run_reference, synth
from node.exchange.codec import encode_command
from node.exchange.commands import RaiseRules
from node.exchange.events import CommandRejected, TradeExecuted
from node.exchange.levels.rules import NEWEST
from node.exchange.machine import Machine
from node.host.native import build as native_build
from node.host.native import loader as native_loader
from node.host.runtime.gc import Collector

ENTRY_COMMANDS = 100
TIMED_COMMANDS_MAX = 200_000
COMPILED = type(Machine.apply).__name__ != "function"  # mypyc's methods are method descriptors


@dataclass(slots=True)
class Pauses:
    """A context manager that records garbage collection pauses."""

    longest_ns: int = 0
    runs: int = 0
    _began_ns: int = field(default=0, repr=False)

    def __enter__(self) -> Pauses:
        gc.callbacks.append(self)
        return self

    def __exit__(self, *_: object) -> None:
        gc.callbacks.remove(self)

    def __call__(self, phase: str, info: dict[str, int]) -> None:
        now = time.perf_counter_ns()
        if phase == "start":
            self._began_ns = now
        else:
            self.runs += 1
            self.longest_ns = max(self.longest_ns, now - self._began_ns)


def prepared(workload: Workload) -> Machine:
    """Return a machine with the workload's users and accounts, frozen out of garbage collection as in a node."""
    gc.unfreeze()
    machine = Machine()
    levels = [[encode_command(RaiseRules(level, ""))] for level in range(2, NEWEST.level + 1)]  # one at a time
    for batch in (*levels, *entries(workload.setup, 512)):
        for events in machine.apply(machine.index + 1, machine.time_ns + 1, batch):
            assert not isinstance(events[0], CommandRejected), events[0]
    assert machine.rules is NEWEST
    gc.collect()
    gc.freeze()
    return machine


def throughput(workload: Workload, pauses: Pauses, collector: Collector) -> tuple[float, int]:
    """Run the workload in entries of `ENTRY_COMMANDS` and return (CPU seconds, trades)."""
    machine = prepared(workload)
    apply = machine.apply
    index, now_ns = machine.index, machine.time_ns
    trades = rejected = 0
    cpu_s = 0.0
    with pauses:
        for batch in entries(workload.commands, ENTRY_COMMANDS):
            index += 1
            now_ns += 1_000_000
            began = time.process_time_ns()
            results = apply(index, now_ns, batch)
            collector.applied(len(batch))
            cpu_s += (time.process_time_ns() - began) / 1e9
            for events in results:
                trades += sum(type(event) is TradeExecuted for event in events)
                rejected += type(events[0]) is CommandRejected
    assert not rejected, f"{rejected} commands of {workload.name} were rejected"
    return cpu_s, trades


def latencies_us(workload: Workload, collector: Collector) -> list[float]:
    """Return the sorted wall-clock times of single-command entries."""
    machine = prepared(workload)
    apply = machine.apply
    index, now_ns = machine.index, machine.time_ns
    clock = time.perf_counter_ns
    times = []
    for raw in workload.commands[:TIMED_COMMANDS_MAX]:
        index += 1
        now_ns += 1_000
        batch = [raw]
        began = clock()
        apply(index, now_ns, batch)
        collector.applied(1)
        times.append((clock() - began) / 1_000)
    times.sort()
    return times


def measure(workload: Workload, accounts: int, collector: Collector) -> list[Figure]:
    pauses = Pauses()
    label = f"{workload.name}, {accounts:,} accounts"
    began = time.process_time()
    fills = run_reference(workload.ops)
    reference = len(workload.ops) / (time.process_time() - began)
    cpu_s, trades = throughput(workload, pauses, collector)
    times = latencies_us(workload, collector)
    assert trades == fills, f"{trades} trades, the reference book has {fills}"
    speed = len(workload.commands) / cpu_s
    note = f"{trades:,} trades"
    return [
        Figure(
            f"{label}: throughput", speed, "commands/CPU s", note=note, peer="the reference book", peer_value=reference
        ),
        Figure(f"{label}: one command p50", percentile(times, 50), "µs"),
        Figure(f"{label}: one command p99", percentile(times, 99), "µs"),
        Figure(f"{label}: one command p99.9", percentile(times, 99.9), "µs"),
        Figure(f"{label}: one command max", times[-1], "µs"),
        Figure(f"{label}: longest GC pause", pauses.longest_ns / 1e6, "ms", note=f"{pauses.runs} collections"),
    ]


_COMPILED = """
import runpy
from node.host.native import loader
assert loader.use(), loader.why_not()
runpy.run_module("benchmarks.machine", run_name="__main__", alter_sys=True)
"""


def measure_compiled() -> int:
    """Run the same benchmark on the compiled build, compiling it if needed, and return its exit status."""
    environment = os.environ | {native_loader.SWITCH: str(native_build.make())}
    return subprocess.run([sys.executable, "-c", _COMPILED, *sys.argv[1:]], env=environment, check=False).returncode


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--workload", choices=("synth", "goog", "all"), default=default_choice())
    parser.add_argument("--accounts", type=int, action="append", help="number of accounts; default: 100 and 10000")
    parser.add_argument("--commands", type=int, default=SYNTH_COMMANDS, help="length of the synthetic workload")
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--interpreted", action="store_true", help="do not use the compiled build")
    options = parser.parse_args()
    if not (options.interpreted or COMPILED):
        sys.exit(measure_compiled())
    collector = Collector()
    figures = []
    for accounts in options.accounts or [100, 10_000]:
        if options.workload in ("goog", "all"):
            figures += measure(goog(accounts), accounts, collector)
        if options.workload in ("synth", "all"):
            figures += measure(synth(accounts, options.commands), accounts, collector)
    show("The state machine alone", figures, options.json, compiled=COMPILED)


if __name__ == "__main__":
    main()
