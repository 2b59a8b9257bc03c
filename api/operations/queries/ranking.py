"""Picks the accounts that a preview lists."""

import heapq

from node.exchange.funds.what_if import Effect


class Ranking:
    """Counts the accounts that a proposed change would affect, and keeps the `limit` with the highest sort key.

    On a tie, the account that was added first is kept.
    """

    def __init__(self, limit: int) -> None:
        self.count = 0
        self._limit = limit
        self._heap: list[tuple[tuple[int, ...], int, Effect]] = []

    def add(self, effect: Effect, *key: int) -> None:
        self.count += 1
        push = heapq.heappush if len(self._heap) < self._limit else heapq.heappushpop
        push(self._heap, (key, -self.count, effect))

    def highest_first(self) -> list[Effect]:
        return [effect for _, _, effect in sorted(self._heap, reverse=True)]
