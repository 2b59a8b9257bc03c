"""Aligns the timers of polling tasks, so that an idle node wakes up once for all of them.

Waking a sleeping process, with cold CPU caches, costs more than most periodic checks do. Nodes on one machine
share a clock, so each shifts its timers by a random phase. Otherwise they would all compete for the cores at once.
"""

from __future__ import annotations

import random

import trio

_PHASE_MAX_S = 60.0  # a multiple of the usual periods, so that the phase is spread evenly within each
_phase_s = trio.lowlevel.RunVar[float]("phase_s", default=0.0)


def choose_phase() -> None:
    """Shift the ticks of this event loop by a random time. Call it before any task polls."""
    _phase_s.set(random.uniform(0, _PHASE_MAX_S))  # noqa: S311 (not a secret)


def next_tick(period_s: float) -> float:
    """Return the trio time at which a task that polls every `period_s` seconds should wake up next.

    That is the multiple of `period_s`, counted from the phase, nearest to one period from now. Tasks therefore wake up
    together if their periods are multiples of each other.
    """
    phase_s = _phase_s.get()
    return (round((trio.current_time() - phase_s) / period_s) + 1) * period_s + phase_s
