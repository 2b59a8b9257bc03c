"""The consumers who wait for their next change.

A batch of changes finds its waiters by table and account, so the others cost it nothing. One task checks the rights of
all waiters, which is far cheaper than a timer for each.
"""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass, field
from typing import Final

import trio

from api.access.limits import pacing
from api.access.limits.chunking import chunks, pause_after
from storage import changes
from storage.changes import Entry, Stored

RECHECK_S: Final = 1.0  # the time between two checks of a waiting consumer's rights

type Topic = int | tuple[int, bytes]  # a table's number, alone or with an account


@dataclass(slots=True, eq=False)
class _Waiter:
    topics: Collection[Topic]
    is_outdated: Callable[[], bool]
    woken: trio.Event = field(default_factory=trio.Event)
    passed: Entry | None = None


class ChangeWaiters:
    def __init__(self, newest: Callable[[], Entry | None]) -> None:
        """`newest` returns the last entry with a change that the waiters have been told of, if it is known."""
        self._newest = newest
        self._all: dict[_Waiter, None] = {}
        self._by_topic: defaultdict[Topic, dict[_Waiter, None]] = defaultdict(dict)
        self._is_rechecking = False

    def __len__(self) -> int:
        return len(self._all)

    async def wait(self, topics: Collection[Topic], deadline: float, is_outdated: Callable[[], bool]) -> Entry | None:
        """Wait for a change of these topics, the deadline, or until `is_outdated`, which must not raise, is true.

        Return an entry up to which these topics have had no new change, or None if none is known.
        """
        waiter = _Waiter(topics, is_outdated)
        self._add(waiter)
        try:
            with trio.move_on_at(deadline) as timeout:
                await waiter.woken.wait()
        finally:
            self._remove(waiter)
        if timeout.cancelled_caught:
            await pacing.pace()  # many deadlines can pass together
        return waiter.passed

    def wake_for(self, rows: Iterable[Stored]) -> bool:
        """Wake those who want one of these rows, before `newest` includes them. Return True if anybody does."""
        count = len(self._all)
        if count:
            for key, _ in rows:
                for topic in (key[0], (key[0], changes.account_of(key))):
                    if topic in self._by_topic:
                        self._wake(self._by_topic[topic])
        return len(self._all) < count

    def wake_all(self) -> None:
        self._wake(self._all)

    def _wake(self, waiters: Iterable[_Waiter]) -> None:
        for waiter in list(waiters):
            self._remove(waiter)
            pacing.defer(waiter.woken.set)  # a few at a time, because a settlement wakes everybody

    def _add(self, waiter: _Waiter) -> None:
        self._all[waiter] = None
        for topic in waiter.topics:
            self._by_topic[topic][waiter] = None
        if not self._is_rechecking:
            self._is_rechecking = True
            trio.lowlevel.spawn_system_task(self._recheck)

    def _remove(self, waiter: _Waiter) -> None:
        if waiter not in self._all:
            return
        waiter.passed = self._newest()
        del self._all[waiter]
        for topic in waiter.topics:
            del self._by_topic[topic][waiter]
            if not self._by_topic[topic]:
                del self._by_topic[topic]

    async def _recheck(self) -> None:
        while self._all:
            await trio.sleep(RECHECK_S)
            for chunk in chunks(list(self._all)):
                self._wake(waiter for waiter in chunk if waiter in self._all and waiter.is_outdated())
                await pause_after(chunk)
        self._is_rechecking = False
