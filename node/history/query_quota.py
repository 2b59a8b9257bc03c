"""Concurrency limits for history queries, with fairness between users and reserved slots.

Queries that users write themselves share `queries_max` slots. One extra slot is reserved for built-in routes (lists,
K-lines, statistics) and another for administrators, who must get through under any load.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from api.base.ports import OwnQueryLimit, QueryRefused, Requester

PAUSE_S: Final = 10.0  # wait imposed on a user whose query was cancelled
OWN, ROUTINE, ADMINISTRATOR = "own", "routine", "administrator"  # query classes


class QuerySlots:
    """The limit on concurrent history queries on one node. A query over the limit is rejected at once."""

    def __init__(self, places: int, now_s: Callable[[], float]) -> None:
        self._slots = places
        self._now_s = now_s
        self._busy: Counter[str] = Counter()  # running queries by class
        self._by_user: Counter[str] = Counter()
        self._paused: dict[str, float] = {}  # user -> end of the pause

    @contextmanager
    def take(self, requester: Requester) -> Iterator[None]:
        """Count a history query against the concurrency limit during the `with` block.

        Raises QueryRefused if the query may not run now.
        """
        user = requester.user_id
        if not (requester.routine or requester.administrator):
            self._check_pause(user)
        kind = ADMINISTRATOR if requester.administrator else ROUTINE if requester.routine else OWN
        self._check_capacity(kind, user)
        self._busy[kind] += 1
        self._by_user[user] += 1
        try:
            yield
        finally:
            self._busy[kind] -= 1
            self._by_user[user] -= 1
            if not self._by_user[user]:
                del self._by_user[user]

    def may_wait(self, requester: Requester) -> bool:
        """Return True if a query may wait for a slot, because it would not hold up those behind it for long.

        A user's own query waits only while routine queries hold shared slots. Their queue would otherwise take every
        slot as soon as it is free.
        """
        if requester.administrator or requester.user_id in self._by_user:
            return False
        return requester.routine or (self._busy[ROUTINE] > 1 and requester.user_id not in self._paused)

    def _check_capacity(self, kind: str, user: str) -> None:
        busy = self._busy
        if kind == ADMINISTRATOR:
            free = self._slots + 2 - busy.total()
        else:
            # The first routine query and the first administrator query use their reserved slots, not shared ones.
            common = self._slots - busy[OWN] - max(0, busy[ROUTINE] - 1) - max(0, busy[ADMINISTRATOR] - 1)
            free = common + (kind == ROUTINE and not busy[ROUTINE])
        if free <= 0:
            refusal = OwnQueryLimit if user and self._by_user[user] else QueryRefused
            raise refusal("busy", f"{busy.total()} queries are running, which is the limit of this node; try again")
        if user and self._by_user[user] and free == 1:
            raise OwnQueryLimit(
                "busy", f"{user} already has a query running, and the last slot is reserved for other users; try again"
            )

    def pause(self, requester: Requester) -> None:
        """Reject a user's queries for a while after one exceeded the time or memory limit, so that other users get a
        turn.
        """
        if requester.user_id:
            self._paused[requester.user_id] = self._now_s() + PAUSE_S

    def _check_pause(self, user: str) -> None:
        now_s = self._now_s()
        self._paused = {name: until_s for name, until_s in self._paused.items() if until_s > now_s}
        if user in self._paused:
            left_s = self._paused[user] - now_s
            text = (
                f"the last query of {user} exceeded a time or memory limit and was cancelled; retry in {left_s:.1f} s"
            )
            raise OwnQueryLimit("busy", text, retry_ms=int(left_s * 1000) + 1)
