"""Compiles the exchange to native code with mypyc. This takes a few minutes and 0.5 GB, once per release.

Building a wheel and `service install` store a build in the package (`bundle`). A node that runs interpreted, as after
an editable install, compiles in a background process at idle priority, and uses the build from its next start.
`qaexchange compile` builds immediately. A build is discarded if its outputs in the self-test differ from those of the
interpreted code.
"""

from __future__ import annotations

import logging
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final, NoReturn

import trio

from node.host import cores
from node.host.errors import OperatorError
from node.host.native import loader as native_loader
from node.host.native.toolchain import missing_tool
from node.host.runtime import parent_watch
from storage import system

log = logging.getLogger(__name__)

START_DELAY_S: Final = 60.0  # a node that exits sooner would not benefit from a build
JOBS_MAX: Final = 4  # each C compiler takes memory
KEPT_MAX: Final = 4  # builds per user, for different releases and Python versions
WAITING: Final = "compilation starts in the background within a minute"
COMPILING: Final = "compiling in the background for the next start, which takes a few minutes"
DONE: Final = "compilation finished after this node started; the next start will use the compiled code"
OUTPUT_CHARACTERS_MAX: Final = 500  # characters of compiler output in the node's log
LIFELINE: Final = "--lifeline"  # option of `main`: stop when its standard input closes


class CompilingError(OperatorError):
    """Compiling the exchange to native code failed. The message gives the reason."""


def log_of(build: Path) -> Path:
    """Return the path of the file that records why a background build failed."""
    return build.with_name(f"{build.name}.log")


def make(*, jobs: int | None = None) -> Path:
    """Return the directory of the exchange's native build, compiling it first if needed (see `compile_into`).

    Raises CompilingError or OSError.
    """
    if native_loader.is_current(native_loader.BUNDLED):
        return native_loader.BUNDLED
    build = native_loader.build_of()
    build.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    with _cache_lock(build.parent):
        with suppress(OSError):
            native_loader.verify(build)
            return build
        if lack := missing_tool():
            raise CompilingError(lack)
        for unfinished in build.parent.glob("tmp*"):  # left by a killed process
            shutil.rmtree(unfinished, ignore_errors=True)
        with tempfile.TemporaryDirectory(dir=build.parent) as folder:
            made = compile_into(Path(folder), jobs=jobs)
            _check(made)
            if native_loader.build_of() != build:
                raise CompilingError("the source files changed during the build")
            made.chmod(0o700)
            _sync(*made.rglob("*"), made)
            shutil.rmtree(build, ignore_errors=True)  # remove a damaged build
            system.rename(made, build)
            _sync(build.parent)
        _drop_old(build.parent)
    return build


def bundle() -> None:
    """Store a build inside the package, where every user's nodes find it. It is copied from this user's cache if
    possible, and compiled otherwise.

    Raises CompilingError or OSError.
    """
    bundled = native_loader.BUNDLED
    if not os.access(bundled.parent, os.W_OK):  # fail now, not after minutes
        raise CompilingError(f"this user cannot write to {bundled.parent}")
    with tempfile.TemporaryDirectory() as folder:
        made = _cached()
        if made is None:
            if lack := missing_tool():
                raise CompilingError(lack)
            made = compile_into(Path(folder))
            _check(made)
        shutil.rmtree(bundled, ignore_errors=True)
        shutil.copytree(made, bundled)
    owner = bundled.parent.stat()
    for path in (*bundled.rglob("*"), bundled):
        path.chmod(0o755 if path.is_dir() else 0o644)  # regardless of the umask
        with suppress(OSError):  # after `sudo`, the owner of a clone must still be able to replace the build
            os.chown(path, owner.st_uid, owner.st_gid)


def _cached() -> Path | None:
    """Return the current build in this user's cache, if there is one."""
    with suppress(OSError):
        build = native_loader.build_of()
        if native_loader.is_trusted(build) and native_loader.is_current(build):
            return build
    return None


def compile_into(
    folder: Path, *, optimised: bool = True, edit: Callable[[Path], None] | None = None, jobs: int | None = None
) -> Path:
    """Compile the installed sources and return the build directory. Raises CompilingError.

    `optimised` affects only the C compiler. Without it, the build behaves the same, runs slower and compiles
    sooner. `edit` may change the copy of the sources in the directory that it is given. `jobs` is the number of C
    files to compile at once; by default, one per core.
    """
    source = folder / "source"
    package = source / native_loader.PACKAGE.replace(".", "/")
    shutil.copytree(native_loader.SOURCES, package, ignore=shutil.ignore_patterns("__pycache__"))
    for file in map(Path, map(native_loader.source_of, native_loader.OTHER_MODULES)):
        (source / file.parent).mkdir(parents=True, exist_ok=True)
        shutil.copy(native_loader.locate(file.as_posix()), source / file)
        for parent in file.parents[:-1]:
            (source / parent / "__init__.py").touch()
    (source / "mypy.ini").write_text(_MYPY_SETTINGS)
    if edit is not None:
        edit(source)
    jobs = jobs or min(cores.available(), JOBS_MAX)
    command = [sys.executable, "-P", "-c", _COMPILE, "1" if optimised else "0", str(jobs), str(folder)]
    _run([*command, *map(native_loader.source_of, native_loader.ALL_MODULES)], source)
    build = folder / "build"
    (build / native_loader.MANIFEST).write_bytes(native_loader.manifest_of(build))
    (build / native_loader.LIBRT).write_text("{} {}".format(*native_loader.librt_versions()), "ascii")
    return build


def _sync(*paths: Path) -> None:
    for path in paths:
        descriptor = os.open(path, os.O_RDONLY)
        try:
            system.os.fsync(descriptor)
        finally:
            os.close(descriptor)


