"""CI leaves a check out only if it has passed on the same sources, and a release never does."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest


@pytest.mark.skipif(sys.platform != "linux", reason="CI runs on Linux")
def test_a_check_is_left_out_only_while_its_sources_stay_as_they_passed(tmp_path):
    def is_left_out(*options, **variables):
        environ = os.environ | {"QAEXCHANGE_EVERY_CHECK": ""} | variables
        return subprocess.run([tmp_path / ".ci/unchanged", "install", *options], env=environ).returncode == 0

    (tmp_path / ".ci").mkdir()
    shutil.copy(Path(__file__).parents[1] / ".ci/unchanged", tmp_path / ".ci")
    (tmp_path / ".ci/passed.tsv").touch()
    (tmp_path / "README.md").write_text("pip install .")
    subprocess.run("git init --quiet && git add README.md", shell=True, cwd=tmp_path, check=True)
    assert not is_left_out()
    is_left_out("--record")
    assert is_left_out()
    assert not is_left_out(QAEXCHANGE_EVERY_CHECK="yes")
    (tmp_path / "unrelated.txt").write_text("notes")
    assert is_left_out()
    (tmp_path / "constraints.txt").write_text("trio==1")
    assert not is_left_out()
