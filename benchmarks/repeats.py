"""The median and the range of a benchmark's runs.

A virtual machine's speed drifts over hours, and etcd's differently from ours, so one run's rates and ratios do not
reproduce. These benchmarks therefore keep every run of one commit on one machine, and none is dropped for its result.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import datetime, timedelta
from statistics import median
from typing import Final

from msgspec import structs

from benchmarks.catalogue import Row
from benchmarks.report import Figure, number, rounded
from benchmarks.run import Run

REPEATED: Final = ("headline", "alternatives", "failover", "hung_disk")
APART: Final = timedelta(minutes=30)  # from the end of one run to the start of the next
PARTS: Final = 3
ORDER_MIX: Final = "100 requests include"  # starts a note that varies a little between runs; the page shows the last


def parts(names: list[str]) -> list[list[str]]:
    """Split a full run into parts, each of which starts with the repeated benchmarks."""
    others = [name for name in names if name not in REPEATED]
    return [[*REPEATED, *others[first::PARTS]] for first in range(PARTS)]


def remaining(planned: list[list[str]], saved: Iterable[Run]) -> list[list[str]]:
    """Return the parts without the runs that are already saved for this commit and machine."""
    left = [list(part) for part in planned]
    for run in filter(Run.is_current, saved):
        parts_with_it = [part for part in left if run.name in part]
        for part in parts_with_it[: len(run.all_runs)]:
            part.remove(run.name)
    return left


def add(saved: Run | None, run: Run) -> Run:
    """Return the run to save, with the earlier runs that still count."""
    if saved is None or run.name not in REPEATED or saved.origin != run.origin:
        return run
    return structs.replace(run, earlier=(*saved.earlier, structs.replace(saved, earlier=())))


def wait_s(saved: Run | None, now: datetime) -> float:
    """Return the time until a benchmark's next run may start."""
    if saved is None or saved.name not in REPEATED:
        return 0
    return max(0, (saved.began + APART - now).total_seconds() + saved.seconds)


def medians(saved: Run) -> list[Figure]:
    """Return the newest run's figures, with the medians of all runs as their values."""
    if not saved.earlier:
        return saved.report.figures
    figures = []
    for newest in saved.report.figures:
        measured = [figure for run in saved.all_runs for figure in run.report.figures if figure.name == newest.name]
        middle = {}
        for field in ("value", "peer_value"):
            values = [value for figure in measured if (value := getattr(figure, field)) is not None]
            if values:
                middle[field] = median(values)
        figures.append(replace(newest, **middle))
    return figures


def spread(saved: Run, figure: Figure) -> str:
    """Format the median and the range of a figure to two digits, or the value of a single run."""
    values = [other.value for run in saved.all_runs for other in run.report.figures if other.name == figure.name]
    if len(values) == 1:
        return number(values[0])
    return f"{rounded(median(values))} ({rounded(min(values))}\N{EN DASH}{rounded(max(values))})"


def notes(saved: Run, figure: Figure) -> str:
    """Join a figure's notes from all runs, so that the errors of an earlier run are published with its value."""
    measured = [other for run in saved.all_runs for other in run.report.figures if other.name == figure.name]
    remarks = [remark for other in measured for remark in other.note.split("; ") if remark]
    mixes = [remark for remark in remarks if remark.startswith(ORDER_MIX)]
    problems = [remark for remark in remarks if remark not in mixes]
    return "; ".join(dict.fromkeys([*mixes[-1:], *problems]))


def ratio(saved: Run, row: Row) -> str:
    """Format the median and the range of our ratio to etcd. Each ratio compares two figures of the same run."""
    ratios = []
    for run in saved.all_runs:
        ours = _value(run, row.figure)
        theirs = _value(run, row.beside)
        if ours is not None and theirs:
            ratios.append(ours / theirs)
    if not ratios:
        return ""
    if len(ratios) == 1:
        return f"{ratios[0]:.2f}"
    return f"{median(ratios):.2f} ({min(ratios):.2f}\N{EN DASH}{max(ratios):.2f})"


def _value(run: Run, name: str) -> float | None:
    return next((figure.value for figure in run.report.figures if re.fullmatch(name, figure.name)), None)


def method(runs: Mapping[str, Run]) -> str:
    """Return the sentences that explain the ranges, if there are any."""
    counts = sorted({len(run.all_runs) for run in runs.values() if run.earlier})
    if not counts:
        return ""
    count = "\N{EN DASH}".join(map(str, counts))
    return (
        f"We measured {count} runs, at least half an hour apart, and show their median. Brackets hold the lowest and "
        "the highest run. The ratio is our figure divided by etcd's, so a higher ratio is better for a rate, and worse "
        "for a time. We compute it for each run, so dividing the medians in the table can give a slightly different "
        "number."
    )