_MYPY_SETTINGS: Final = """
[mypy]
ignore_missing_imports = True
[mypy-api.*,consensus.*,node.*,qaexchange.*,storage.*]
follow_imports = skip
[mypy-node.exchange.*]
follow_imports = normal
"""

_COMPILE: Final = """
import sys
from concurrent.futures import ThreadPoolExecutor
from mypyc.build import mypycify
from setuptools import setup
from setuptools.command.build_ext import build_ext
level, jobs, folder, *files = sys.argv[1:]
class BuildInPool(build_ext):  # setuptools compiles the files of one extension one by one
    def build_extensions(self):
        compile_files = self.compiler.compile
        def compile_in_pool(sources, **options):
            with ThreadPoolExecutor(int(jobs)) as pool:
                return list(pool.map(lambda source: compile_files([source], **options)[0], sources))
        self.compiler.compile = compile_in_pool
        super().build_extensions()
modules = mypycify(files, opt_level=level, debug_level="0", multi_file=True, target_dir=f"{folder}/c")
for module in modules:
    module.extra_compile_args = [*module.extra_compile_args, "-fno-semantic-interposition"]  # allows inlining
places = ["--build-lib", f"{folder}/build", "--build-temp", f"{folder}/objects"]
arguments = ["--quiet", "build_ext", *places]
setup(name="exchange", ext_modules=modules, cmdclass={"build_ext": BuildInPool}, script_args=arguments)
"""

_TRY: Final = """
from node.host.native import loader
print(loader.use())
from node.ops.self_test import digest
print(digest())
"""


def _check(build: Path) -> None:
    command, root = [sys.executable, "-c", _TRY], native_loader.SOURCES.parents[1]
    found = [_run(command, root, {native_loader.SWITCH: use}).split() for use in (str(build), "no")]
    if found[0][0] != "True" or found[0][1] != found[1][1]:
        raise CompilingError("the compiled exchange reached a different state than the interpreted one")


def _run(command: list[str], directory: Path, environ: Mapping[str, str] | None = None) -> str:
    """Run a command and return its output. Raises CompilingError."""
    done = subprocess.run(  # noqa: S603 (our own interpreter)
        command,
        cwd=directory,
        env={**os.environ, **(environ or {})},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        raise CompilingError(f"compilation failed: {(done.stdout + done.stderr).strip()}")
    return done.stdout


@contextmanager
def _cache_lock(directory: Path) -> Iterator[None]:
    """Lock the cache directory of native builds, because all nodes on one machine try to compile at the same time."""
    with (directory / "lock").open("w") as lock:
        system.lock(lock.fileno(), wait=True)
        yield


def _drop_old(directory: Path) -> None:
    builds = sorted((path for path in directory.iterdir() if path.is_dir()), key=lambda path: path.stat().st_mtime)
    for path in builds[:-KEPT_MAX]:
        shutil.rmtree(path, ignore_errors=True)


async def run() -> None:
    """Compile the exchange in the background if this node runs it as interpreted Python, for use at the next start."""
    if not native_loader.why_not() or native_loader.switched_off():
        return
    if os.sep in os.environ.get(native_loader.SWITCH, ""):  # the next start would not use a build from the cache
        log.warning("running the exchange interpreted: %s", native_loader.why_not())
        return
    lack = missing_tool() if sys.platform == "linux" else "nodes compile it only on Linux"
    if lack:
        native_loader.note(lack)
        log.info("running the exchange interpreted, which makes orders slower: %s", lack)
        return
    native_loader.note(f"{native_loader.why_not()}; {WAITING}")
    await trio.sleep(START_DELAY_S)
    native_loader.note(COMPILING)
    try:
        done = await _run_main()
    except OSError as error:
        native_loader.note(str(error))
    else:
        native_loader.note(done.stderr.decode(errors="replace").strip() if done.returncode else DONE)
    log.info("running the exchange interpreted: %s", native_loader.why_not())


async def _run_main() -> subprocess.CompletedProcess[bytes]:
    """Run `main` in a process that ends with this node, even if the node is killed. Raises OSError."""
    reading, writing = os.pipe()
    try:
        return await trio.run_process(
            [sys.executable, "-P", "-m", "node.host.native.build", LIFELINE],
            stdin=reading,
            check=False,
            capture_stdout=True,
            capture_stderr=True,
            process_group=0,
            deliver_cancel=_terminate,
        )
    finally:
        os.close(reading)
        os.close(writing)


async def _terminate(process: trio.Process) -> None:
    """Terminate the build process and its children."""
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGTERM)


def _stop(*_: object) -> NoReturn:
    """Terminate the compiler's processes, then unwind, so that partial files are removed."""
    signal.signal(signal.SIGTERM, signal.SIG_IGN)
    if os.getpgrp() == os.getpid():
        os.killpg(0, signal.SIGTERM)
    raise KeyboardInterrupt


def main() -> int:
    """Compile the exchange to native code on one core at idle CPU priority, unless an earlier attempt failed."""
    signal.signal(signal.SIGTERM, _stop)
    if LIFELINE in sys.argv:
        parent_watch.exit_with_parent()
    with suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    try:
        failed = log_of(native_loader.build_of())
        if failed.exists():
            raise CompilingError(f"an earlier compilation failed (see {failed}); run `qaexchange compile` to retry")
        try:
            make(jobs=1)
        except CompilingError as error:
            failed.write_text(str(error), "utf-8")
            raise
    except (CompilingError, OSError) as error:
        print(str(error)[-OUTPUT_CHARACTERS_MAX:], file=sys.stderr)  # noqa: T201
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    raise SystemExit(main())
