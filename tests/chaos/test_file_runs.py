"""Scenario files with overlapping faults run on real clusters."""

import sys

import pytest

from chaos.lab.capabilities import detect, why_unavailable
from chaos.records import directory
from chaos.results.report import Report
from node.cli import main
from node.host.config.loader import load_config
from storage.release import RELEASE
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
DEPOSING = """
# The long timeouts keep a busy machine from causing elections of its own.
raft = {election_min_ms = 1000, election_max_ms = 2000, submit_timeout_ms = 2000}
faults = [
    {fault = "isolate-and-kill"},
    {fault = "isolate-and-pause", seconds = 1},
    {fault = "isolate-and-pause", seconds = 1},
    {fault = "isolate-and-pause", seconds = 1},
    {fault = "cut", to = "follower", seconds = 1},
]
"""
BUGS = {  # each with the guarantee that it breaks
    "acknowledged-before-commit": "commit",
    "no-fsync": "power-cut",
    "skipped-request-record": "retry",
    "endless-lease": "reads",
    "hung-leader-stays": "hung-leader",
    "stale-credentials": "revocation",
}
UNTESTED = {"sign-off": [], "sign-off-without-root": ["power-cut"]}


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


def test_a_run_counts_the_leaders_that_it_deposed_and_keeps_its_settings(tmp_path):
    (tmp_path / "mine.toml").write_text(DEPOSING)
    status, view = run_file(tmp_path / "mine.toml", tmp_path)
    assert status == 0, (view.run, view.verdict)
    tested = view.verdict.tested
    assert tested["commit"] and tested["reads"] and tested["catch-up"], tested
    assert tested["power-cut"] == tested["hung-leader"] == 0
    assert view.verdict.longest_outage.seconds > 0
    assert (view.file_text, view.run.release) == (DEPOSING, RELEASE)
    assert view.run.raft["election_min_ms"] == 1000
    assert view.run.raft["heartbeat_ms"] == 40  # which the file does not set


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "bug"),
    [
        ("isolate", "acknowledged-before-commit"),
        ("isolate-and-kill", "acknowledged-before-commit"),
        ("isolate-and-pause", "endless-lease"),
        ("revoke-and-kill", "stale-credentials"),
    ],
)
def test_one_fault_alone_finds_a_planted_bug(fault, bug, tmp_path):
    (tmp_path / "mine.toml").write_text(f'[[faults]]\nfault = "{fault}"\n')
    status, view = run_file(tmp_path / "mine.toml", tmp_path, "--bug", bug)
    assert (status, view.breaks_guarantee) == (1, True)


@pytest.mark.slow
@pytest.mark.parametrize("path", sorted(EXAMPLES.glob("chaos/*.toml")), ids=lambda path: path.stem)
def test_the_examples_pass(path, tmp_path):
    why = why_unavailable(detect(), ("fuse", "namespaces"))
    if why and path.stem in ("power-loss", "sign-off"):
        pytest.skip(why)
    status, view = run_file(path, tmp_path)
    assert status == 0, (view.run, view.verdict)
    untested = [key for key, count in view.verdict.tested.items() if not count]
    assert untested == UNTESTED.get(path.stem, untested)


@pytest.mark.slow
@pytest.mark.parametrize("bug", BUGS)
def test_the_sign_off_finds_the_bug_of_each_guarantee(bug, tmp_path):
    if why := why_unavailable(detect(), ("fuse",)):
        pytest.skip(why)
    status, view = run_file(EXAMPLES / "chaos/sign-off.toml", tmp_path, "--bug", bug)
    assert status == 1
    if bug == "hung-leader-stays":
        (hang,) = (fault for fault in view.timeline.blows if fault.name == "hang-disk")
        assert hang.outage.seconds > view.verdict.outage.limit_s
    else:
        assert view.breaks_guarantee


@pytest.mark.slow
@pytest.mark.parametrize(
    ("example", "bug"),
    [
        ("crash-during-maintenance", "acknowledged-before-commit"),
        ("isolated-leader", "endless-lease"),
        ("two-cities", "hung-leader-stays"),
    ],
)
def test_a_run_that_misses_a_bug_does_not_claim_its_guarantee(example, bug, tmp_path):
    status, view = run_file(EXAMPLES / f"chaos/{example}.toml", tmp_path, "--bug", bug)
    assert status == 1 or view.verdict.tested[BUGS[bug]] == 0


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
