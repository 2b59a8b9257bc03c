"""`timeout` and systemd end a command with SIGTERM. An unfinished backup can take gigabytes."""

import subprocess
import sys

PROGRAM = """
import signal, sys
from pathlib import Path
from node import cli
from node.backup import restore

def terminated_restore(words):
    restore._build_atomically(Path(words[1]), lambda folder: signal.raise_signal(signal.SIGTERM))

cli._run = terminated_restore
sys.exit(cli.main())
"""


def test_a_terminated_restore_leaves_no_files(tmp_path):
    done = subprocess.run([sys.executable, "-c", PROGRAM, "restore", tmp_path / "new"], check=False)
    assert done.returncode == 130
    assert not list(tmp_path.iterdir())
