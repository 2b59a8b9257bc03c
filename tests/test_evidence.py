"""A failed test leaves its error and its nodes' logs, although the temporary folders are deleted."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

TESTS = """
def test_that_passes():
    pass

def test_that_fails(tmp_path):
    (tmp_path / "n1").mkdir()
    (tmp_path / "n1/node.log").write_text("started\\n" + "following\\n" * 50 + "lost the election\\n")
    assert 1 + 1 == 3, "the sum is wrong"
"""


@pytest.mark.integration
def test_a_failure_is_summarised_and_its_logs_are_kept(tmp_path):
    (tmp_path / "test_sums.py").write_text(TESTS)
    (tmp_path / "test_broken.py").write_text("import no_such_module")
    (evidence := tmp_path / "evidence").mkdir()
    environ = os.environ | {"QAEXCHANGE_EVIDENCE": str(evidence), "PYTHONPATH": str(Path(__file__).parents[1])}
    del environ["PYTEST_CURRENT_TEST"]
    options = ("-p", "tests.evidence", "-p", "no:schemathesis", "-n", "1", "--basetemp", tmp_path / "temporary")
    done = subprocess.run([sys.executable, "-m", "pytest", *options], cwd=tmp_path, env=environ, capture_output=True)
    assert done.returncode == 1, done.stdout

    summary = (evidence / "failures.txt").read_text()
    for words in ("test_sums.py::test_that_fails", "the sum is wrong", "lost the election", "no_such_module"):
        assert words in summary
    assert "started" not in summary and "test_that_passes" not in summary
    (log,) = evidence.glob("*/*node.log")
    assert log.read_text().startswith("started")
