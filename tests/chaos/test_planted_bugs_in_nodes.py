"""Scenarios fail on real nodes with a planted bug. `test_planted_bugs` has faster in-process versions."""

from __future__ import annotations

from pathlib import Path

import pytest
import trio

from chaos.records.directory import outcome
from chaos.results.verdict import judge
from chaos.run import RunOptions, run_scenario
from chaos.scenarios import CATALOGUE, Scenario
from tests.chaos.recorded import calm

pytestmark = pytest.mark.integration


@pytest.mark.timeout(300)
@pytest.mark.parametrize(
    ("bug", "scenario"),
    [
        # The isolated leader keeps acknowledging unreplicated commands.
        ("acknowledged-before-commit", calm(CATALOGUE["S05"])),
        # Clients must retry requests that the dead leader executed, so they run at full speed.
        ("skipped-request-record", CATALOGUE["S24"]),
        ("no-fsync", calm(CATALOGUE["S14"])),  # every node loses acknowledged commands
        # Old and new nodes reach different states.
        pytest.param("newest-rules-at-once", CATALOGUE["S25"], marks=(pytest.mark.slow, pytest.mark.timeout(900))),
    ],
    ids=lambda value: value if isinstance(value, str) else value.id,
)
def test_planted_bug_fails_the_run(bug: str, scenario: Scenario, tmp_path: Path) -> None:
    run = trio.run(run_scenario, scenario, 1, tmp_path / "run", RunOptions(smoke=True, bug=bug))
    if run.skipped:
        pytest.skip(run.skipped)
    verdict = judge(tmp_path / "run")
    assert outcome(run, verdict) == "failed", (run.broken, verdict.notes)
    assert verdict.violations or run.stuck  # nodes that lost all their data refuse to start
