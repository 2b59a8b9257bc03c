"""Shares a contest's standings among the pages that poll them, so that a class is ranked at most once a second."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Final, NamedTuple

from cachetools import LRUCache

from qaexchange.bodies.contests import Leaderboard, Standing

SHARED_NS: Final = 10**9
ROWS_MAX: Final = 20_000  # of all shared leaderboards
ROWS_MIN: Final = 20  # a shorter leaderboard counts as this many


class Ranking(NamedTuple):
    """A leaderboard as an organiser sees it."""

    board: Leaderboard  # without its rows
    rows: dict[str, Standing]  # by user id, best first


class _Shared(NamedTuple):
    ranking: Ranking
    log_index: int
    time_ns: int


def _size(shared: _Shared) -> int:
    return min(max(len(shared.ranking.rows), ROWS_MIN), ROWS_MAX)


class SharedStandings:
    """The rankings that were asked for most recently."""

    def __init__(self) -> None:
        self._cache: LRUCache[Hashable, _Shared] = LRUCache(ROWS_MAX, _size)

    def get(self, key: Hashable, log_index: int, now_ns: int, rank: Callable[[], Ranking]) -> Ranking:
        """Return the ranking for `key`. Call `rank` if it is a second old and the exchange has changed since."""
        shared = self._cache.get(key)
        if shared is not None and (shared.log_index == log_index or 0 <= now_ns - shared.time_ns < SHARED_NS):
            return shared.ranking
        ranking = rank()
        self._cache[key] = _Shared(ranking, log_index, now_ns)
        return ranking
