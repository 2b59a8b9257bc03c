"""Measurements of the environment: disk sync latency, and CPU use per process and for the whole machine."""

from __future__ import annotations

import ctypes
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from benchmarks.report import Figure, percentile

PROBES = 200
_PR_SET_CHILD_SUBREAPER = 36


def cpu_seconds(pid: int, *, main_thread: bool = False) -> float:
    """Return the user and system time so far of a process, or of its main thread alone."""
    fields = (
        Path(f"/proc/{pid}/task/{pid}/stat" if main_thread else f"/proc/{pid}/stat")
        .read_text()
        .rpartition(")")[2]
        .split()
    )
    return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def process_tree(pid: int) -> list[int]:
    """Return the ids of a process and all its running descendants."""
    found = [pid]
    for member in found:
        with suppress(OSError):  # it has just exited
            for thread in Path(f"/proc/{member}/task").iterdir():
                found += map(int, (thread / "children").read_text().split())
    return found


def tree_cpu_seconds(pid: int) -> float:
    """Return the CPU time so far of a process and its descendants, including those that have exited."""
    total = 0.0
    for member in process_tree(pid):
        with suppress(OSError):
            fields = Path(f"/proc/{member}/stat").read_text().rpartition(")")[2].split()
            total += (int(fields[13]) + int(fields[14])) / os.sysconf("SC_CLK_TCK")
            total += time.clock_gettime(~member << 3 | 2)  # Linux's id of a process's CPU clock, exact to nanoseconds
    return total


def tree_megabytes(pid: int) -> float:
    """Return the memory of a process and its descendants. Shared pages are split among their users (PSS)."""
    kilobytes = 0
    for member in process_tree(pid):
        with suppress(OSError, IndexError):
            kilobytes += int(Path(f"/proc/{member}/smaps_rollup").read_text().split("\nPss:")[1].split()[0])
    return kilobytes * 1_024 / 1e6


def busy_seconds() -> float:
    """Return the machine's total busy CPU time over all cores."""
    user, nice, system, _idle, _iowait, *rest = map(int, Path("/proc/stat").read_text().split("\n", 1)[0].split()[1:9])
    return (user + nice + system + sum(rest)) / os.sysconf("SC_CLK_TCK")


@contextmanager
def adopting_orphans() -> Iterator[None]:
    """Count descendants that outlive their parents, such as a browser, as our own load and not as that of others."""
    ctypes.CDLL(None).prctl(_PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
    yield
    time.sleep(2)  # the last ones exit
    with suppress(ChildProcessError):
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass


def fdatasync_ms(folder: Path, probes: int = PROBES) -> list[float]:
    """Return the sorted latencies of `probes` synced 4 kB appends in `folder`."""
    times = []
    path = folder / "probe"
    with path.open("wb", buffering=0) as file:
        for _ in range(probes):
            file.write(bytes(4_096))
            began = time.perf_counter()
            os.fdatasync(file.fileno())
            times.append((time.perf_counter() - began) * 1_000)
    path.unlink()
    return sorted(times)


def surroundings(folder: Path) -> list[Figure]:
    """Return the disk latency results that open every disk-bound benchmark."""
    times = fdatasync_ms(folder)
    return [
        Figure("this disk: fdatasync of 4 kB p50", percentile(times, 50), "ms"),
        Figure("this disk: fdatasync of 4 kB p99", percentile(times, 99), "ms"),
    ]
