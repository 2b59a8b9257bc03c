"""Output and saved results of a series of runs, including interrupted ones."""

from __future__ import annotations

import shlex
import shutil
from io import StringIO
from pathlib import Path

import pytest
import trio
from rich.console import Console

from chaos import campaign
from chaos import run as running
from chaos.load.traffic import Watcher
from chaos.records import directory
from chaos.records.directory import Run
from chaos.run import RunOptions
from chaos.scenarios import CATALOGUE, Scenario
from chaos.scenarios.failover import repeated_failover
from chaos.scenarios.scenario import together
from node.cli import main

pytestmark = pytest.mark.integration


S01, S02 = CATALOGUE["S01"], CATALOGUE["S02"]


@pytest.mark.parametrize("scenario", [S01, repeated_failover("SIGTERM", 3), together(S01, S02)], ids=lambda one: one.id)
def test_printed_command_reproduces_the_run(
    scenario: Scenario, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    script, *words = shlex.split(running.command(scenario, 7, RunOptions()))
    assert script == "qaexchange"
    assert main([*words, "--report", str(tmp_path)]) == 2
    assert "Invalid value: --report" in capsys.readouterr().err, "all words before were understood"


def test_unknown_bug_is_rejected_before_starting(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["chaos", "run", "S02", "--bug", "no-fsink"]) == 2
    assert "no-fsync" in capsys.readouterr().err


def test_directory_without_runs_is_not_a_violation(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for subcommand in ("replay", "report"):
        assert main(["chaos", subcommand, str(tmp_path)]) == 2
        assert "no run.json" in capsys.readouterr().err


async def interrupt(
    scenario: Scenario, seed: int, to: Path, _manner: RunOptions | None = None, watcher: Watcher | None = None
) -> Run:
    """Raise Ctrl-C as it comes out of a nursery."""

    async def act(_: Watcher) -> None:
        async with trio.open_nursery():
            raise KeyboardInterrupt

    described = Run(scenario=scenario.id, name=scenario.name, what=scenario.what, seed=seed, command="")
    return await running.recorded(described, to, act, watcher)


def test_interrupted_run_is_reported_as_invalid(run: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def perform(
        scenario: Scenario, seed: int, to: Path, manner: RunOptions | None = None, watcher: Watcher | None = None
    ) -> Run:
        if scenario is S02:
            return await interrupt(scenario, seed, to, manner, watcher)
        shutil.copytree(run, to, ignore=shutil.ignore_patterns("nodes"))
        printed = to / directory.CLUSTER / "data" / "n1" / "log"
        printed.mkdir(parents=True)
        (printed / "node.log").write_text("n1 leads")
        ended = Run(scenario=scenario.id, name=scenario.name, what=scenario.what, seed=seed, command="")
        directory.save(to, ended)
        return ended

    monkeypatch.setattr(campaign, "run_scenario", perform)
    reported = StringIO()
    status = campaign.run(
        [S01, S02, CATALOGUE["S03"]], 1, tmp_path / "all", RunOptions(), Console(file=reported, width=200)
    )
    assert status == 2
    assert "all runs: 1 passed, 1 invalid" in reported.getvalue()
    assert (tmp_path / "all" / directory.PAGE).exists()
    assert (tmp_path / "all" / "S01-1" / directory.PRINTED / "n1.log").read_text() == "n1 leads"
    assert not (tmp_path / "all" / "S01-1" / directory.CLUSTER).exists()
    assert campaign.replay(tmp_path / "all" / "S02-1", Console(file=reported)) == 2
