"""Checks of the local machine: Python, packages, CPU, resource limits and clock."""

from __future__ import annotations

import ctypes
import os
import platform
import re
import sysconfig
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path
from typing import Final

import google_crc32c

from api.base import built_pages
from node.host import open_files
from node.host.config.loader import ClusterConfig
from node.ops.doctor import nodes
from node.ops.doctor.findings import Finding
from storage.release import RELEASE

DISTRIBUTION: Final = "qaexchange"
INSTALL: Final = "reinstall this release (in a clone: `pip install -c constraints.txt -e .`)"
OVERCOMMIT: Final = Path("/proc/sys/vm/overcommit_memory")
CPU_INFO: Final = Path("/proc/cpuinfo")
_REQUIREMENT: Final = re.compile(r"([A-Za-z0-9._-]+)(?:\[[^\]]*\])?\s*\(?([^;()]*)\)?\s*(?:;(.*))?")
_CLAUSE: Final = re.compile(r"\s*(==|>=|<=|!=|<|>)\s*([0-9]+(?:\.[0-9]+)*)\s*")
_TIME_ERROR: Final = 5  # adjtimex(2): the clock is not synchronised


def examine(config: ClusterConfig) -> Iterator[Finding]:
    """Yield the errors and warnings about this machine's packages, CPU, resource limits and clock."""
    yield from packages()
    yield from checksums()
    yield from processor()
    yield from interpreter()
    if missing := built_pages.warning():
        yield Finding("machine", missing, wrong=False)
    if shortage := open_files.limit_warning(config):
        yield Finding("machine", shortage, wrong=False)
    if OVERCOMMIT.exists() and OVERCOMMIT.read_text("ascii").strip() == "2":
        text = (
            "vm.overcommit_memory = 2: nodes fork to write snapshots, which may fail once a node is large; run "
            "`sysctl vm.overcommit_memory=0`"
        )
        yield Finding("machine", text, wrong=False)
    several = not all(node.raft.is_loopback for node in config.nodes)
    if several and nodes.local_nodes(config) and not clock_is_synchronized():  # nodes on one machine share a clock
        text = (
            "this machine's clock is not synchronized, and trading hours follow the clocks of a majority; run "
            "`timedatectl set-ntp true`, or use chrony"
        )
        yield Finding("machine", text)


def checksums() -> Iterator[Finding]:
    """Report an error if google-crc32c uses its slow pure-Python fallback, as it does on Alpine, where it has no
    wheel.
    """
    if google_crc32c.implementation != "c":
        text = (
            "google-crc32c runs in pure Python here, which makes every write to the log much slower; use a system with "
            "glibc, such as Debian, or build google-crc32c with the crc32c C library"
        )
        yield Finding("machine", text)


def interpreter() -> Iterator[Finding]:
    """Warn of pyenv's default build of Python. Others are not judged, because Debian's optimized one lacks the flag."""
    options = sysconfig.get_config_var("CONFIG_ARGS") or ""
    if "pyenv/versions/" in options and "--enable-optimizations" not in options:
        text = (
            "pyenv built this Python without profile-guided optimization, so orders take more CPU; use your system's "
            "Python, or rebuild it with PYTHON_CONFIGURE_OPTS='--enable-optimizations --with-lto'"
        )
        yield Finding("machine", text, wrong=False)


def processor(cpu_info: Path = CPU_INFO) -> Iterator[Finding]:
    """Report an x86 CPU without AVX2, which polars needs. ARM CPUs list `Features` instead of `flags`."""
    try:
        flags = re.search(r"^flags\s*:(.*)", cpu_info.read_text("ascii", "replace"), re.MULTILINE)
    except OSError:
        return
    if flags and "avx2" not in flags[1].split() and not any(metadata.distributions(name="polars-runtime-compat")):
        text = (
            "this processor has no AVX2, which SQL queries, exports and archiving need; enable it in the virtual "
            "machine, or run `pip install 'polars[rtcompat]'`"
        )
        yield Finding("machine", text)


def packages() -> Iterator[Finding]:
    """Report requirements of the installed release that this environment does not meet."""
    try:
        installed = metadata.distribution(DISTRIBUTION)
    except metadata.PackageNotFoundError:
        return  # running from source, without package metadata
    if installed.version != RELEASE:
        text = f"qaexchange {RELEASE} is running in an environment installed for {installed.version}; {INSTALL}"
        yield Finding("machine", text, wrong=False)
    python = platform.python_version()
    wanted = installed.metadata["Requires-Python"] or ""
    if not allows(wanted, python):
        yield Finding("machine", f"Python {python} is not supported; qaexchange needs {wanted}; {INSTALL}")
    for requirement in installed.requires or ():
        found = _REQUIREMENT.fullmatch(requirement)
        if found is None or found[3]:  # an optional dependency
            continue
        name, versions = found[1], found[2].strip()
        try:
            version = metadata.version(name)
        except metadata.PackageNotFoundError:
            yield Finding("machine", f"the package {name} is missing; {INSTALL}")
            continue
        if not allows(versions, version):
            text = f"{name} {version} is installed, and qaexchange needs {name}{versions}"
            yield Finding("machine", f"{text}; {INSTALL}")


def allows(clauses: str, version: str) -> bool:
    """Return True if a package `version` satisfies its version specifiers, such as `>=1.2`. Anything but a plain
    numeric comparison is ignored.

    >>> allows(">=3.11,<3.16", "3.16.0"), allows(">=3.11,<3.16", "3.11.7"), allows("==0.3.17", "0.3.18")
    (False, True, False)
    """
    has = _numbers(version)
    for clause in filter(None, clauses.split(",")):
        found = _CLAUSE.fullmatch(clause)
        if found is None:
            continue
        wanted = _numbers(found[2])
        order = (has > wanted) - (has < wanted)
        if order not in {"==": {0}, ">=": {0, 1}, "<=": {0, -1}, "!=": {1, -1}, "<": {-1}, ">": {1}}[found[1]]:
            return False
    return True


def _numbers(version: str) -> tuple[int, ...]:
    """Parse a version and drop trailing zeros, so that 1.0 equals 1."""
    found = re.match(r"[0-9.]+", version)
    numbers = [int(part) for part in found[0].split(".") if part] if found is not None else []
    while numbers and numbers[-1] == 0:
        numbers.pop()
    return tuple(numbers)


def clock_is_synchronized() -> bool:
    """Return False only if the kernel reports that the clock is not synchronized."""
    asked = ctypes.create_string_buffer(512)  # a zeroed struct timex only reads; 512 bytes fit any platform
    try:
        return int(ctypes.CDLL(None, use_errno=True).adjtimex(asked)) != _TIME_ERROR
    except OSError, AttributeError:
        return os.name == "posix"
