"""The address that `up` prints answers whatever its terminal does."""

import os
import pty
import re
import subprocess
import termios
import time
from contextlib import suppress

import httpx
import pytest

from node.local.cluster import LocalCluster


@pytest.mark.integration
@pytest.mark.parametrize("options", [[], ["--plain"]], ids=["table", "plain"])
def test_the_address_answers_while_the_terminal_is_paused(tmp_path, qaexchange, options):
    config = LocalCluster.temporary(tmp_path, nodes=1).config
    command = [qaexchange, "up", "--no-demo", "--config", str(config.path), *options]
    screen, terminal = pty.openpty()
    with subprocess.Popen(command, stdout=terminal, stderr=terminal, env=os.environ | {"TERM": "xterm"}) as up:
        os.close(terminal)
        shown = b""
        try:
            while b"CTP programs" not in shown:
                shown += os.read(screen, 65_536)
            address = re.search(rb"Open (http\S+)", shown)[1].decode()
            os.write(screen, termios.tcgetattr(screen)[6][termios.VSTOP])
            for _ in range(3):  # the status is shown every second
                time.sleep(1)
                assert httpx.get(f"{address}/api/cluster", timeout=30, trust_env=False).status_code == 200
        finally:
            up.terminate()
            os.write(screen, termios.tcgetattr(screen)[6][termios.VSTART])
            with suppress(OSError):  # a terminal reports its end as an error
                while chunk := os.read(screen, 65_536):
                    shown += chunk
            os.close(screen)
    assert up.returncode == 0
    assert b"Stopped." in shown
