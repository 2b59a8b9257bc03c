"""Aligns the timers of polling tasks, so that an idle node wakes up once for all of them.

Waking a sleeping process, with cold CPU caches, costs more than most periodic checks do.
"""

from __future__ import annotations

import trio


def next_tick(period_s: float) -> float:
    """Return the trio time at which a task that polls every `period_s` seconds should wake up next.

    That is the multiple of `period_s` nearest to one period from now. Tasks therefore wake up together if their periods
    are multiples of each other.
    """
    return (round(trio.current_time() / period_s) + 1) * period_s
