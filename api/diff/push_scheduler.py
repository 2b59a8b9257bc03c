"""Schedules updates to DIFF clients. Account changes are sent at once, and market data in the rounds of
`api.transport.sockets.fanout`.

All clients updated in one round end up with the same state, so they can share the next round's patches.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from typing import Final, Protocol

import trio

from api.context.supervisor import Supervisor
from api.transport.sockets.fanout import Fanout
from consensus.loop.ticks import next_tick

log = logging.getLogger(__name__)

PACE_S: Final = 0.01  # minimum interval between updates of a feed
BATCH_SIZE: Final = 25  # clients served before yielding to the event loop
REVALUE_S: Final = 0.5  # interval between revaluations of positions


class Client(Protocol):
    """The methods that a DIFF connection must provide so that the scheduler can push updates to it."""

    def tell(self) -> None:
        """Send pending changes if the client has asked for an update."""
        ...

    def revalue(self) -> None:
        """Check whether price changes have affected the value of the client's positions."""
        ...

    def broken(self) -> None: ...


class ChangingFeed(Protocol):
    """A market data feed shared by several clients."""

    def watchers(self) -> list[Client]:
        """Tell every subscriber that this market data feed has changed, and return the subscribers so that they can be
        sent an update.
        """
        ...


class PushScheduler:
    """Decides when each DIFF client of an API server is sent its pending updates. Nothing is sent unless the `run` task
    is running.
    """

    def __init__(self, supervisor: Supervisor | None = None, fanout: Fanout | None = None) -> None:
        self._fanout = fanout or Fanout()
        self._runs_fanout = fanout is None
        self._supervisor = supervisor or Supervisor()
        self.clients: dict[Client, None] = {}  # logged-in clients, whose positions are revalued
        self._waiting: dict[Client, None] = {}
        self._moved: dict[ChangingFeed, None] = {}
        self._wake = trio.Event()
        self._next_round_at = 0.0
        self._nursery: trio.Nursery | None = None

    def push_soon(self, client: Client) -> None:
        """Schedule an update to a DIFF client, to be sent as soon as the current batch of log entries has been
        applied.
        """
        self._waiting[client] = None
        self._wake.set()

    def moved(self, part: ChangingFeed) -> None:
        """Record that the market data feed `part` has changed, so that the next round of pushes updates its
        subscribers.
        """
        if not self._moved:
            self._wake.set()
        self._moved[part] = None

    def spend(self, seconds: float) -> None:
        """Record CPU time spent on DIFF clients outside of market data pushes. The next push is delayed accordingly, to
        keep the total under its CPU limit.
        """
        self._fanout.spend(seconds)

    def start(self, work: Callable[[], Awaitable[None]]) -> None:
        """Start a background task that is shared by DIFF clients, and keeps running if one of them disconnects. The
        task must not raise.
        """
        assert self._nursery is not None
        self._nursery.start_soon(work)

    async def run(self) -> None:
        """Send updates to DIFF clients, and periodically revalue their positions at the latest prices, until
        cancelled.
        """
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            if self._runs_fanout:
                nursery.start_soon(self._fanout.run)
            nursery.start_soon(self._supervisor.run, "diff_revaluation", self._revalue)
            await self._supervisor.run("diff_push", self._push)

    async def _push(self) -> None:
        while True:
            rest_s = self._next_round_at - trio.current_time() if self._moved else float("inf")
            with trio.move_on_after(max(0.0, rest_s)):
                await self._wake.wait()
            self._wake = trio.Event()
            waiting, self._waiting = self._waiting, {}
            for number, client in enumerate(waiting, 1):
                call_or_disconnect(client, client.tell)
                if not number % BATCH_SIZE:
                    await trio.lowlevel.checkpoint()
            if self._moved and trio.current_time() >= self._next_round_at:
                for part in self._moved:
                    self._fanout.moved(part)
                self._moved, self._next_round_at = {}, trio.current_time() + PACE_S

    async def _revalue(self) -> None:
        while True:
            await trio.sleep_until(next_tick(REVALUE_S))
            for number, client in enumerate(tuple(self.clients), 1):
                call_or_disconnect(client, client.revalue)
                if not number % BATCH_SIZE:
                    await trio.lowlevel.checkpoint()


def call_or_disconnect(client: Client, act: Callable[[], None]) -> None:
    """Run the callback `act` for one DIFF client. If it raises, log the error and disconnect only that client, which
    then reconnects and gets a fresh state.
    """
    try:
        act()
    except Exception:
        log.exception("could not update a DIFF client; disconnecting it")
        client.broken()
