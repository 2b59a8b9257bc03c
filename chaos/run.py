"""Runs one chaos test on a new cluster, and records it in a directory.

Every run ends the same way: faults are healed, all nodes reach the same log index, and the final state is read.
"""

from __future__ import annotations

import os
import random
import shlex
import traceback
from collections.abc import Awaitable, Callable
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from msgspec.structs import asdict, replace

from chaos.context import ScenarioContext
from chaos.disk.mount import DiskError
from chaos.faults import NotInjected
from chaos.lab.capabilities import CapabilityMissing, detect
from chaos.lab.harness import Harness, NoLeader
from chaos.lab.privileges import NEEDS_ROOT
from chaos.load.traffic import Stuck, Watcher, traffic
from chaos.program import session
from chaos.program.options import ProgramOptions
from chaos.records import directory
from chaos.records.directory import Run
from chaos.records.environment import commit, load_average, machine, now
from chaos.records.history import AnyRecord, OutageLimit
from chaos.scenarios import Scenario
from chaos.workload import Size
from node.host.errors import LocalClusterError
from qaexchange import ClientError
from storage.release import RELEASE

COMMAND: Final = ("qaexchange", "chaos")
UNFINISHED: Final = "the run was interrupted"
LOAD_INTERVAL_S: Final = 5.0  # Linux updates the load average this often


@dataclass(frozen=True, slots=True)
class RunOptions:
    """Options for running a chaos scenario.

    `smoke` selects its shortest version. `seconds` repeats it for that long. `bug` names a bug from
    `chaos.sim.mutations` to plant in every node. `program` is a user's program to test.
    """

    smoke: bool = False
    seconds: float = 0.0
    bug: str = ""
    program: ProgramOptions | None = None

    def words(self) -> list[str]:
        """Return the command-line arguments that select these options."""
        words = ["--smoke"] if self.smoke else []
        words += ["--duration", f"{self.seconds:g}"] if self.seconds else []
        words += ["--bug", self.bug] if self.bug else []
        return [*words, *self.program.words()] if self.program else words


async def run_scenario(
    scenario: Scenario, seed: int, to: Path, run_options: RunOptions | None = None, watcher: Watcher | None = None
) -> Run:
    """Run a scenario in the new directory `to`.

    Failures are recorded in the returned `Run`, which is also saved. KeyboardInterrupt is re-raised after saving.
    """
    run_options = run_options or RunOptions()
    size = scenario.size if run_options.program is None else session.BESIDE
    run = Run(
        scenario=scenario.id,
        name=scenario.name,
        what=scenario.what,
        seed=seed,
        command=command(scenario, seed, run_options),
        unused_checks=_unused_checks(scenario, size),
        release=RELEASE,
        bug=run_options.bug,
    )
    raft: dict[str, int] = {}

    async def act(watched: Watcher) -> None:
        if scenario.file_text:
            (to / directory.SCENARIO).write_text(scenario.file_text, "utf-8", newline="")
        cluster, tables = to / directory.CLUSTER, scenario.tables(smoke=run_options.smoke)
        program, needs = run_options.program, scenario.needs
        if program is not None:
            needs |= {"proxy"}
            tables = {**session.TABLES, **tables}
        async with Harness.open(
            cluster,
            needs=needs,
            nodes=scenario.nodes,
            bug=run_options.bug,
            seed=seed,
            prepare=scenario.prepare,
            **tables,
        ) as harness:
            raft.update(asdict(harness.config.raft))
            await harness.ready()
            urls = harness.urls()
            if program is not None:
                await session.open_market(harness, seed)
                urls = [node.api_url for node in harness.config.nodes]
            async with traffic(harness.config, urls, to, seed, size, watched) as here:
                stage = ScenarioContext(harness, here, random.Random(seed), run_options.smoke)  # noqa: S311 (a seeded run)
                await stage.trade(0.5)
                async with session.running(program, stage, to) if program else nullcontext() as running:
                    stage.program = running
                    if scenario.max_outage_s is not None:
                        here.history.write(OutageLimit(here.history.now(), scenario.max_outage_s))
                    while True:
                        await scenario.script(stage)
                        if here.history.now() >= run_options.seconds:
                            break
                    if running is not None:
                        await running.wait_for_order()
                        await running.watch()
                        await stage.trade(0.2)
                await stage.settle()

    run = await recorded(run, to, act, watcher)
    run = replace(run, raft=raft)
    if NEEDS_ROOT in run.skipped and scenario.without_root:
        run = replace(run, skipped=f"{run.skipped}; without root, use `{scenario.without_root}`")
    directory.save(to, run)
    return run


def _unused_checks(scenario: Scenario, size: Size) -> list[str]:
    """Return the names of the checkers that get no evidence from a scenario's script and clients."""
    drivers = size.drivers(has_fix=True)
    has_evidence = {
        **dict.fromkeys(directory.SPECIAL_CHECKS, False),
        "fix": "fix socket" in drivers,
        "copies": "diff socket" in drivers,
        "mirrors": "plain socket" in drivers,
        "streams": size.batch == 1,
        "privacy": size.batch == 1,
        "search": size.savers > 0,
    }
    return [name for name, is_fed in has_evidence.items() if not is_fed and name not in scenario.own_checks]


def command(scenario: Scenario, seed: int, run_options: RunOptions) -> str:
    """Return the shell command that reproduces a chaos run."""
    words = scenario.words or ("run", scenario.id)
    return shlex.join([*COMMAND, *words, "--seed", str(seed), *run_options.words()])


async def recorded(run: Run, to: Path, act: Callable[[Watcher], Awaitable[None]], watcher: Watcher | None) -> Run:
    """Run a chaos test, given as the function `act`, and save its description and outcome in the run directory."""
    to.mkdir(parents=True)  # noqa: ASYNC240 (nothing else runs yet)
    means = {name: one.why for name, one in detect().items()}
    run = replace(run, started=now(), commit=commit(), machine=machine(), means=means)
    directory.save(to, replace(run, broken=UNFINISHED))
    seconds, interrupted = 0.0, False
    loads = [load_average()]

    def watched(line: int, record: AnyRecord) -> None:
        nonlocal seconds
        if record.at_s >= len(loads) * LOAD_INTERVAL_S:
            loads.append(load_average())
        seconds = record.at_s
        if watcher is not None:
            watcher(line, record)

    try:
        await act(watched)
    except* CapabilityMissing as group:
        run = replace(run, skipped=_messages(group))
    except* (NotInjected, DiskError) as group:
        run = replace(run, broken=_messages(group))
    except* (Stuck, LocalClusterError, NoLeader, ClientError) as group:
        # A failure before trading began makes the run invalid; it violates no guarantee.
        run = replace(run, **{"stuck" if seconds else "broken": _messages(group)})
    except* Exception as group:  # a bug in chaos must not abort the remaining runs
        run = replace(run, broken=_messages(group))
        (to / directory.TRACEBACK).write_text("".join(traceback.format_exception(group)), "utf-8")
    except* KeyboardInterrupt:
        run, interrupted = replace(run, broken=UNFINISHED), True
    loads.append(load_average())
    run = replace(run, seconds=seconds, load_max=round(max(loads), 1), cores=os.cpu_count() or 0)
    directory.save(to, run)
    if interrupted:
        raise KeyboardInterrupt  # unwrapped from trio's exception groups
    return run


def _messages(group: BaseExceptionGroup[BaseException]) -> str:
    """Join the messages of all exceptions in a nested group."""
    return "; ".join(
        _messages(error) if isinstance(error, BaseExceptionGroup) else str(error) or repr(error)
        for error in group.exceptions
    )
