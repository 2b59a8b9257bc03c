"""A deterministic timer queue with one due time per key."""

from __future__ import annotations

from collections.abc import ItemsView

from sortedcontainers import SortedList


class Agenda[K: (int, str)]:
    """A timer queue that maps each key to the time (ns) at which it is due. Keys with equal times are ordered by key,
    so every replica processes them in the same order.
    """

    __slots__ = ("_moments", "_order")

    def __init__(self) -> None:
        self._moments: dict[K, int] = {}
        self._order = SortedList()  # (due time, key)

    def set(self, key: K, moment_ns: int) -> None:
        """Set the time at which a key's timer is due, replacing any earlier setting."""
        if self._moments.get(key) == moment_ns:
            return
        self.drop(key)
        self._moments[key] = moment_ns
        self._order.add((moment_ns, key))

    def drop(self, key: K) -> None:
        """Cancel a key's timer, if it has one."""
        moment_ns = self._moments.pop(key, None)
        if moment_ns is not None:
            self._order.remove((moment_ns, key))

    def moment_ns(self, key: K) -> int:
        """Return the time at which a key's timer is due, or 0 if it has no timer."""
        return self._moments.get(key, 0)

    def next_ns(self) -> int:
        """Return the time at which the earliest timer is due, or 0 if there are no timers."""
        moment_ns: int = self._order[0][0] if self._moments else 0
        return moment_ns

    def take(self, now_ns: int, most: int) -> list[K]:
        """Remove up to `most` timers that are due, and return their keys, earliest first."""
        keys: list[K] = []
        while self._moments and len(keys) < most and self._order[0][0] <= now_ns:
            _, key = self._order.pop(0)
            del self._moments[key]
            keys.append(key)
        return keys

    def items(self) -> ItemsView[K, int]:
        """Return all timers as (key, due time) pairs in insertion order, which is how snapshots store them."""
        return self._moments.items()

    def __len__(self) -> int:
        return len(self._order)
