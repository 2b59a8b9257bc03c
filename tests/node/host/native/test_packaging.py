"""A wheel has a native build or says why not, and an editable install does not compile."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
import tomllib
import zipfile
from pathlib import Path

import pytest

from api.rest.pages import DIST
from node.host.native import loader
from node.host.native.hatch_build import BUNDLED, Compile
from node.host.native.toolchain import missing_tool
from tests.install.pythons import ROOT, run

pytestmark = [pytest.mark.integration, pytest.mark.skipif(bool(missing_tool()), reason="needs a C compiler")]

NO_COMPILING = "raise ImportError('the compiler is broken')\n"


@pytest.fixture
def clone(build: Path, tmp_path: Path) -> Path:
    """Copy the sources and the built pages. Any attempt to compile the copy fails at once."""
    clone = tmp_path / "clone"
    for name in run("git", "ls-files", "--cached", "--others", "--exclude-standard", cwd=ROOT).splitlines():
        if (ROOT / name).is_file() and not name.startswith(("tests/", "docs/", "benchmarks/")):
            (clone / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / name, clone / name)
    if DIST.exists():
        shutil.copytree(DIST, clone / "api/web/dist")
    (clone / "node/host/native/build.py").write_text(NO_COMPILING)
    return clone


def call_backend(clone: Path, call: str) -> subprocess.CompletedProcess[str]:
    """Call a function of the project's build backend in this environment, and print its result."""
    backend = tomllib.loads((clone / "pyproject.toml").read_text("utf-8"))["build-system"]["build-backend"]
    code = f"import {backend} as backend; print(backend.{call})"
    done = subprocess.run([sys.executable, "-c", code], cwd=clone, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return done


def test_a_wheel_built_in_isolation_includes_the_current_build(clone: Path, build: Path, tmp_path: Path) -> None:
    """The isolated environment starts without librt, which verifying a build needs."""
    shutil.copytree(build, clone / BUNDLED)
    environ = {name: value for name, value in os.environ.items() if name not in ("XDG_CACHE_HOME", "PYTHONPATH")}
    for command in (["uv", "build", "--wheel", "--out-dir"], ["pip", "wheel", "--no-deps", ".", "--wheel-dir"]):
        done = subprocess.run([sys.executable, "-m", *command, tmp_path], cwd=clone, env=environ, capture_output=True)
        if not done.returncode:  # uv is faster, but ignores pip's settings
            break
    assert done.returncode == 0, done.stderr.decode()
    (wheel,) = tmp_path.glob("*.whl")
    assert not wheel.name.endswith("-any.whl"), done.stderr.decode()
    zipfile.ZipFile(wheel).extractall(tmp_path / "installed")
    assert loader.is_current(tmp_path / "installed" / BUNDLED)


def test_a_wheel_without_a_build_says_why_and_so_does_its_node(clone: Path, build: Path, tmp_path: Path) -> None:
    shutil.rmtree(build)
    done = call_backend(clone, "build_wheel('..')")
    assert "Could not compile the exchange" in done.stderr and "the compiler is broken" in done.stderr
    (wheel,) = tmp_path.glob("*-py3-none-any.whl")
    zipfile.ZipFile(wheel).extractall(tmp_path / "installed")
    code = "from node.host.native import loader; loader.use(); print(loader.why_not())"
    why = subprocess.check_output([sys.executable, "-c", code], cwd=tmp_path / "installed", text=True)
    assert why == "the install could not compile it (ImportError: the compiler is broken)\n"


def test_an_editable_install_neither_compiles_nor_downloads_the_packages_for_it(clone: Path) -> None:
    assert "mypy" in call_backend(clone, "get_requires_for_build_wheel()").stdout
    assert "mypy" not in call_backend(clone, "get_requires_for_build_editable()").stdout
    hook = Compile(str(clone), {}, None, None, str(clone), "wheel")
    build_data = {"artifacts": [], "force_include": {}}
    hook.initialize("editable", build_data)
    assert build_data == {"artifacts": ["/api/web/dist/"], "force_include": {}}  # neither a build nor a failure
