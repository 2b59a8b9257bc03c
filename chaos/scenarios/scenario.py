"""Defines `Scenario`, a script that injects faults into a cluster, and a function that combines several scenarios."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from chaos.context import ScenarioContext
from chaos.workload import Size
from node.host.config.loader import ClusterConfig


@dataclass(frozen=True, slots=True)
class Scenario:
    """A chaos test: a script that injects faults, and the cluster setup that it requires.

    It is skipped if the machine lacks a feature listed in `needs`. `overrides` holds `cluster.toml` settings by table,
    and `smoke_overrides` adds more for a short (smoke) run. `words` are the arguments of `qaexchange chaos` that run
    it, if they differ from `run ID`.
    """

    id: str  # S05
    name: str  # isolate the leader
    what: str  # one-sentence description
    script: Callable[[ScenarioContext], Awaitable[None]]
    needs: frozenset[str] = frozenset()
    size: Size = field(default_factory=Size)
    overrides: Mapping[str, Any] = field(default_factory=dict)
    words: Sequence[str] = ()
    smoke_overrides: Mapping[str, Any] = field(default_factory=dict)
    prepare: Callable[[ClusterConfig], None] | None = None  # writes files that the nodes need at their first start
    nodes: int = 3
    max_outage_s: float | None = None  # a longer outage fails the run
    own_checks: frozenset[str] = frozenset()  # the checkers for which only its script provides the evidence
    without_root: str = ""  # what to run instead, if it is skipped for lack of root
    file_text: str = ""  # of the scenario file, if it comes from one

    def tables(self, *, smoke: bool) -> dict[str, Any]:
        """Return the `cluster.toml` settings for this scenario, including those for a short (smoke) run if it is
        one.
        """
        return _merged((self.overrides, self.smoke_overrides if smoke else {}))


def together(*scenarios: Scenario) -> Scenario:
    """Combine chaos scenarios so that they run one after another on one cluster, which saves start-up time. The result
    uses the first scenario's test clients, and has the requirements (such as FUSE) of all of them.
    """

    async def script(stage: ScenarioContext) -> None:
        for scenario in scenarios:
            stage.note(f"{scenario.id}: {scenario.name}")
            await scenario.script(stage)

    return Scenario(
        "+".join(scenario.id for scenario in scenarios),
        "; ".join(scenario.name for scenario in scenarios),
        " ".join(scenario.what for scenario in scenarios),
        script,
        frozenset().union(*(scenario.needs for scenario in scenarios)),
        size=scenarios[0].size,
        overrides=_merged(scenario.overrides for scenario in scenarios),
        smoke_overrides=_merged(scenario.smoke_overrides for scenario in scenarios),
        words=("run", *(scenario.id for scenario in scenarios)),
        prepare=scenarios[0].prepare,
        own_checks=frozenset().union(*(scenario.own_checks for scenario in scenarios)),
    )


def _merged(overrides: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    merged: dict[str, Any] = {}
    for tables in overrides:
        for table, change in tables.items():
            merged[table] = {**merged.get(table, {}), **change}
    return merged
