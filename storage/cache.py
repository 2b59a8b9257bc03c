"""A thread-safe LRU cache."""

from __future__ import annotations

import threading
from collections import OrderedDict
from typing import Generic, TypeVar

K = TypeVar("K")
V = TypeVar("V")


class Cache(Generic[K, V]):
    """A thread-safe LRU cache in which each value has a cost, such as its size. The total cost is limited to
    `capacity`, so a value that costs more than that is not kept.
    """

    def __init__(self, capacity: int) -> None:
        self._capacity = capacity
        self._lock = threading.Lock()
        self._values: OrderedDict[K, tuple[V, int]] = OrderedDict()
        self._unused: set[K] = set()  # keys not used since the last `evict_unused`
        self.cost = 0

    def get(self, key: K) -> V | None:
        with self._lock:
            found = self._values.get(key)
            if found is None:
                return None
            self._values.move_to_end(key)
            self._unused.discard(key)
            return found[0]

    def put(self, key: K, value: V, cost: int) -> None:
        with self._lock:
            self._forget(key)
            self._values[key] = (value, cost)
            self._unused.discard(key)
            self.cost += cost
            while self.cost > self._capacity:
                _, (_, freed) = self._values.popitem(last=False)
                self.cost -= freed

    def forget(self, key: K) -> None:
        with self._lock:
            self._forget(key)

    def clear(self) -> None:
        with self._lock:
            for key in list(self._values):
                self._forget(key)

    def evict_unused(self) -> None:
        """Evict the values that were neither read nor stored since the previous call."""
        with self._lock:
            for key in self._unused:
                self._forget(key)
            self._unused = set(self._values)

    def _forget(self, key: K) -> None:
        found = self._values.pop(key, None)
        if found is not None:
            self.cost -= found[1]
