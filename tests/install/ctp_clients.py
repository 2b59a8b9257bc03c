"""Installs CTP clients from their makers' packages."""

from __future__ import annotations

import os
import platform
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from tests.install.pythons import ENVIRON


def cannot(why: str) -> None:
    """Skip the test, unless .ci/run requires it."""
    (pytest.fail if os.environ.get("QAEXCHANGE_CTP_CLIENTS") == "required" else pytest.skip)(why)


def install(folder: Path, *arguments: str | Path, **variables: str) -> None:
    """Install packages without their dependencies, with uv or else with pip."""
    if platform.machine() != "x86_64" or shutil.which("g++") is None:
        cannot("CTP clients need x86-64 and g++")
    uv = (sys.executable, "-m", "uv", "pip", "install", "--python", sys.executable)
    pip = (sys.executable, "-m", "pip", "install", "--retries", "0", "--no-compile")
    for installer in (uv, pip):
        command = (*installer, "--quiet", "--no-deps", "--target", folder, *arguments)
        done = subprocess.run(command, env=ENVIRON | variables, capture_output=True, text=True, check=False)
        if not done.returncode:
            return
    cannot(f"pip cannot install {arguments}: {done.stderr.strip()[-300:]}")


def install_vnpy_ctp(folder: Path) -> None:
    """Build vn.py's gateway, whose package has only sources for Linux.

    Without optimisation and with the oldest pybind11 that it allows, that takes a quarter of the time.
    """
    compiler, constraints = folder.with_name("unoptimised-g++"), folder.with_name("build-constraints.txt")
    compiler.write_text('#!/bin/sh\nexec g++ "$@" -O0\n')  # after the package's own -O3
    compiler.chmod(0o755)
    constraints.write_text("pybind11==2.13.6\n")
    variables = {"CXX": str(compiler), "UV_BUILD_CONSTRAINT": str(constraints), "PIP_CONSTRAINT": str(constraints)}
    # The setting keeps this build apart from an ordinary one in uv's cache.
    install(folder, "--config-settings", "setup-args=-Doptimization=0", "vnpy_ctp==6.7.11.4", **variables)
