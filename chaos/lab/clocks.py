"""Wall-clock offsets for node processes; the monotonic clock is unaffected.

`wall_clock.c` is preloaded in front of the C library. libfaketime is unsuitable: with version 0.9.10, the absolute
monotonic sleeps of Python 3.11 fail with EINVAL or never return.
"""

from __future__ import annotations

import os
import shutil
import struct
import subprocess
from pathlib import Path
from typing import Final

SOURCE: Final = Path(__file__).with_name("wall_clock.c")
_OFFSET: Final = struct.Struct("=q")  # must match wall_clock.c


class ClockError(Exception):
    """The C library that shifts a node's clock failed to compile. The message is the compiler's output."""


def why_not() -> str:
    """Return the reason why clock faults are unavailable here, or an empty string."""
    return "" if shutil.which("cc") else "no C compiler: apt-get install gcc libc6-dev"


def build(directory: Path) -> Path:
    """Compile the clock-shifting C library into `directory` and return its path. Blocks for a moment. Raises
    ClockError.
    """
    library = directory / "wall_clock.so"
    command = ["cc", "-O2", "-Wall", "-shared", "-fPIC", "-o", str(library), str(SOURCE), "-ldl"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)  # noqa: S603 (our own source)
    if done.returncode:
        raise ClockError(done.stderr.strip())
    return library


def wrong_clock(library: Path, offset: Path) -> dict[str, str]:
    """Create the clock offset file at the path `offset`, set to zero. Return the environment variables that make a
    process shift its clock by that file's value.
    """
    offset.write_bytes(_OFFSET.pack(0))
    preloaded = ":".join(filter(None, [str(library), os.environ.get("LD_PRELOAD")]))
    return {"LD_PRELOAD": preloaded, "QAEXCHANGE_CHAOS_CLOCK": str(offset)}


def set_clock(offset: Path, seconds: int) -> None:
    """Shift a node's wall clock by writing an offset in seconds to its offset file. A negative offset sets the clock
    back.
    """
    with offset.open("r+b") as file:
        file.write(_OFFSET.pack(seconds))
