"""Scenario files with overlapping faults run on real clusters."""

import sys

import pytest

from chaos import directory
from chaos.capabilities import detect, why_unavailable
from chaos.report import Report
from node.cli import main
from node.config.loader import load_config
from tests.examples.programs import EXAMPLES

pytestmark = [pytest.mark.integration, pytest.mark.timeout(600)]

OVERLAPPING = """
faults = [
    {fault = "delay", node = "follower", ms = 40, seconds = 4},
    {fault = "hang-disk", node = "follower", seconds = 3, overlap = true},
    {fault = "isolate", node = ["n1"], seconds = 1, overlap = true},
    {fault = "kill-all", seconds = 2, overlap = true},
]
raft = {election_min_ms = 600, election_max_ms = 1200}
"""


def run_file(path, folder, *words):
    status = main(["chaos", "run", str(path), "--report", str(folder / "report"), *words])
    (view,) = Report.of(folder / "report").runs
    return status, view


def test_a_run_that_keeps_every_guarantee_fails_a_small_max_outage(tmp_path):
    (tmp_path / "mine.toml").write_text("max_outage = 0.01\n" + OVERLAPPING)
    status, view = run_file(tmp_path / "mine.toml", tmp_path)
    assert (status, view.exceeds_max_outage, view.breaks_guarantee) == (1, True, False), view.run
    assert [fault.name for fault in view.timeline.blows] == ["delay", "hang-disk", "isolate", "kill-all"]
    assert view.verdict.outage.longest.without_majority_s >= 2
    used = load_config(tmp_path / "report/mine-1" / directory.CLUSTER / "cluster.toml", {})
    assert used.raft.election_min_ms == 600


@pytest.mark.slow
def test_a_planted_bug_fails_a_file(tmp_path):
    status, view = run_file(EXAMPLES / "chaos/isolated-leader.toml", tmp_path, "--bug", "acknowledged-before-commit")
    assert (status, view.breaks_guarantee) == (1, True)


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(EXAMPLES.glob("chaos/*.toml")), ids=lambda path: path.stem)
def test_the_examples_pass(path, tmp_path):
    why = why_unavailable(detect(), ("fuse", "namespaces"))
    if why and path.stem == "power-loss":
        pytest.skip(why)
    status, view = run_file(path, tmp_path)
    assert status == 0, (view.run, view.verdict)


@pytest.mark.slow
def test_a_program_meets_overlapping_faults_on_five_nodes(tmp_path):
    (tmp_path / "mine.toml").write_text(
        """
        nodes = 5
        max_outage = 30
        faults = [
            {fault = "delay", node = ["follower", "follower"], ms = 40, seconds = 10},
            {fault = "delay-reply", seconds = 2, overlap = true},
            {fault = "kill", node = "follower", overlap = true},
            {fault = "drop-reply", at = 8, overlap = true},
        ]
        """
    )
    program = (sys.executable, str(EXAMPLES / "market_maker.py"))
    status, view = run_file(tmp_path / "mine.toml", tmp_path, "--no-ctp", "--min-faults", "3", "--", *program)
    assert status == 0, (view.run, view.verdict)
    assert len(view.timeline.nodes) == 5
