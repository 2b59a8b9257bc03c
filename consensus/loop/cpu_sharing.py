"""Lets other processes use this CPU core between two pieces of background work.

The kernel often wakes a process on the core of its waker, where it waits until that one sleeps. So a follower that has
acknowledged an entry and then applies its backlog can hold up a leader on the same machine, and a leader its client.
"""

from __future__ import annotations

import os
import sys
import time
from typing import Final

LONG_YIELD_S: Final = 0.001  # a process that handles one message gives the core back sooner
BACKOFF_FACTOR: Final = 100  # long yields take at most one part in this many of the time
BACKOFF_MAX_S: Final = 5.0  # the process may have been suspended during a yield


class CpuSharing:
    """Yields the core, unless other processes have recently kept it for long.

    On an overloaded machine, each yield costs another process's whole time slice, and no message ends that wait.
    """

    def __init__(self) -> None:
        self._yields_from = 0.0

    def yield_core(self) -> None:
        """Let the processes that wait for this core run first. This does nothing except on Linux."""
        began = time.perf_counter()
        if sys.platform == "linux" and began >= self._yields_from:
            os.sched_yield()
            ended = time.perf_counter()
            if ended - began > LONG_YIELD_S:
                self._yields_from = ended + min(BACKOFF_FACTOR * (ended - began), BACKOFF_MAX_S)
