from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.install.pythons import ROOT, environment, find, run, uv
from tests.install.sharing import place_of_the_run, shared


@dataclass(frozen=True)
class Wheels:
    """The two distributions, built in isolated environments from the files tracked by git."""

    exchange: Path
    client: Path


@pytest.fixture(scope="session")
def registry(tmp_path_factory: pytest.TempPathFactory) -> None:
    """Check that a package registry is reachable, which these tests require."""
    asked = (sys.executable, "-m", "pip", "download", "--no-deps", "--retries", "0", "--dest")
    done = subprocess.run(
        [*asked, tmp_path_factory.mktemp("asked"), "pip"], capture_output=True, text=True, check=False
    )
    if done.returncode:
        pytest.skip(f"pip cannot download packages: {done.stderr.strip()[-300:]}")


@pytest.fixture(scope="session")
def wheels(registry: None, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Wheels]:
    with shared(place_of_the_run(tmp_path_factory) / "wheels", _build) as folder:
        (exchange,) = folder.glob("qaexchange-*.whl")
        (client,) = folder.glob("qaexchange_client-*.whl")
        yield Wheels(exchange, client)


def _build(folder: Path) -> None:
    """Build from a copy of the working tree, including uncommitted changes."""
    repository = folder / "repository"
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        check=True,
    )
    for name in filter(None, listed.stdout.decode().split("\0")):
        source = ROOT / name
        if source.exists():
            target = repository / name
            target.parent.mkdir(parents=True, exist_ok=True)
            target.symlink_to(source.readlink()) if source.is_symlink() else target.write_bytes(source.read_bytes())
    git = ("git", "-C", repository, "-c", "user.name=test", "-c", "user.email=test@localhost")
    run("git", "init", "--quiet", repository)
    run(*git, "add", "--all")
    run(*git, "commit", "--quiet", "--message", "As it is")
    for part in ("", "api/client"):
        if not uv("build", "--quiet", "--wheel", "--out-dir", folder, repository / part):
            url = f"git+file://{repository}" + (f"#subdirectory={part}" if part else "")
            run(sys.executable, "-m", "pip", "wheel", "--quiet", "--no-deps", "--wheel-dir", folder, url)


@pytest.fixture(scope="session")
def older_python(registry: None) -> Path:
    """A Python that the client and the last release support."""
    return find("3.11", "3.12", "3.13")


@pytest.fixture(scope="session")
def installed(wheels: Wheels, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """The bin directory of a new virtual environment with the exchange installed."""

    def make(folder: Path) -> None:
        programs = environment(Path(sys.executable), folder, wheels.exchange, "pytest")
        # compile once, instead of in three nodes at the same time
        run(programs / "python", "-c", "import node.server.app, node.cli.operations.up")

    with shared(place_of_the_run(tmp_path_factory) / "installed", make) as folder:
        yield folder / "venv/bin"
