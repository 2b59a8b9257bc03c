"""Finds out which reports a FIX client has received, so that a reset of its sequence numbers loses none.

FIX has no acknowledgements, so three things stand in for them: the answer to a TestRequest, NextExpectedMsgSeqNum, and
the orderly end of a connection. The result is logged (`Stream.confirmed`), and a reset sends the other reports again.
"""

from __future__ import annotations

from typing import Final

import trio

from api.context.parts import ApiContext
from api.fix.logon import day_start
from api.fix.messages import compose
from api.fix.sender import Sender
from api.services.fix_gateway import FixGateway
from api.socket_backend.fix.streams import Stream
from api.transport.sockets.outbox import Outbox

PAUSE_S: Final = 0.5  # nothing is sent for this long before and after the start of a day
NOTICED_S: Final = 5.0  # an engine has ended its day by this long after its start
ACKNOWLEDGED_S: Final = 0.5  # wait for TCP to acknowledge a Logout
POLL_S: Final = 0.005


class Delivery:
    """Tracks what the client of one FIX connection has received."""

    def __init__(
        self, context: ApiContext, gateway: FixGateway, stream: Stream, sender: Sender, outbox: Outbox
    ) -> None:
        self._context = context
        self._gateway = gateway
        self._stream = stream
        self._sender = sender
        self._outbox = outbox
        self._request_id, self._requested_number = "", 0  # of the last TestRequest
        self._requests = 0
        self._due_at = 0.0
        self._paused_for_s = 0  # the start of the day of the last pause
        self.is_recovered = False  # the client has had the chance to ask for what it missed before its Logon

    @property
    def _is_logged(self) -> bool:
        return self._context.machine.rules.extends_fix

    def confirm(self, below: int) -> None:
        """Record that the client has every message with a lower sequence number."""
        if self._is_logged and below > self._stream.confirmed:
            self._gateway.confirm(self._stream, below)

    def tick(self, nursery: trio.Nursery, interval_s: int) -> None:
        """Ask for a confirmation once reports have lacked one for `interval_s`. Call this at least once a second."""
        if not self._is_logged:
            return
        now, wall_s = trio.current_time(), self._context.clock.wall_ns() / 1e9
        if not (self._stream.has_unconfirmed and self._due_at):
            self._due_at = now + interval_s
        elif now >= self._due_at:
            self._due_at = now + interval_s
            self._ask()
        start_s = day_start(int(wall_s + PAUSE_S + 2))
        if start_s > wall_s and start_s != self._paused_for_s:
            self._paused_for_s = start_s
            nursery.start_soon(self._pause, start_s - wall_s)

    def _ask(self, *, then_pause: bool = False) -> None:
        self._requests += 1
        self._request_id, self._requested_number = f"RECEIVED-{self._requests}", 0

        def sent(number: int) -> None:
            self._requested_number = number

        self._sender.send_marked(compose("1", (112, self._request_id)), sent, then_pause=then_pause)

    def answered(self, request_id: str) -> None:
        """Handle a Heartbeat from the client. An engine answers a TestRequest only after all earlier messages."""
        if request_id and request_id == self._request_id:
            self._request_id = ""
            self.confirm(self._requested_number)

    def restart(self, below: int) -> None:
        """Confirm the messages below a number before a reset, after which earlier TestRequests prove nothing."""
        self.confirm(below)
        self._request_id = ""

    async def _pause(self, wait_s: float) -> None:
        """Keep the line empty at the start of a day, when an engine may disconnect without reading any further."""
        start = trio.current_time() + wait_s
        await trio.sleep_until(start - PAUSE_S)
        if self._stream.has_unconfirmed:
            self._ask(then_pause=True)
        else:
            self._sender.pause()
        await trio.sleep_until(start + PAUSE_S)
        self._sender.resume()

    def _may_trust_tcp(self) -> bool:
        """Return False if the client may have read messages without processing them."""
        wall_s = self._context.clock.wall_ns() / 1e9
        is_day_start = wall_s - day_start(int(wall_s + PAUSE_S)) < NOTICED_S
        return self._is_logged and self.is_recovered and not is_day_start

    def closed(self) -> None:
        """Handle the client's closing of the connection. Had it left input unread, TCP would have reset it instead."""
        if self._may_trust_tcp() and self._outbox.is_acknowledged():
            self.confirm(self._sender.next_number)

    async def logged_out(self) -> None:
        """Confirm all reports if our Logout reaches the client, which shows that it has waited for it."""
        with trio.move_on_after(ACKNOWLEDGED_S):
            while self._may_trust_tcp() and not self._outbox.closed:
                if self._outbox.is_acknowledged() or not self._stream.has_unconfirmed:
                    self.confirm(self._sender.next_number)
                    return
                await trio.sleep(POLL_S)
