"""The queue in which history queries wait for a free slot, as when a class opens its reports.

Rejected clients would poll, which costs CPU and serves them in random order. Waiting also brings equal queries of
public data together, such as a round's K-lines, and those then run once.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable
from contextlib import ExitStack, nullcontext
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

import trio

from api.base.ports import QueryRefused, Requester
from node.history.query_quota import QuerySlots

T = TypeVar("T")

WAIT_S: Final = 5.0  # half of the time that the web pages allow for a response
WAITING_MAX: Final = 256


@dataclass
class _Shared:
    """A waiting query whose result others may use. `output` stays None if it fails or is cancelled."""

    done: trio.Event = field(default_factory=trio.Event)
    output: Any = None


class QueryQueue:
    """Runs queries within the limits of `slots`. Those that may wait get a slot in order of arrival.

    Each user has one place in the queue. Any other query takes a free slot or is rejected at once. Bulk queries
    enter the queue one at a time, and get only half of its places, so that they keep nobody else out.
    """

    def __init__(self, slots: QuerySlots) -> None:
        self._slots = slots
        self._line = trio.StrictFIFOLock()
        self._bulk_line = trio.StrictFIFOLock()
        self._freed = trio.Event()
        self._users: set[str] = set()  # with a query that came through the queue and has not ended
        self._shared: dict[Hashable, _Shared] = {}  # only until they start, so a result is never older than its request

    async def run(self, requester: Requester, query: Callable[[], Awaitable[T]], key: Hashable | None = None) -> T:
        """Run `query` in a slot. Queries with the same `key` must have the same result. Raises QueryRefused."""
        user, wait_s = requester.user_id, min(requester.wait_s, WAIT_S)
        places = WAITING_MAX // 2 if requester.is_bulk else WAITING_MAX
        if wait_s <= 0 or not self._slots.may_wait(requester) or user in self._users or len(self._users) >= places:
            with ExitStack() as slot:
                self._take(slot, requester)
                return await query()
        self._users.add(user)
        try:
            deadline = trio.current_time() + wait_s
            while (earlier := self._shared.get(key)) is not None and trio.current_time() < deadline:
                await earlier.done.wait()
                if earlier.output is not None:
                    return earlier.output
            return await self._wait_and_run(requester, query, key, deadline)
        finally:
            self._users.remove(user)

    async def _wait_and_run(
        self, requester: Requester, query: Callable[[], Awaitable[T]], key: Hashable | None, deadline: float
    ) -> T:
        shared = _Shared()
        if key is not None:
            self._shared[key] = shared
        with ExitStack() as slot:
            slot.callback(shared.done.set)
            try:
                await self._wait_for_slot(slot, requester, deadline)
            finally:
                self._shared.pop(key, None)
            shared.output = await query()
            return shared.output

    async def _wait_for_slot(self, slot: ExitStack, requester: Requester, deadline: float) -> None:
        with trio.move_on_at(deadline):
            async with self._bulk_line if requester.is_bulk else nullcontext(), self._line:
                while True:
                    try:
                        return self._take(slot, requester)
                    except QueryRefused:
                        if not self._slots.may_wait(requester):
                            raise
                        await self._freed.wait()
        self._take(slot, requester)  # a short wait may end before the first attempt

    def _take(self, slot: ExitStack, requester: Requester) -> None:
        """Take a slot until `slot` closes. Raises QueryRefused."""
        slot.enter_context(self._slots.take(requester))
        slot.callback(self._wake)

    def _wake(self) -> None:
        self._freed.set()
        self._freed = trio.Event()
