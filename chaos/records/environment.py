"""Finds the time, git commit, machine description and load that are saved with each chaos run."""

from __future__ import annotations

import os
import subprocess
from datetime import UTC, datetime
from pathlib import Path


def now() -> str:
    return f"{datetime.now(UTC):%Y-%m-%dT%H:%M:%SZ}"


def commit() -> str:
    """Return the current commit, with a + if the tree is modified, or an empty string outside a checkout."""
    try:
        completed = subprocess.run(
            ["git", "describe", "--always", "--dirty=+", "--exclude=*"],  # noqa: S607 (whichever git there is)
            cwd=Path(__file__).parent,
            capture_output=True,
            text=True,
            check=True,
        )
    except OSError, subprocess.CalledProcessError:
        return ""
    return completed.stdout.strip()


def machine() -> str:
    """Describe this machine, for example `2 cores of AMD EPYC, load 3.1`."""
    model = os.uname().machine
    for line in Path("/proc/cpuinfo").read_text("utf-8").splitlines():
        if line.startswith("model name"):
            model = line.partition(":")[2].strip()
            break
    count = len(os.sched_getaffinity(0))
    cores = "1 core" if count == 1 else f"{count} cores"
    return f"{cores} of {model}, load {load_average():.1f}"


def load_average() -> float:
    """Return the whole machine's load average over the last minute."""
    return os.getloadavg()[0]
