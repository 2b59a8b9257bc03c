"""Runs inquiries under trio. A client's requests and sockets that wait for the same node share one."""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

import httpx
import trio

from qaexchange import trio_attempts
from qaexchange.failover.inquiry import Inquiry
from qaexchange.retry import Outcome, Pause, Target
from qaexchange.route import Route
from qaexchange.websocket import deadline_timer

log = logging.getLogger("qaexchange.client.failover")

Leave = Callable[[str], None]  # gives up on the silent node, for the given reason


@dataclass(slots=True)
class _Running:
    inquiry: Inquiry
    waiters: set[Leave] = field(default_factory=set)
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)


class Inquiries:
    """One client's inquiries. Each has its own connections, because silent requests may fill the client's pool."""

    def __init__(self, route: Route, new_http: Callable[[], httpx.AsyncClient]) -> None:
        self._route = route
        self._new_http = new_http
        self._running: dict[Target, _Running] = {}

    def join(self, target: Target, leave: Leave) -> Inquiry:
        """Ask about a silent node until `withdraw`. If it has been replaced, move the route and call `leave`."""
        running = self._running.get(target)
        if running is None:
            running = self._running[target] = _Running(Inquiry(self._route, target, trio.current_time))
            trio.lowlevel.spawn_system_task(self._run, target, running)
        running.waiters.add(leave)
        return running.inquiry

    def withdraw(self, target: Target, leave: Leave) -> None:
        running = self._running.get(target)
        if running is not None:
            running.waiters.discard(leave)
            if not running.waiters:
                running.scope.cancel()
                del self._running[target]

    @contextmanager
    def watching(self, target: Target | None, leave: Leave) -> Iterator[None]:
        """Ask about the target, if there is one, once the block has taken longer than a short silence."""
        if target is None:
            yield
            return
        ask_at = trio.current_time() + self._route.short_silence_s

        def check(now: float, late_s: float) -> None:
            if now - late_s >= ask_at:
                deadline_timer.end(check)
                self.join(target, leave)

        deadline_timer.begin(check)
        try:
            yield
        finally:
            deadline_timer.end(check)
            self.withdraw(target, leave)

    async def _run(self, target: Target, running: _Running) -> None:
        inquiry = running.inquiry
        try:
            async with self._new_http() as http:
                with running.scope:
                    await _ask(http, inquiry)
                if inquiry.successor is not None and running.waiters:
                    del self._running[target]
                    inquiry.move()
                    for leave in running.waiters:
                        leave(inquiry.reason)
        except Exception:  # an exception in a trio system task would crash the program
            log.exception("failed to ask whether %s still leads", target.url)


async def _ask(http: httpx.AsyncClient, inquiry: Inquiry) -> None:
    questions = inquiry.questions()
    outcome: Outcome = None
    with suppress(StopIteration):
        while True:
            step = questions.send(outcome)
            if isinstance(step, Pause):
                outcome = None
                await trio.sleep(step.seconds)
            else:
                outcome = await trio_attempts.send(http, step, trio.CancelScope())
