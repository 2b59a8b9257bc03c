"""Installs and runs the published `tqsdk` packages for Python and JavaScript."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec
import trio

from node.cli.trading.tqsdk import VENDOR_GUARD
from node.ops.local.tqsdk_settings import variables
from tests.install.pythons import ENVIRON, environment, install

PROGRAMS = Path(__file__).parent / "programs"
PYTHON_VERSIONS = ("3.8.9", "3.10.4")  # the oldest version in common use, and the latest
NODE_PACKAGES = ("tqsdk@1.3.1", "ws@8")
PATIENCE_S = 250  # generous, for a busy machine and for clients that reconnect slowly
# From 19:00 to 19:30 China time, TqSdk takes its first lost connection for its vendor's maintenance, and raises.
NO_MAINTENANCE = """
import datetime, tqsdk.connect
tqsdk.connect._cst_now = lambda: datetime.datetime(2027, 1, 4, 12)
"""


class NotHere(Exception):
    """A package is unavailable on this machine."""


def install_python(folder: Path) -> None:
    """Install both versions side by side in one environment, since they have the same dependencies."""
    *others, newest = PYTHON_VERSIONS
    try:
        programs = environment(Path(sys.executable), folder, f"tqsdk=={newest}")
        for version in others:
            install(programs / "python", "--no-deps", "--target", folder / version, f"tqsdk=={version}")
    except AssertionError as problem:
        raise NotHere(str(problem)[-300:]) from None


def install_javascript(folder: Path) -> None:
    if shutil.which("node") is None or shutil.which("npm") is None:
        raise NotHere("there is no node or no npm")
    options = ("--prefix", folder, "--no-audit", "--no-fund", "--ignore-scripts", "--loglevel", "error")
    done = subprocess.run(("npm", "install", *options, *NODE_PACKAGES), capture_output=True, text=True, check=False)
    if done.returncode:
        raise NotHere(done.stderr.strip()[-300:])


def python(folder: Path, version: str, program: str, *args: str) -> tuple[list[str | Path], dict[str, str]]:
    """Return the command and environment that run a TqSdk program."""
    return [folder / "venv/bin/python", PROGRAMS / program, *args], {"PYTHONPATH": str(folder / version)}


def javascript(folder: Path, program: str, *args: str) -> tuple[list[str | Path], dict[str, str]]:
    return ["node", PROGRAMS / program, *args], {"NODE_PATH": str(folder / "node_modules")}


async def run(command: list[str | Path], environ: dict[str, str], url: str, home: Path) -> Any:
    """Run a program against the exchange at `url`, and return the result on its last output line."""
    return msgspec.json.decode((await output_of(command, environ, url, home)).splitlines()[-1])


async def output_of(command: list[str | Path], environ: dict[str, str], url: str, home: Path) -> bytes:
    """Run a program with TqSdk's variables set to `url` and its vendor's hosts blocked, and return its output."""
    await trio.Path(home).mkdir(exist_ok=True)
    told = {"HOME": str(home), "no_proxy": "*", **variables(url.removeprefix("http://"))}
    if "PYTHONPATH" in environ:
        await trio.Path(home / "sitecustomize.py").write_text(VENDOR_GUARD + NO_MAINTENANCE)
        environ = environ | {"PYTHONPATH": os.pathsep.join((str(home), environ["PYTHONPATH"]))}
    output = home / "output.txt"
    with output.open("wb") as file, trio.move_on_after(PATIENCE_S):
        done = await trio.run_process(
            command, env=ENVIRON | told | environ, cwd=home, stdout=file, stderr=subprocess.STDOUT, check=False
        )
        if done.returncode == 0:
            return output.read_bytes()
    raise AssertionError(f"{command} has not come to its end:\n{output.read_text('utf-8', 'replace')[-6_000:]}")
