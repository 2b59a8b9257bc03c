"""The shipped file for ssh and systemd, on separate hosts."""

from pathlib import Path

import pytest

from chaos.lab import network
from chaos.records import directory
from tests.chaos.ssh_hosts import NAMES, SSHD, running_hosts

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]

SHIPPED = Path(__file__).parents[2] / "examples/chaos/attach/ssh.toml"


def run_shipped_file(tmp_path, bug="", only=""):
    if why := network.why_not():
        pytest.skip(why)
    if SSHD is None:
        pytest.skip("sshd is missing; .ci/run installs it")
    file = tmp_path / "ssh.toml"
    settings = "pause_ms = 40\nmax_recovery = 30\n"  # a light load, and a short wait for a node that a bug has stopped
    top, *faults = SHIPPED.read_text("utf-8").split("[[faults]]")
    if only:
        faults = [fault for fault in faults if f'name = "{only}"' in fault]
    file.write_text("[[faults]]".join([settings + top, *faults]))
    with running_hosts(tmp_path, bug) as hosts:
        done = hosts.attach(file)
        print(done.stdout)
        assert [hosts.firewall(name) for name in NAMES] == ["", "", ""]
    run = directory.load_run(tmp_path / "run")
    if run.unhealed:  # attach cannot tell a fault that is still active from a node that the bug has stopped
        assert bug and run.stuck
        assert "Its heal succeeded" in run.unhealed and "not running" in run.unhealed
    return done.returncode, directory.load_verdict(tmp_path / "run")


def test_a_correct_cluster_passes(tmp_path):
    status, verdict = run_shipped_file(tmp_path)
    assert status == 0
    assert verdict.not_run == ["fix", "crowds", "greedy"]
    assert verdict.outage.longest is not None
    assert verdict.tested["commit"] and verdict.tested["catch-up"]
    assert (verdict.tested["power-cut"], verdict.tested["hung-leader"]) == (0, None)


def test_the_partition_finds_an_acknowledgement_before_the_commit(tmp_path):
    status, verdict = run_shipped_file(tmp_path, "acknowledged-before-commit", only="partition")
    assert status == 1
    assert any("but is missing" in violation.message for violation in verdict.violations), verdict.violations


def test_an_acknowledgement_before_the_commit_is_found_or_called_untested(tmp_path):
    """The bug can stop a node before the partition. The run must then fail, and claim no test that it missed."""
    status, verdict = run_shipped_file(tmp_path, "acknowledged-before-commit")
    assert status == 1
    if not verdict.violations:
        assert directory.load_run(tmp_path / "run").stuck
        assert verdict.tested["commit"] == 0


def test_a_skipped_request_record_is_found_or_called_untested(tmp_path):
    """Whether a fault meets a committed request before its response is a matter of chance."""
    status, verdict = run_shipped_file(tmp_path, "skipped-request-record")
    if verdict.violations:
        assert status == 1
    else:
        assert (status, verdict.tested["retry"]) == (0, 0)
