"""Garbage collection scheduling that avoids long pauses.

The state consists of millions of long-lived objects without cycles. Python collects when *net* allocations reach a
threshold. Once the state evicts orders as fast as it adds them, that count stays flat while the young generation grows,
and the eventual collection pauses the node for about 100 ms, whatever the threshold.

This module replaces that policy. It collects the young generation after a fixed number of commands and every second,
and runs full collections only when a pause delays no client.
"""

from __future__ import annotations

import gc
import random
from collections.abc import Callable
from typing import Final

import trio

from consensus.loop.ticks import next_tick
from node.exchange.execution.orders import Order

YOUNG_COMMANDS: Final = 1_000  # commands between young collections, which take about 1 ms each
YOUNG_COMMANDS_COMPILED: Final = 8_000  # compiled orders are not tracked, which leaves far less to scan
_HAVE_GC: Final = 1 << 14  # Py_TPFLAGS_HAVE_GC
YOUNG_S: Final = 1.0  # maximum interval, because sockets and requests also create garbage
FULL_S: Final = 60.0
# Followers that start together would otherwise always pause together, and nothing commits without one of them.
FULL_JITTER_S: Final = 10.0


def free_garbage() -> None:
    """Free every unreachable object, including those that `Collector` has frozen."""
    gc.unfreeze()
    gc.collect()
    gc.collect()  # what only untracked objects referred to, such as orders that the first pass freed


class Collector:
    """Replacement for this process's automatic garbage collection."""

    def __init__(self) -> None:
        gc.disable()
        self._commands = 0
        self._commands_max = YOUNG_COMMANDS if Order.__flags__ & _HAVE_GC else YOUNG_COMMANDS_COMPILED

    def applied(self, commands: int) -> None:
        """Count applied commands, and run a young-generation garbage collection after a fixed number of them."""
        self._commands += commands
        if self._commands >= self._commands_max:
            self._commands = 0
            gc.collect(0)

    def loaded(self) -> None:
        """Freeze the objects of a loaded snapshot. The next young collection would otherwise scan the whole state."""
        gc.collect()
        gc.freeze()

    async def run(self, can_pause: Callable[[], bool]) -> None:
        """Run a young-generation garbage collection every second, and a full one about every minute if allowed.

        Survivors of a full collection are frozen (`gc.freeze`), so the next one scans only newer objects.
        """
        while True:
            if can_pause():
                gc.collect()
                gc.freeze()
            interval_s = FULL_S + random.uniform(-FULL_JITTER_S, FULL_JITTER_S)  # noqa: S311 (not a secret)
            for _ in range(round(interval_s / YOUNG_S)):
                await trio.sleep_until(next_tick(YOUNG_S))
                gc.collect(0)
