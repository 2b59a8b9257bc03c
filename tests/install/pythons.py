"""Finds Python interpreters and creates virtual environments for them."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

import pytest

ROOT: Final = Path(__file__).parents[2]
FOR_OPENCTP: Final = "3.12"  # its wrapper crashes on later versions
# Compile modules on first import and cache them, which takes a tenth of the time of compiling them all.
ENVIRON: Final = {
    name: value
    for name, value in os.environ.items()
    if name not in ("PYTHONPATH", "PYTHONDONTWRITEBYTECODE") and not name.startswith("QAEXCHANGE_")
} | {"QAEXCHANGE_COMPILED": "no"}


class NotHere(Exception):
    """A program is unavailable on this machine."""


def find(*versions: str) -> Path:
    """Return the first of these Python versions that this machine has. Skips the test if it has none."""
    for version in versions:
        for folder in (Path(sys.executable).parent, *os.get_exec_path()):  # a match may be a shim that does not work
            found = shutil.which(f"python{version}", path=folder)
            if found is not None and _works(Path(found)):
                return Path(found)
    pytest.skip(f"this machine lacks Python {' or '.join(versions)}")


def _works(interpreter: Path) -> bool:
    return subprocess.run([interpreter, "-c", "import ssl, venv"], capture_output=True, check=False).returncode == 0


def run(*command: str | Path, cwd: Path | None = None, timeout_s: float = 600) -> str:
    """Run a command that must succeed, and return its output."""
    done = subprocess.run(command, cwd=cwd, env=ENVIRON, capture_output=True, text=True, timeout=timeout_s, check=False)
    assert done.returncode == 0, f"{command}: {done.returncode}\n{done.stdout[-4000:]}\n{done.stderr[-4000:]}"
    return done.stdout


def uv(*words: str | Path, cwd: Path | None = None) -> bool:
    """Run uv and return True on success. Its shared cache makes it ten times as fast as pip.

    uv ignores pip's settings, so it may fail where pip succeeds.
    """
    program = Path(sys.prefix) / "bin/uv"
    return (
        program.exists() and not subprocess.run((program, *words), cwd=cwd, env=ENVIRON, capture_output=True).returncode
    )


def install(python: Path, *packages: str | Path, constrained: bool = True) -> None:
    """Install packages for a Python."""
    constraints = ("--constraint", ROOT / "constraints.txt") if constrained else ()
    pip_install(python, *constraints, *packages)


def pip_install(python: Path, *arguments: str | Path, cwd: Path | None = None) -> None:
    """Run `pip install` with these arguments for a Python that may lack pip."""
    if uv("pip", "install", "--quiet", "--python", python, *arguments, cwd=cwd):
        return
    folder = python.parent.parent
    run(sys.executable, "-m", "pip", "download", "--quiet", "--no-deps", "--dest", folder, "pip")
    (pip,) = folder.glob("pip-*.whl")
    run(python, pip / "pip", "install", "--quiet", "--no-compile", *arguments, cwd=cwd)


def environment(interpreter: Path, folder: Path, *packages: str | Path, constrained: bool = True) -> Path:
    """Create a virtual environment in `folder` with `packages` installed, and return its bin directory."""
    run(interpreter, "-m", "venv", "--without-pip", folder / "venv")  # Debian ships `ensurepip` separately
    programs = folder / "venv/bin"
    install(programs / "python", *packages, constrained=constrained)
    return programs
