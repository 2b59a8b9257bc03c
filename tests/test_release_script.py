"""`.ci/release` records each step, resumes after a failure, and accepts only the listed skips."""

import os
import re
import subprocess
import sys

import pytest

from tests.test_repository import ROOT

pytestmark = pytest.mark.integration

SKIPPING = """
import pytest

@pytest.mark.parametrize("reason", ["too slow for CI", "the download failed"])
def test_skips(reason):
    pytest.skip(reason)
"""


@pytest.mark.parametrize(("setting", "summary"), [("", "2 skipped"), ("listed", "1 failed, 1 skipped")])
def test_only_a_release_fails_on_an_unlisted_skip(tmp_path, setting, summary):
    (tmp_path / "test_it.py").write_text(SKIPPING)
    settings = {"QAEXCHANGE_SKIPS": setting, "PYTHONPATH": str(ROOT), "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"}
    command = [sys.executable, "-m", "pytest", "-q", "-p", "tests.skips"]
    done = subprocess.run(command, cwd=tmp_path, env=os.environ | settings, capture_output=True, text=True)
    assert done.stdout.splitlines()[-1].startswith(summary)


def test_a_run_repeats_failed_steps_and_repeats_ci_after_a_change_of_code(tmp_path):
    def commit(name, text):
        file = tmp_path / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(text)
        file.chmod(0o755)
        git = ["git", "-C", tmp_path, "-c", "user.name=test", "-c", "user.email=test@localhost"]
        subprocess.run([*git, "add", "--all"], check=True)
        subprocess.run([*git, "commit", "--quiet", "--message", name], check=True)

    def release(*steps):
        done = subprocess.run([tmp_path / ".ci/release", *steps], capture_output=True, text=True)
        return done.returncode, re.findall(r"Release step '(\w+)'", done.stdout)

    subprocess.run(["git", "init", "--quiet", tmp_path], check=True)
    script = (ROOT / ".ci/release").read_text()
    commit(".ci/release", re.sub(r"all_steps=\(.*\)", "all_steps=(ci clocks upgrade)", script))
    commit(".ci/results.tsv", "")
    commit(".ci/install", "#!/bin/sh\n")
    commit("storage/release.py", 'RELEASE: Final = "1.0.0"\n')
    commit(".ci/run", '#!/bin/sh\n[ "$3" != "2027-02-08 10:00" ]\n')  # only the first clock fails
    assert release() == (1, ["ci", "clocks", "upgrade"])
    assert release() == (1, ["clocks"])
    commit(".ci/run", "#!/bin/sh\n")
    assert release() == (0, ["ci", "clocks"])
    commit("README.md", "New figures")
    assert release() == (0, [])
    assert release("upgrade") == (0, ["upgrade"])
    assert release("upgarde") == (2, [])
    commit("storage/release.py", 'RELEASE: Final = "1.1.0"\n')
    assert release() == (0, ["ci", "clocks", "upgrade"])
