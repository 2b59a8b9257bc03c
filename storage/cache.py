"""A thread-safe LRU cache."""

from __future__ import annotations

import threading
from contextlib import suppress
from operator import itemgetter

from cachetools import LRUCache


class Cache[K, V]:
    """A thread-safe LRU cache in which each value has a cost, such as its size. The total cost is limited to
    `capacity`, so a value that costs more than that is not kept.
    """

    def __init__(self, capacity: int) -> None:
        self._lock = threading.Lock()
        self._values: LRUCache[K, tuple[V, int]] = LRUCache(capacity, getsizeof=itemgetter(1))
        self._unused: set[K] = set()  # keys not used since the last `evict_unused`

    @property
    def cost(self) -> int:
        return int(self._values.currsize)

    def get(self, key: K) -> V | None:
        with self._lock:
            found = self._values.get(key)
            self._unused.discard(key)
            return None if found is None else found[0]

    def put(self, key: K, value: V, cost: int) -> None:
        with self._lock:
            self._values.pop(key, None)
            self._unused.discard(key)
            with suppress(ValueError):  # it costs more than the capacity
                self._values[key] = (value, cost)

    def forget(self, key: K) -> None:
        with self._lock:
            self._values.pop(key, None)

    def evict_unused(self) -> None:
        """Evict the values that were neither read nor stored since the previous call."""
        with self._lock:
            for key in self._unused:
                self._values.pop(key, None)
            self._unused = set(self._values)
