"""The programs that the headline benchmark compares: this checkout and earlier commits, each compiled."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from chaos.lab import released
from node.host.native import loader as native_loader

CHECKOUT: Final = released.CHECKOUT
LAST_RELEASE: Final = released.versions()[-1]
OWN: Final = "own"  # the folder in an extracted release that holds its `benchmarks`


@dataclass(frozen=True, slots=True)
class Build:
    """A source tree. All builds use the current interpreter and its packages."""

    name: str
    root: Path
    compiled: bool

    @property
    def environ(self) -> dict[str, str]:
        """The environment in which Python imports this tree, and `benchmarks` from the checkout."""
        path = os.pathsep.join(dict.fromkeys((str(self.root), str(CHECKOUT))))
        environ = {**os.environ, "PYTHONPATH": path, native_loader.SWITCH: "" if self.compiled else "no"}
        if self.root != CHECKOUT:  # with its own cache it compiles in parallel, and evicts none of the user's builds
            environ["CACHE_DIRECTORY"] = str(native_loader.cache().with_name("benchmarks"))
        return environ

    @property
    def own_environ(self) -> dict[str, str]:
        """Like `environ`, but with the tree's own `benchmarks`. Programs that import private modules need those."""
        environ = self.environ
        environ["PYTHONPATH"] = os.pathsep.join((str(self.root / OWN), environ["PYTHONPATH"]))
        return environ

    def command(self, *words: str) -> list[str]:
        """Return the command line for `qaexchange WORDS`."""
        return [sys.executable, "-P", "-m", "node", *words]


def checkout(compiled: bool) -> Build:
    return Build("this checkout", CHECKOUT, compiled)


def release(revision: str, folder: Path, compiled: bool) -> Build:
    """Extract a release number or git revision into `folder`. Raises NoRelease."""
    root = released.unpack(revision, folder)
    released.extract(revision, ["benchmarks"], root / OWN)
    return Build(revision, root, compiled)


def prepare(builds: Sequence[Build]) -> None:
    """Write each tree's bytecode and compile its exchange, unless that build is cached."""
    packages = [str(build.root / package) for build in builds for package in released.PACKAGES]
    subprocess.run([sys.executable, "-m", "compileall", "-q", "-x", "node_modules", *packages], check=True)
    running = [
        (build, subprocess.Popen(build.command("compile"), env=build.environ, stdout=sys.stderr))
        for build in builds
        if build.compiled
    ]
    failed = [build.name for build, process in running if process.wait()]
    if failed:
        raise SystemExit(f"cannot compile {' and '.join(failed)}; use --interpreted to measure without compiling")
