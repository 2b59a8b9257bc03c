"""Log rotation limits a node's output to two files, including output that bypasses logging."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

CHATTY = """
import os, sys, time
from pathlib import Path
from node.host.runtime import log_file

log_file.BYTES_MAX, log_file.CHECK_S = 10_000, 0.001
log_file.start_rotation(Path(sys.argv[1]))
for number in range(200):
    os.write(2, b"a library %07d" % number + b" " * 482 + b"\\n")
    print("the interpreter", flush=True)
    time.sleep(0.002)
print("the end", flush=True)
"""


def test_rotation_keeps_the_latest_output_from_any_source(tmp_path: Path) -> None:
    path = tmp_path / "node.log"
    with path.open("ab") as output:
        subprocess.run([sys.executable, "-c", CHATTY, path], stdout=output, stderr=output, check=True, timeout=100)
    assert {file.name for file in tmp_path.iterdir()} == {"node.log", "node.log.1"}
    assert path.read_text().endswith("the end\n")
    kept = sum(file.stat().st_size for file in tmp_path.iterdir())
    assert 10_000 < kept < 60_000, "of 103 000 bytes"


@pytest.mark.integration
def test_file_that_this_process_does_not_write_is_not_rotated(tmp_path: Path) -> None:
    """This happens when a node is started in a terminal and an older log file exists."""
    path = tmp_path / "node.log"
    path.write_bytes(bytes(20_000))
    subprocess.run([sys.executable, "-c", CHATTY, path], capture_output=True, check=True, timeout=100)
    assert [file.name for file in tmp_path.iterdir()] == ["node.log"] and path.stat().st_size == 20_000
