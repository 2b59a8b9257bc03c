"""Execution of one benchmark in its own process, recording its results and the machine's load."""

from __future__ import annotations

import os
import platform
import resource
import shlex
import signal
import subprocess
import sys
import time
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from benchmarks.catalogue import Benchmark
from benchmarks.environment import busy_seconds
from benchmarks.markdown import hardware
from benchmarks.report import Report, machine

ROOT: Final = Path(__file__).resolve().parents[1]
ENDING_S: Final = 20.0  # grace period for cleanup before it is killed


class BenchmarkFailed(Exception):
    """A benchmark produced no results. The message gives the reason."""


class Run(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """A benchmark's report, with its command and the conditions it ran under."""

    name: str
    command: str
    commit: str
    began: datetime
    machine: str
    python: str
    seconds: float
    others: float  # cores used by other processes during the run
    report: Report
    earlier: tuple[Run, ...] = ()  # see `benchmarks.repeats`

    @property
    def all_runs(self) -> tuple[Run, ...]:
        return *self.earlier, self

    @property
    def origin(self) -> str:
        return f"commit {self.commit} on {hardware(self.machine)}, with Python {self.python}"

    def is_current(self) -> bool:
        """Return True if a new run would have the same origin."""
        return (self.commit, self.machine, self.python) == (_commit(), machine(), platform.python_version())


def run(benchmark: Benchmark, *, quick: bool) -> Run:
    """Run a benchmark, passing its standard error through. Raises BenchmarkFailed."""
    arguments = benchmark.command(quick)
    began = datetime.now(UTC).replace(microsecond=0)
    started, busy, own = time.monotonic(), busy_seconds(), children_seconds()
    process = subprocess.Popen(
        [sys.executable, "-m", *arguments, "--json"],
        cwd=ROOT,
        stdout=subprocess.PIPE,
        start_new_session=True,  # so that its nodes end with it
    )
    try:
        output, _ = process.communicate(timeout=benchmark.limit_s)
    except subprocess.TimeoutExpired:
        raise BenchmarkFailed(f"it took longer than {benchmark.limit_s:g} s") from None
    finally:
        _end(process)
    seconds = time.monotonic() - started
    if process.returncode:
        raise BenchmarkFailed(f"it ended with status {process.returncode}")
    try:
        report = msgspec.json.decode(output, type=Report)
    except msgspec.DecodeError as error:
        raise BenchmarkFailed(f"it printed no report: {error}") from error
    others = (busy_seconds() - busy - (children_seconds() - own)) / seconds
    return Run(
        name=benchmark.name,
        commit=_commit(),
        report=report,
        command=shlex.join(["python", "-m", *arguments]),
        began=began,
        machine=machine(),
        python=platform.python_version(),
        seconds=round(seconds, 1),
        others=round(max(0.0, others), 3),
    )


def _commit() -> str:
    try:
        found = subprocess.run(["git", "rev-parse", "--short", "HEAD"], cwd=ROOT, capture_output=True, check=True)
    except OSError, subprocess.CalledProcessError:
        return "unknown"
    return found.stdout.decode().strip()


def children_seconds() -> float:
    """Return the CPU time of all finished child processes and their descendants."""
    used = resource.getrusage(resource.RUSAGE_CHILDREN)
    return used.ru_utime + used.ru_stime


def _end(process: subprocess.Popen[bytes]) -> None:
    """Stop a running process and its children, gracefully at first."""
    if process.poll() is not None:
        return
    os.killpg(process.pid, signal.SIGINT)
    try:
        process.communicate(timeout=ENDING_S)
    except subprocess.TimeoutExpired:
        os.killpg(process.pid, signal.SIGKILL)
        process.communicate()
