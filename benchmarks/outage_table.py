"""The table of outages by client in `docs/failover.md`."""

from __future__ import annotations

from typing import Final

from benchmarks.markdown import table
from benchmarks.report import Figure
from benchmarks.run import Run

PAGE: Final = "docs/failover.md"
_HEAD: Final = ("client", "with all addresses", "behind a load balancer")


def section(direct: Run, balanced: Run) -> str:
    """Return the table for the runs of `outages` and `balancer`."""
    behind_balancer = _cells(balanced)
    rows = [(client, cell, behind_balancer.get(client, "")) for client, cell in _cells(direct).items()]
    return table(_HEAD, rows) + "\n\n"


def _cells(run: Run) -> dict[str, str]:
    return {figure.name: _cell(figure) for figure in run.report.figures if figure.unit == "s"}


def _cell(figure: Figure) -> str:
    spread = figure.note.partition(" s in ")[0]
    return f"{figure.value:.2f} ({spread})"
