"""Compiles the library and the loader's hook, caches them, and stamps copies of the library with a CTP version."""

from __future__ import annotations

import hashlib
import os
import platform
import re
import shutil
import struct
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from importlib.util import find_spec
from pathlib import Path
from typing import Final

from api.base import private_cache
from api.ctp.errors import SetupError
from api.ctp.interface.abi import SIDES, abi_of
from qaexchange.user_folders import builds_folder
from storage.system import rename

SOURCES: Final = Path(__file__).parent
MARK: Final = b"qaexchange-ctp-stamp:"  # every copy of our library contains it
COMPILE_TIMEOUT_S: Final = 900  # zig first builds its own C runtime
_STAMP: Final = struct.Struct("24s32s16s16s")  # `stamp` in library.c
_VERSION: Final = re.compile(rb"(?<![0-9.])([0-9]{1,4}\.[0-9]{1,4}\.[0-9]{1,4})_")
_NICE: Final = ("nice",) if shutil.which("nice") else ()  # zig takes minutes, perhaps beside a node
_ZIG: Final = (*_NICE, sys.executable, "-P", "-m", "ziglang", "cc")
_LINUX_OPTIONS: Final = ["-fPIC", "-pthread", "-Wl,-z,nodelete"]


def version_in(library: bytes) -> str | None:
    """Return the CTP version of a vendor's library or a stamped one. Both contain a text like 6.7.11_20250617."""
    found = _VERSION.search(library)
    return found[1].decode() if found else None


def stamped(version: str, *, windows: bool = False) -> bytes:
    """Return the file that replaces both of the vendor's libraries of a CTP version. Raises SetupError."""
    return stamp(library(windows=windows).read_bytes(), version)


def stamp(blank: bytes, version: str) -> bytes:
    """Write a CTP version into a compiled library. Raises SetupError if the version is unknown."""
    roles = [abi_of(version, side).roles.encode() for side in SIDES]
    return blank.replace(_STAMP.pack(MARK, b"", b"", b""), _STAMP.pack(MARK, f"v{version}_qaexchange".encode(), *roles))


def library(*, windows: bool = False) -> Path:
    """Return the library without a version, for this machine or for 64-bit Windows. Raises SetupError."""
    if windows:
        return _compile("library.dll", _compiler(windows=True), ["library.c", "library.def"], ["-lws2_32"])
    return _compile("library.so", _compiler(), ["library.c"], _LINUX_OPTIONS)


def distributable(*, windows: bool) -> Path:
    """Return the library for other people's x86-64 machines. With zig, it runs on old Linux too. Raises SetupError."""
    if windows or not find_spec("ziglang"):
        return library(windows=windows)
    return _compile("portable.so", [*_ZIG, "-target", "x86_64-linux-gnu.2.17"], ["library.c"], _LINUX_OPTIONS)


def can_distribute(*, windows: bool) -> bool:
    """Return true if `distributable` has a compiler."""
    try:
        _compiler(windows=windows)
    except SetupError:
        return False
    return windows or platform.machine() == "x86_64" or find_spec("ziglang") is not None


def hook() -> Path:
    """Return the audit hook for the Linux loader. Raises SetupError."""
    return _compile("redirect.so", _compiler(), ["redirect.c"], ["-fPIC"])


def cache_dir() -> Path:
    """Return the directory of the built files, creating it if necessary. Raises SetupError."""
    path = private_cache.for_this_user(builds_folder() / "ctp")
    try:
        private_cache.prepare(path)
    except OSError as error:
        raise SetupError(f"{path} cannot be created: {error.strerror}; set XDG_CACHE_HOME") from None
    return path


def _compiler(*, windows: bool = False) -> list[str]:
    """Return the command of the system's C compiler, or else of the one in the `ziglang` package."""
    names = ("x86_64-w64-mingw32-gcc",) if windows else ("cc", "gcc", "clang") if sys.platform == "linux" else ()
    for name in names:
        if path := shutil.which(name):
            return [path]
    if find_spec("ziglang") is None:
        raise SetupError("the CTP library needs a C compiler; install one with `pip install 'qaexchange[ctp]'`")
    return [*_ZIG, "-target", "x86_64-windows-gnu" if windows else f"{platform.machine()}-linux-gnu.2.17"]


def _compile(name: str, compiler: Sequence[str], sources: Sequence[str], options: Sequence[str]) -> Path:
    """Return the cached result of a compilation, running it first if the sources or options are new."""
    paths = [SOURCES / source for source in sources]
    inputs = (platform.machine(), platform.libc_ver(), options, [path.read_bytes() for path in paths])
    result = cache_dir() / f"{hashlib.sha256(repr(inputs).encode()).hexdigest()[:16]}-{name}"
    try:
        if result.exists():
            private_cache.check_owner(result)
            return result
        with tempfile.TemporaryDirectory(dir=result.parent) as scratch:
            command = [*compiler, "-O2", "-s", "-shared", "-o", name, *map(str, paths), *options]
            env = {"ZIG_GLOBAL_CACHE_DIR": str(result.with_name("zig")), **os.environ}  # a service has no home
            done = subprocess.run(  # noqa: S603 (our own sources)
                command, cwd=scratch, env=env, capture_output=True, text=True, timeout=COMPILE_TIMEOUT_S, check=False
            )
            if done.returncode:
                raise SetupError(f"{' '.join(compiler)} cannot compile {sources[0]}: {done.stderr.strip()[-1000:]}")
            rename(Path(scratch, name), result)
            return result
    except (OSError, subprocess.TimeoutExpired) as error:
        raise SetupError(f"{sources[0]} cannot be compiled in {result.parent}: {error}") from None
