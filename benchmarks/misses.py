"""The results page's two lists of missed goals: the large misses, and those within the noise."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from benchmarks import repeats
from benchmarks.catalogue import BESIDE_CLAIMS, BESIDE_ETCD, BLOCKED, OTHERS
from benchmarks.markdown import amount, capital
from benchmarks.report import Figure, number
from benchmarks.run import Run

HEAD: Final = ("subject", "", "measured", "goal")
# By benchmark, in the order of the lists: first what users meet, and then single components.
_SUBJECTS: Final = {
    "users": "many users",
    "headline": "throughput",
    "alternatives": "beside etcd",
    "outages": "outages",
    "balancer": "outages behind a balancer",
    "reconnect": "reconnecting",
    "live": "live prices",
    "whole_market": "the whole market",
    "market": "played markets",
    "ctp": "CTP",
    "fix": "FIX",
    "bar_backtest": "backtests",
    "history": "queries",
    "machine": "the exchange alone",
    "storage": "storage",
}
_COMPONENTS: Final = ("machine", "storage")


def rows(runs: Mapping[str, Run], *, within_noise: bool) -> Iterator[Sequence[str]]:
    """Yield a row for each missed goal that is within the noise, or for each one that is not."""
    names = [name for name in dict.fromkeys([*_SUBJECTS, *runs]) if name in runs]
    for name in sorted(names, key=lambda name: name in _COMPONENTS):
        subject = f"[{_SUBJECTS.get(name, name)}](results/{name}.json)"
        for figure in repeats.medians(runs[name]):
            if figure.misses_goal and figure.misses_within_noise == within_noise:
                yield subject, _label(name, figure), amount(figure), _goal(figure)


def _label(benchmark: str, figure: Figure) -> str:
    for row in (*BESIDE_ETCD, *BESIDE_CLAIMS, *OTHERS):
        if row.benchmark == benchmark and re.fullmatch(row.figure, figure.name):
            return row.label
    return capital(figure.name.replace(BLOCKED, "a node is blocked by "))


def _goal(figure: Figure) -> str:
    assert figure.gate is not None
    if figure.goal_as_ratio_to_etcd is None:
        return number(figure.gate)
    return f"{number(figure.gate)}, or {number(figure.goal_as_ratio_to_etcd)} times etcd's"
