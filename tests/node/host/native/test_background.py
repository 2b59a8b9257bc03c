"""A node compiles in the background, reports each step, and leaves no compiler behind."""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from node.host.native import build as native_build
from node.host.native import loader
from node.host.native.toolchain import missing_tool

pytestmark = [pytest.mark.integration, pytest.mark.skipif(bool(missing_tool()), reason="needs a C compiler")]

NODE = """
import trio
from node.host.native import build, loader
loader.BUNDLED = loader.Path("nowhere")
loader.use()
note = loader.note
loader.note = lambda why: (note(why), print(why, flush=True))
build.START_DELAY_S = 0
trio.run(build.run)
"""
# At idle priority the other tests would starve the build, so only record that it asks for that.
SITE = """
import os
os.sched_setscheduler = lambda pid, policy, _: os.environ.update(POLICY=str(policy))
"""
ENDLESS = """
import os, pathlib, subprocess
compiler = subprocess.Popen(["sleep", "300"])
pathlib.Path(os.environ["XDG_CACHE_HOME"], f"{compiler.pid}.{os.environ['POLICY']}.pid").touch()
compiler.wait()
"""


@contextmanager
def node(folder: Path, mypyc: str) -> Iterator[subprocess.Popen[str]]:
    """Run only a node's compilation task, with this code in place of mypyc."""
    (folder / "mypyc.py").write_text(mypyc)
    (folder / "sitecustomize.py").write_text(SITE)
    environ = {name: value for name, value in os.environ.items() if name not in (loader.SWITCH, "CACHE_DIRECTORY")}
    environ |= {"XDG_CACHE_HOME": str(folder), "PYTHONPATH": f"{folder}{os.pathsep}{loader.ROOT}"}
    with subprocess.Popen([sys.executable, "-c", NODE], env=environ, stdout=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def is_running(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except OSError:
        return False


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["stopped", "killed"])
def test_the_compiler_runs_at_idle_priority_and_ends_with_its_node(tmp_path: Path, number: int) -> None:
    with node(tmp_path, ENDLESS) as process:
        wait_until(lambda: list(tmp_path.glob("*.pid")))
        compiler, policy = map(int, next(tmp_path.glob("*.pid")).stem.split("."))
        assert policy == os.SCHED_IDLE and is_running(compiler)
        process.send_signal(number)
        wait_until(lambda: not is_running(compiler))
    # No partial build and no record of a failure remain, so the next start tries again.
    wait_until(lambda: [path.name for path in (tmp_path / "qaexchange/compiled").iterdir()] == ["lock"])


def test_one_file_is_compiled_at_a_time_even_if_idle_priority_is_refused(tmp_path: Path) -> None:
    with node(tmp_path, "import sys; raise SystemExit(f'jobs: {sys.argv[2]}')") as process:
        assert process.communicate()[0].splitlines()[-1] == "compilation failed: jobs: 1"


def test_each_step_and_a_failure_are_reported(tmp_path: Path) -> None:
    with node(tmp_path, "raise SystemExit('out of memory')") as process:
        assert process.communicate()[0].splitlines() == [
            f"it is not compiled yet; {native_build.WAITING}",
            native_build.COMPILING,
            "compilation failed: out of memory",
        ]
