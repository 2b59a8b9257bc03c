"""Time slices in the event loop: consensus runs first, then client tasks in FIFO order.

trio runs every runnable task before it polls for I/O again. Fifty sockets with a little data each then form one long
stretch of work, during which a leader sends no heartbeats. A task therefore asks for a time slice before it works for a
client. All client tasks share one time budget; when it is used up, they wait until consensus has run its next step.

A time slice is not preempted, so it should last only a few milliseconds, such as the requests from one read.
"""

from __future__ import annotations

from bisect import insort
from collections import deque
from collections.abc import Callable
from operator import itemgetter
from typing import Any, Final

import trio

BUDGET_S: Final = 0.025  # time for client work between two consensus steps
REST_S: Final = 0.01  # minimum pause of a task that yields to other tasks
_ADMITTED_LEAST: Final = 64  # requeueing a task is cheap, and a busy machine can make any slice long
_since_of: Final = itemgetter(1)


class Scheduler:
    """Limits how long client tasks may run between two consensus steps, so that they cannot delay heartbeats. Consensus
    calls `renew` after each step.
    """

    def __init__(self, now: Callable[[], float], hurry: Callable[[], None]) -> None:
        """Create the scheduler. `hurry` is called when a client task is waiting, so that consensus runs its next step
        as soon as possible.
        """
        self.now = now
        self._hurry = hurry
        self._waiting: deque[tuple[trio.lowlevel.Task, float]] = deque()  # (task, waiting since)
        self._called: dict[trio.lowlevel.Task, float] = {}  # woken, but not yet run by trio
        self._resting: deque[tuple[trio.lowlevel.Task, float]] = deque()  # (task, paused until)
        self._cancelled: set[trio.lowlevel.Task] = set()  # still in one of the queues
        self._until: float | None = None  # end of the budget; None until its first use
        self._worked = 0  # slices granted within this budget
        self._sent_back = 0  # tasks that were woken after the budget ran out; they keep their place
        self._at_a_time = _ADMITTED_LEAST
        self._ended = False

    @property
    def waiting_s(self) -> float:
        """The number of seconds that the oldest waiting client task has waited for its time slice."""
        if self._called:
            return self.now() - next(iter(self._called.values()))
        return self.now() - self._waiting[0][1] if self._waiting else 0.0

    def at_once(self) -> bool:
        """Return True if a client task may run right now, because the time budget since the last consensus step is not
        used up.
        """
        return self._ended or (not (self._waiting or self._called) and self._may_work())

    async def take(self) -> None:
        """Wait until a client task may run. Usually it may at once, and this returns without a trio checkpoint."""
        if self.at_once():
            return
        since = self.now()
        self._waiting.append((trio.lowlevel.current_task(), since))
        self._hurry()
        await self._wait_for_slice()

    async def rest(self) -> None:
        """Pause a client task for at least `REST_S` seconds, then queue it for its turn to run.

        The next consensus step after that delay moves the task to the queue. A timer would cost more, and waking the
        task just to join the queue would cost an extra step.
        """
        if self._ended:
            return
        self._resting.append((trio.lowlevel.current_task(), self.now() + REST_S))
        await self._wait_for_slice()

    def renew(self) -> None:
        """Reset the client tasks' time budget after a consensus step, and wake as many of them as will probably fit
        into it.
        """
        if self._sent_back:
            self._at_a_time = max(_ADMITTED_LEAST, self._worked)
        elif self._worked >= self._at_a_time:
            self._at_a_time *= 2
        self._until, self._worked, self._sent_back = None, 0, 0
        if not (self._resting or self._waiting):
            return
        now = self.now()
        while self._resting and self._resting[0][1] <= now:
            self._waiting.append((self._resting.popleft()[0], now))
        self._wake_waiters(self._at_a_time)
        if self._waiting:
            self._hurry()

    def end(self) -> None:
        """Release all waiting tasks, because consensus has stopped."""
        self._ended = True
        self._waiting += self._resting
        self._resting.clear()
        self._wake_waiters(len(self._waiting))

    def _may_work(self) -> bool:
        now = self.now()
        if self._until is None:
            self._until = now + BUDGET_S
        elif now >= self._until and not self._ended:
            return False
        self._worked += 1
        return True

    def _drop_cancelled(self) -> None:
        """Remove the cancelled tasks from the queues in one scan, because thousands can be cancelled together."""
        if self._cancelled:
            self._waiting = deque(each for each in self._waiting if each[0] not in self._cancelled)
            self._resting = deque(each for each in self._resting if each[0] not in self._cancelled)
            self._cancelled.clear()

    def _wake_waiters(self, count: int) -> None:
        self._drop_cancelled()
        for _ in range(min(count, len(self._waiting))):
            task, since = self._waiting.popleft()
            self._called[task] = since
            trio.lowlevel.reschedule(task)

    async def _wait_for_slice(self) -> None:
        """Sleep until this waiting task is woken and the client tasks' time budget is not used up."""
        task = trio.lowlevel.current_task()

        def abort(_raise_cancel: Any) -> trio.lowlevel.Abort:
            self._cancelled.add(task)
            return trio.lowlevel.Abort.SUCCEEDED

        while True:
            try:
                await trio.lowlevel.wait_task_rescheduled(abort)
            finally:
                self._drop_cancelled()
            since = self._called.pop(task)
            if self._may_work():
                return
            insort(self._waiting, (task, since), key=_since_of)
            self._sent_back += 1
            self._hurry()
