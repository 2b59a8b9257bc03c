"""Decides when a FIX connection skips order book updates, and brings its subscriptions up to date afterwards.

The rules are those of `/ws`: a slow client skips updates until its queue is empty, and one subscription per order book
and connection is free. FIX also allows more than one, so their updates are charged to a per-user budget of rows.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

import trio

from api.access.limits.rate import Buckets
from api.fix.sender import Sender
from api.transport.sockets.cork import CORK

# The cost of an update in rows (`api.access.limits.request_cost`).
UPDATE_ROWS: Final = 10
BYTES_PER_ROW: Final = 64
BATCH: Final = 25  # charged subscriptions that catch up before other tasks run


class Conflation:
    """Sends one connection's order book updates. A task must execute `run` while the connection is open."""

    def __init__(self, sender: Sender, rows: Buckets, user_id: str, turn: Callable[[], Awaitable[None]]) -> None:
        self._sender = sender
        self._rows = rows
        self._user_id = user_id
        self._turn = turn
        self._left_out: dict[object, tuple[bool, Callable[[], bool]]] = {}  # the arguments of `leave_out`, oldest first
        self._work = trio.Event()

    def admits(self, *, is_charged: bool) -> bool:
        """Return True if a subscription may get an update now."""
        return not (self._sender.congested or (is_charged and self._rows.of(self._user_id).take(0)))

    def charge_update(self) -> None:
        """Charge for preparing an update, which takes time even if the subscription wants none of it."""
        self._rows.of(self._user_id).owe(UPDATE_ROWS)

    def send_charged(self, message: str) -> None:
        self._rows.of(self._user_id).owe(len(message) // BYTES_PER_ROW)
        self._sender.send(message)

    def leave_out(self, subscription: object, catch_up: Callable[[], bool], *, is_charged: bool) -> None:
        """Call `catch_up` once the subscription may get updates again. It returns False if trades were lost."""
        self._left_out[subscription] = is_charged, catch_up
        self._work.set()

    def disconnect(self, reason: str) -> None:
        self._sender.disconnect(reason)

    def forget(self, subscription: object) -> None:
        self._left_out.pop(subscription, None)

    async def run(self) -> None:
        while True:
            await self._work.wait()
            self._work = trio.Event()
            while self._left_out:
                # Sleep only once, so that the user's connections take turns.
                await trio.sleep(self._rows.of(self._user_id).take(0))
                await self._sender.drained()
                await self._turn()
                with CORK:
                    self._catch_up()

    def _catch_up(self) -> None:
        charged = 0
        for subscription, (is_charged, catch_up) in tuple(self._left_out.items()):
            charged += is_charged
            if is_charged and charged > BATCH:
                continue
            if self._sender.congested:
                return
            del self._left_out[subscription]
            if not catch_up():
                self._sender.disconnect("the client is too far behind on trades")
                return
