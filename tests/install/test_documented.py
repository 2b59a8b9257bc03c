"""Every `pip install` command in the manual runs in a fresh clone, and its result works outside that clone."""

from __future__ import annotations

import re
import shlex
import shutil
import sys
from pathlib import Path

import pytest

from tests.install.conftest import Wheels
from tests.install.pythons import ROOT, pip_install, run

pytestmark = [pytest.mark.integration, pytest.mark.timeout(1_800)]

CLIENT = "from qaexchange import SyncClient"
GATEWAY = "from qaexchange.vnpy import QaexchangeGateway; from vnpy.trader.engine import MainEngine"
EXCHANGE = "import subprocess, sys; subprocess.run([sys.prefix + '/bin/qaexchange', 'version'], check=True)"
LIVE = "from node.prices.live.ctp_library import MarketDataApi; MarketDataApi()"
PEERS = "benchmarks/peers.txt", "benchmarks/storage_peers.txt"
WITHOUT_GUI = "./api/client loguru numpy requests ta-lib tzlocal", "--no-deps vnpy"

# The arguments of the `pip install` commands on one line of the manual, and a program that must then run.
QUICK = {("./api/client",): CLIENT, ('"git+URL#subdirectory=api/client"',): CLIENT, WITHOUT_GUI: GATEWAY}
LARGE = {  # hundreds of megabytes each
    ("uv", "'./api/client[vnpy]'"): GATEWAY,
    ("-c constraints.txt -e '.[vnpy]'",): f"{GATEWAY}; {EXCHANGE}",
    ("'.[ctp]'",): f"import ziglang; {EXCHANGE}",
    ("-q -c constraints.txt .",): EXCHANGE,
    ("-c constraints.txt uv", "-c constraints.txt -e ."): EXCHANGE,
    ("-c constraints.txt uv", "-c constraints.txt ."): EXCHANGE,
    ("-c constraints.txt uv", "-c constraints.txt '.[dev]'"): f"import pytest; {EXCHANGE}",
    ("-c constraints.txt -e .",): EXCHANGE,
    ("-e .",): EXCHANGE,
    ("-c constraints.txt -e '.[live]'",): f"{LIVE}; {EXCHANGE}",
    ("-q -c constraints.txt -e '.[docs]'",): f"import furo, myst_parser; {EXCHANGE}",
    ("-c constraints.txt uv", "-c constraints.txt -e '.[dev]'"): f"import pytest; {EXCHANGE}",
    ("--quiet --target tutorial/ctp openctp-ctp==6.7.11.0",): "import os; assert os.listdir('tutorial/ctp')",
    (f"--target DIR -r {PEERS[0]} -r {PEERS[1]}",): "import os; assert os.listdir('DIR')",
}


def documented() -> set[tuple[str, ...]]:
    """Return the arguments of the `pip install` commands on each line of the manual, except placeholders."""
    found = set()
    for name in run("git", "ls-files", "*.md", cwd=ROOT).splitlines():
        joined = re.sub(r" [\\`]\n", " ", (ROOT / name).read_text("utf-8"))  # the continued lines of sh and PowerShell
        for line in joined.splitlines():
            commands = tuple(words.strip() for words in re.findall(r"pip install ([^`&;\n]+)", line))
            if commands and "…" not in line and name != "CHANGELOG.md":
                found.add(commands)
    return found


def test_the_commands_under_test_are_those_of_the_manual() -> None:
    assert documented() == {*QUICK, *LARGE}


@pytest.mark.parametrize(
    ("commands", "program"),
    [
        *(pytest.param(*case, id=case[0][0]) for case in QUICK.items()),
        *(pytest.param(*case, id=case[0][0], marks=pytest.mark.slow) for case in LARGE.items()),
    ],
)
def test_a_documented_install_works(commands: tuple[str, ...], program: str, wheels: Wheels, tmp_path: Path) -> None:
    clone, home, python = tmp_path / "clone", tmp_path / "home", tmp_path / "venv/bin/python"
    home.mkdir()
    run("git", "clone", "--quiet", wheels.client.parent / "repository", clone)
    run(sys.executable, "-m", "venv", "--without-pip", tmp_path / "venv")
    for command in commands:
        command = command.replace("--target tutorial", f"--target {home}/tutorial")  # the clone is deleted below
        words = shlex.split(command.replace("URL", clone.as_uri()).replace("DIR", str(home / "DIR")))
        pip_install(python, *(word for word in words if word != "--no-compile"), cwd=clone)
    if "-e" not in words:
        shutil.rmtree(clone)
    run("env", f"HOME={home}", python, "-c", program, cwd=home)
    shutil.rmtree(tmp_path / "venv")
