"""Limits the memory and lowers the priority of a query process.

Linux refuses allocations beyond the limit. Other systems cannot, so a thread ends a process that exceeds it.
"""

from __future__ import annotations

import os
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from typing import Final

NICENESS: Final = 10
CHECK_S: Final = 0.02


def confine(memory_bytes: int) -> Callable[[], int]:
    """Apply the limit to this process. Return a function that tells how many bytes of it are in use."""
    if sys.platform == "linux":
        import resource

        os.nice(NICENESS)
        resource.setrlimit(resource.RLIMIT_DATA, (memory_bytes, memory_bytes))
        resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        return _data_bytes

    import psutil

    process = psutil.Process()
    if sys.platform == "win32":
        process.nice(psutil.BELOW_NORMAL_PRIORITY_CLASS)
    else:
        os.nice(NICENESS)
    libraries_bytes = process.memory_info().rss

    def used_bytes() -> int:
        return max(0, process.memory_info().rss - libraries_bytes)

    def watch() -> None:
        while used_bytes() <= memory_bytes:
            time.sleep(CHECK_S)
        os.write(2, b"MemoryError\n")
        os._exit(1)

    threading.Thread(target=watch, name="memory", daemon=True).start()
    return used_bytes


def _data_bytes() -> int:
    lines = Path("/proc/self/status").read_text().splitlines()
    return next((int(line.split()[1]) * 1024 for line in lines if line.startswith("VmData:")), 0)
