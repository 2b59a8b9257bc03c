"""A lock file that `qaexchange up` holds to tell its nodes to run the simulated market.

The operating system releases the lock when `up` ends, however it ends. Nodes that are started later with `qaexchange
serve` therefore never simulate a market unless an administrator starts one.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from node.host.runtime import entropy
from storage import system

FILE: Final = "demo.lock"
KEEP_FILE: Final = "demo-keep.lock"
RUN_BYTES: Final = 8


@contextmanager
def hold(data_dir: Path) -> Iterator[None]:
    """Hold the lock file that tells the local nodes to run the simulated market, until the `with` block ends."""
    with hold_file(data_dir / FILE, entropy.random_bytes(RUN_BYTES).hex()):
        yield


@contextmanager
def keep(data_dir: Path) -> Iterator[None]:
    """Tell the local nodes not to stop a running simulated market, so that it keeps its price bound while `up` starts
    and stops them.
    """
    with hold_file(data_dir / KEEP_FILE, "yes"):
        yield


def is_kept(data_dir: Path) -> bool:
    return bool(read_held(data_dir / KEEP_FILE))


@contextmanager
def hold_file(path: Path, text: str) -> Iterator[None]:
    """Write a short text, which `read_held` returns until the `with` block or this process ends."""
    with path.open("w", encoding="ascii") as file:
        file.write(text)
        file.flush()
        system.lock(file.fileno(), wait=True)
        yield


def current_run(data_dir: Path) -> str:
    """Return the random id of the `qaexchange up` process that is running on this data directory, or "" if there is
    none.
    """
    return read_held(data_dir / FILE)


def read_held(path: Path) -> str:
    """Return the text of a file that a running process holds, or else an empty string."""
    try:
        with path.open("rb") as file:
            try:
                system.lock(file.fileno(), shared=True)
            except BlockingIOError:
                return file.read(2 * RUN_BYTES).decode("ascii", "ignore")
    except OSError:
        pass
    return ""
