"""Benchmark results with their baselines, printed as a table or as JSON."""

from __future__ import annotations

import os
import platform
import statistics
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import msgspec
from rich.console import Console
from rich.table import Table


@dataclass(frozen=True, slots=True)
class Figure:
    """A measured value, with an optional baseline."""

    name: str
    value: float
    unit: str
    note: str = ""
    peer: str = ""  # the baseline measured in the same run
    peer_value: float | None = None  # in the same unit

    @property
    def beside(self) -> str:
        """Format the ratio to the baseline, such as `0.06 × the reference book`, or return an empty string."""
        return f"{number(self.value / self.peer_value)} × {self.peer}" if self.peer_value else ""


class Report(msgspec.Struct, frozen=True):
    """A benchmark's `--json` output."""

    title: str
    figures: list[Figure]
    timelines: dict[str, list[int]] = {}  # a value for each second or minute, by name
    build: str = ""  # "compiled" or "interpreted"


def percentile(ordered: Sequence[float], percent: float) -> float:
    """Return the nearest-rank percentile of a sorted, non-empty sequence."""
    rank = -(-len(ordered) * percent // 100)
    return ordered[max(0, min(len(ordered) - 1, int(rank) - 1))]


def number(value: float) -> str:
    """Format a number with three significant digits, or all of its integer digits."""
    if abs(value) >= 100:
        return f"{value:,.0f}"
    return f"{value:.3g}"


def rounded(value: float) -> str:
    """Format a number with two significant digits."""
    return number(float(f"{value:.2g}"))


def machine() -> str:
    """Describe the CPU, for example `2 × AMD EPYC`."""
    model = platform.processor() or platform.machine()
    try:
        lines = Path("/proc/cpuinfo").read_text().splitlines()
        model = next(line.partition(":")[2].strip() for line in lines if line.startswith("model name"))
    except OSError, StopIteration:
        pass
    return f"{len(os.sched_getaffinity(0))} × {model}"


def nodes_run_compiled() -> bool:
    """Return True if a new process of this install finds a compiled build."""
    check = "from node.host.native import loader; raise SystemExit(not loader.use())"
    return not subprocess.run([sys.executable, "-c", check], check=False).returncode


def show(
    title: str,
    figures: Sequence[Figure],
    as_json: bool,
    timelines: dict[str, list[int]] | None = None,
    *,
    compiled: bool | None = None,
) -> None:
    """Print the table, or the same as one JSON object.

    `compiled` says which build was measured. The default is the one that the nodes of this install use.
    """
    build = "compiled" if (nodes_run_compiled() if compiled is None else compiled) else "interpreted"
    if as_json:
        report = Report(title, list(figures), timelines or {}, build)
        print(msgspec.json.format(msgspec.json.encode(report)).decode())
        return
    measured = f"{datetime.now(UTC):%Y-%m-%d}, {machine()}, Python {platform.python_version()}, {build}"
    table = Table(title=title, caption=measured, title_justify="left", caption_justify="left")
    table.add_column("")
    table.add_column("value", justify="right")
    table.add_column("unit")
    table.add_column("compared with")
    table.add_column("note", style="dim")
    for figure in figures:
        table.add_row(figure.name, number(figure.value), figure.unit, figure.beside, figure.note)
    Console(width=None if sys.stdout.isatty() else 160).print(table)
    for name, timeline in (timelines or {}).items():
        means = (statistics.mean(timeline[start : start + 10]) for start in range(0, len(timeline), 10))
        print(f"{name}, means of ten: {'  '.join(map(number, means))}")
