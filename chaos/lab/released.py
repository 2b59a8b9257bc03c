"""Earlier releases, extracted from the checkout's git history so that they can run beside this one.

`tests/released/VERSION/COMMIT` names each release's commit. They use the current interpreter, and
most of its packages.
"""

from __future__ import annotations

import io
import os
import subprocess
import sys
import tarfile
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from storage.release import RELEASE

CHECKOUT: Final = Path(__file__).resolve().parents[2]
NAMED: Final = CHECKOUT / "tests/released"
PACKAGES: Final = ("api", "chaos", "consensus", "node", "storage")
OWN_PACKAGES: Final = ("hypercorn", "sqlglot", "typer")  # the last release does not work with our versions of these
CONFIG: Final = "cluster.toml"
PATH: Final = "PYTHONPATH"


class NoRelease(Exception):
    """An earlier release is unavailable. The message gives the reason."""


def versions() -> list[str]:
    """Return the versions of the recorded releases, oldest first. The last may be the current one."""
    found = [path.parent.name for path in NAMED.glob("*/COMMIT")]
    return sorted(found, key=lambda version: [int(part) for part in version.split(".")])


def previous() -> str:
    """Return the release from which a cluster upgrades to this one node by node."""
    return [version for version in versions() if version != RELEASE][-1]


def why_not() -> str:
    """Return the reason why an earlier qaexchange release cannot be extracted from git, or an empty string if it
    can.
    """
    known = versions()
    if not known:
        return "earlier releases come from git history, so this needs a git checkout, not an installed package"
    if find_spec("zstandard") is None:
        return "the last release needs the package zstandard: pip install -c constraints.txt -e '.[dev]'"
    try:
        for version in known:
            _git("cat-file", "-e", f"{_commit(version)}^{{commit}}")
    except NoRelease as error:
        return f"{error}; run `git fetch --unshallow` to get the whole history"
    return ""


def unpack(version: str, into: Path) -> Path:
    """Extract a release or git revision into a new directory under `into` and return its path. Raises NoRelease."""
    program = into / version
    extract(version, (*PACKAGES, CONFIG), program)
    for client in ("api/client/src/qaexchange", "api/client/_qaexchange"):  # the second is its place until 0.11.0
        if (program / client).is_dir():
            (program / "qaexchange").symlink_to(client)
    if version == previous():
        _install_own_packages(version, program)
    # Compile once here, or every node would do it at its first start.
    folders = [str(program / package) for package in PACKAGES]
    subprocess.run([sys.executable, "-P", "-m", "compileall", "-q", *folders], check=True)  # noqa: S603 (our own interpreter)
    return program


def _install_own_packages(version: str, program: Path) -> None:
    extract(version, ["constraints.txt"], program)
    options = (
        "--python",
        sys.executable,
        "--no-deps",
        "--target",
        program,
        "--constraint",
        program / "constraints.txt",
    )
    command = (sys.executable, "-m", "uv", "pip", "install", *options, *OWN_PACKAGES)
    done = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603 (words of ours)
    if done.returncode:
        raise NoRelease(f"cannot install the packages of {version}: {done.stderr.strip()}")


def extract(version: str, paths: Sequence[str], into: Path) -> None:
    """Extract files and folders of a release or git revision. Raises NoRelease."""
    with tarfile.open(fileobj=io.BytesIO(_git("archive", _commit(version), *paths))) as archive:
        archive.extractall(into, filter="data")


def config_text(version: str) -> str:
    """Return the `cluster.toml` that came with a release. Raises NoRelease."""
    return _git("show", f"{_commit(version)}:{CONFIG}").decode()


def environ(program: Path) -> dict[str, str]:
    """Return the environment that makes Python import the extracted release instead of the installed one."""
    path = os.environ.get(PATH)
    return {PATH: os.pathsep.join([str(program), *([path] if path else [])])}


def _commit(version: str) -> str:
    named = NAMED / version / "COMMIT"
    return named.read_text("utf-8").strip() if named.exists() else version


def _git(*words: str) -> bytes:
    command: Sequence[str] = ["git", "-C", str(CHECKOUT), *words]
    try:
        return subprocess.run(command, capture_output=True, check=True).stdout  # noqa: S603 (words of ours)
    except OSError as error:
        raise NoRelease(f"git cannot be run: {error.strerror}") from error
    except subprocess.CalledProcessError as error:
        stderr_lines = error.stderr.decode(errors="replace").strip().splitlines()
        raise NoRelease(
            f"git {words[0]}: {stderr_lines[-1] if stderr_lines else f'exit status {error.returncode}'}"
        ) from error
