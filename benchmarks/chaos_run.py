"""A `chaos` scenario used as a benchmark. Its results count only if the run passes."""

from __future__ import annotations

import tempfile
from pathlib import Path

import trio

from benchmarks.environment import surroundings
from benchmarks.report import Figure
from chaos.results.verdict import judge
from chaos.run import run_scenario
from chaos.scenarios import Scenario


def figures_of(scenario: Scenario, prefix: str) -> list[Figure]:
    """Return the disk latency and the verdict's metrics with this prefix. Raises SystemExit unless the run passes."""
    with tempfile.TemporaryDirectory(prefix="qaexchange-bench-") as parent:
        figures = surroundings(Path(parent))
        place = Path(parent) / "run"
        run = trio.run(run_scenario, scenario, 1, place)
        if run.broken or run.stuck:
            raise SystemExit(run.stuck or run.broken)
        verdict = judge(place)
    if not verdict.passed:
        raise SystemExit("; ".join([*verdict.notes, *(f"{one.judge}: {one.message}" for one in verdict.violations)]))
    return figures + [
        Figure(name.removeprefix(prefix), one.value, one.unit)
        for name, one in verdict.figures.items()
        if name.startswith(prefix)
    ]
