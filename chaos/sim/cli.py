"""Implements `qaexchange chaos sim`, which simulates a range of random seeds, traces a single seed, or verifies that
deliberately injected bugs are detected.
"""

from __future__ import annotations

import time
from collections import Counter
from contextlib import AbstractContextManager, nullcontext
from typing import Any

import typer

from chaos.sim import liveness, tracing
from chaos.sim.clock import virtual_time
from chaos.sim.mutations import MUTATIONS, SEEDS_MAX, hunt, named
from chaos.sim.world import Settings, Verdict, simulate

_PROGRESS_S = 5.0


def run(seeds: range, settings: Settings, trace: bool, mutation: str | None) -> bool:
    """Run the simulation once for each seed, optionally with a deliberately injected bug, and print the results. Return
    True if all runs were valid and passed.
    """
    planted: AbstractContextManager[Any] = nullcontext()
    if mutation is not None:
        planted = named(mutation).plant()
    run_one = liveness.simulate if settings.liveness else simulate
    began = reported_at = time.monotonic()
    simulated_s, totals, failed, invalid = 0.0, Counter[str](), 0, 0
    faults, injected = Counter[str](), Counter[str]()
    if trace:
        typer.echo(tracing.HEADER)
    with virtual_time(), planted:
        for done, seed in enumerate(seeds, 1):
            verdict = run_one(seed, settings, typer.echo if trace else None)
            simulated_s += verdict.simulated_s
            totals.update(
                acknowledged=verdict.acknowledged,
                reads=verdict.reads,
                snapshots=verdict.snapshots,
                restores=verdict.restores,
                installs=verdict.installs,
                changes=verdict.changes,
            )
            faults.update(verdict.faults)
            injected.update(verdict.injected)
            if verdict.violation is not None:
                failed += 1
                _print_failure(verdict, settings, mutation)
            elif not verdict.valid:
                invalid += 1
                typer.echo(f"seed {seed} INVALID: no fault was injected in {settings.seconds:g} s")
            if time.monotonic() - reported_at > _PROGRESS_S:
                reported_at = time.monotonic()
                typer.echo(f"{done} of {len(seeds)} seeds, {failed} failed, {totals['reads']} reads", err=True)
    wall_s = time.monotonic() - began
    typer.echo(
        f"{len(seeds)} seeds, {failed} failed{f', {invalid} invalid' if invalid else ''}: {simulated_s:.0f} simulated "
        f"seconds in {wall_s:.1f} s, {totals['acknowledged']} commands acknowledged, {totals['reads']} linearizable "
        f"reads, {totals['snapshots']} snapshots, {totals['restores']} starts from one, {totals['installs']} installs, "
        f"{totals['changes']} changes of the membership"
    )
    typer.echo("faults: " + _listed(faults))
    typer.echo("injected: " + _listed(injected))
    return failed == 0 and invalid == 0


def _listed(counts: Counter[str]) -> str:
    return ", ".join(f"{count} × {name}" for name, count in sorted(counts.items()))


def _print_failure(verdict: Verdict, settings: Settings, mutation: str | None) -> None:
    typer.echo(f"seed {verdict.seed} FAILED: {verdict.violation}")
    for line in verdict.evidence:
        typer.echo(f"  {line}")
    again = f"qaexchange chaos sim --seed {verdict.seed} --nodes {settings.nodes} --seconds {settings.seconds:g}"
    again += " --liveness" if settings.liveness else ""
    planted = f" --mutation {mutation}" if mutation else ""
    typer.echo(f"  repeat it with: {again} --machine {settings.kind}{planted} --trace")


def hunt_all() -> bool:
    """Inject each known bug in turn, and print the first seed whose simulation detects it. Return True if all were
    detected.
    """
    missed = 0
    for mutation in MUTATIONS:
        with virtual_time():
            verdict = hunt(mutation)
        if verdict is None:
            missed += 1
            typer.echo(f"{mutation.name:28} NOT FOUND in {SEEDS_MAX} seeds ({mutation.what})")
        else:
            typer.echo(f"{mutation.name:28} seed {verdict.seed:3}, {mutation.nodes} nodes: {verdict.violation}")
    typer.echo(f"{len(MUTATIONS) - missed} of {len(MUTATIONS)} planted bugs were found")
    return missed == 0
