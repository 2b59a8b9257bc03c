"""The forked `qaexchange` of the tests behaves like the installed executable."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

import pytest

from node.ops.local.cluster import LocalCluster

pytestmark = pytest.mark.integration


def run(program: Path, directory: Path) -> tuple[int, str, str]:
    words = [program, "status", "--config", "nowhere.toml"]
    done = subprocess.run(words, cwd=directory, capture_output=True, text=True, check=False)
    return done.returncode, done.stdout, done.stderr


def test_output_matches_the_installed_executable(qaexchange: Path, tmp_path: Path) -> None:
    reported = run(qaexchange, tmp_path)
    assert reported == run(Path(sys.executable).with_name("qaexchange"), tmp_path)
    assert reported[0] == 2 and "nowhere.toml" in reported[2]


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGKILL])
def test_signals_are_forwarded_and_an_immediate_restart_works(
    number: signal.Signals, qaexchange: Path, tmp_path: Path
) -> None:
    path = LocalCluster.temporary(tmp_path, 1, instruments=[]).config.path
    for _ in range(2):  # the second run reuses the addresses and files
        with subprocess.Popen(
            [qaexchange, "serve", "--node", "n1", "--config", path], stderr=subprocess.PIPE, text=True
        ) as node:
            assert node.stderr is not None
            while " n1 listens " not in (line := node.stderr.readline()):
                assert line, "it ended by itself"
            node.send_signal(number)
            rest = node.stderr.read()
        assert node.returncode == (0 if number == signal.SIGTERM else -number)
        assert rest.endswith("stopped\n") == (number == signal.SIGTERM)
