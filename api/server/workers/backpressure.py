"""Flow control in an API worker: decides when to read from clients, and when to reject orders because of overload.

Messages from the node are handled first, and clients share the remaining time (`consensus.loop.scheduler`), just as the
node puts Raft before its clients. The worker detects overload (`consensus.flow_control.overload`) from the round-trip
time of its own orders, which covers every queue: unread sockets, the link to the node in both directions, and the node
itself. Each worker backs off independently, as TCP connections on one network do.
"""

from __future__ import annotations

import time
from collections import OrderedDict
from collections.abc import Callable
from typing import Any, Final

import trio

from api.server.workers.link import Link
from consensus.flow_control.overload import TARGET_DELAY_S, AdmissionController
from consensus.loop.scheduler import REST_S, Scheduler

QUIET_S: Final = 0.1  # check interval when idle: no message signals the end of an overload


class _Admission(AdmissionController):
    usual_s: float = TARGET_DELAY_S  # type: ignore[assignment]  # set from the commit time that the node reports


class Backpressure:
    """Limits how fast an API worker reads from its clients. The `run` task must be running, and the worker must call
    `renew` after each batch of messages from the node.
    """

    def __init__(self, link: Link[Any], hurry: Callable[[], None]) -> None:
        """Create an API worker's flow control. `hurry` is called when the time allowed for reading from clients is used
        up, to ask for an early call of `renew`.
        """
        self._link = link
        self._hurry = hurry
        self._rested = trio.Event()  # a throttled client is waiting, or just was
        self._turns = Scheduler(time.monotonic, hurry)
        self._admission = _Admission()
        self._in_flight: OrderedDict[int, tuple[float, int]] = OrderedDict()  # submission -> (send time, order count)
        self._waiting = self._taken = 0  # orders awaiting a reply; orders ever sent
        self._reported = 0  # rejections already reported to the node
        self.check_admission = self._admission.refusal

    async def run(self) -> None:
        """Periodically renew the time that the API worker may spend reading from clients, even if the node sends
        nothing.
        """
        while True:
            with trio.move_on_after(QUIET_S):
                await self._rested.wait()
            self._rested = trio.Event()
            await trio.sleep(REST_S)
            self._hurry()

    def allow(self, patience_s: float) -> None:
        self._admission.usual_s = max(TARGET_DELAY_S, patience_s)

    def lead(self) -> None:
        self._admission.lead(time.monotonic())

    def sent(self, number: int, orders: int) -> None:
        self._in_flight[number] = time.monotonic(), orders
        self._waiting += orders
        self._taken += orders

    def answered(self, number: int) -> None:
        self._waiting -= self._in_flight.pop(number)[1]

    def renew(self) -> None:
        now = time.monotonic()
        oldest_s = now - next(iter(self._in_flight.values()))[0] if self._in_flight else 0.0
        self._admission.unheard_s = self._turns.waiting_s
        self._admission.look(now, oldest_s, self._waiting, self._taken)
        self._turns.renew()

    def refused(self) -> int:
        """Return the number of orders rejected because of overload since the previous call."""
        before, self._reported = self._reported, self._admission.refused
        return self._reported - before

    async def turn(self) -> None:
        """Wait until the API worker may read from a client. This blocks while too much is queued for sending to the
        node.
        """
        await self._link.clear()
        await self._turns.take()

    def turn_at_once(self) -> bool:
        return self._link.is_clear and self._turns.at_once()

    async def rest(self) -> None:
        await self._link.clear()
        self._rested.set()
        await self._turns.rest()
