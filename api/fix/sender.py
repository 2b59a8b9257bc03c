"""The outgoing half of a FIX session: assigns sequence numbers, logs them, and writes and resends messages.

Reports get their numbers from the log (`api.backend.fix_streams`), and are read from there as fast as the client takes
them. Every other message is *unlogged*. It takes the next number at once if no report can claim that number. Otherwise
it is deferred until then, or until the next `AdvanceFixSession` command leaves a number free for it.
"""

from __future__ import annotations

import logging
from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import trio

from api.backend.fix_gateway import FixGateway
from api.backend.fix_reports import Execution, Report
from api.backend.fix_streams import UNLOGGED_MAX, Stream, claim_of
from api.context import ApiContext
from api.fix import reports
from api.fix.framing import SOH, frame
from api.fix.messages import timestamp
from api.ports import Outcome
from api.sockets.connection import CONGESTED_BYTES
from api.sockets.outbox import OUTBOX_BYTES_MAX, Outbox
from consensus.errors import ConsensusError
from consensus.ports import Receipt
from node.exchange.commands import AdvanceFixSession, Command

log = logging.getLogger(__name__)

BURST_MESSAGES: Final = 500  # written before other tasks get a turn
REPLIES_PER_COMMAND: Final = 100  # a command takes no further batch of replies once it has this many
RENEW_S: Final = 3_600  # an idle session is logged this often, so that it does not expire


class Sender:
    """Sends the outgoing messages of one FIX connection. A task must execute `run` while the connection is open."""

    def __init__(
        self,
        context: ApiContext,
        gateway: FixGateway,
        stream: Stream,
        outbox: Outbox,
        header: str,
        abort: Callable[[str], None],
    ) -> None:
        """Create the sender of a FIX connection. `header` holds the CompID fields, and `abort(reason)` disconnects."""
        self._clock = context.clock
        self._turn = context.replica.turn
        self._counts: Counter[str] = context.hub.fix.counts
        self._gateway = gateway
        self._stream = stream
        self._outbox = outbox
        self._header = header
        self._abort = abort
        self._next_out = stream.next_out
        self._next_in = stream.next_in  # as last proposed
        self._handled: deque[tuple[int, list[str]]] = deque()  # next_in, with the replies that must be logged with it
        self._replies = 0  # in `_handled`
        self._deferred: deque[str] = deque()
        self._deferred_bytes = 0
        self._unreserved = 0  # deferred messages for which no command has left a number free
        self._in_flight = 0  # proposed commands
        self._resending = False
        self._ending = False  # reports get no more numbers
        self._closed = False
        self._work = trio.Event()
        self._progress: trio.Event | None = None
        self._logged_at = self.sent_at = trio.current_time()

    # Messages

    def send(self, message: str) -> None:
        """Send a FIX message that is not stored in the Raft log, such as a heartbeat.

        If the client requests it again, a gap fill is sent instead.
        """
        self._deferred.append(message)
        self._deferred_bytes += len(message)
        self._unreserved += 1
        if self._deferred_bytes > OUTBOX_BYTES_MAX:
            self._fail("the client reads too slowly")
        elif len(self._deferred) == 1:
            self._write()

    def skip(self, count: int) -> None:
        """Skip `count` outgoing FIX sequence numbers before the connection's first message."""
        self._next_out += count

    def handled(self, next_in: int, replies: list[str]) -> None:
        """Record that the client's FIX messages numbered below `next_in` are processed, and queue their `replies`.

        The number and the replies are written to the Raft log together. After a failover, each message is therefore
        either answered from the log or requested again, never both.
        """
        if self._handled and not self._handled[-1][1]:
            self._handled.pop()
        self._handled.append((next_in, replies))
        if replies:
            self._replies += len(replies)
            self._work.set()

    def reports_waiting(self) -> None:
        if not self._in_flight:
            self._work.set()

    def _write(self) -> None:
        """Write the pending FIX messages whose sequence numbers are final, unless the connection's send queue is
        full.
        """
        stream, deferred, number = self._stream, self._deferred, self._next_out
        if self._closed or self._resending:
            return
        if stream.evicted_to >= number:
            self._fail("the client reads too slowly")
            return
        numbers, header = stream.numbers, f"{self._header}52={timestamp(self._clock.wall_ns())}\x0134="
        place, frames, room = bisect_left(numbers, number), [], CONGESTED_BYTES - self._outbox.queued_bytes
        encode = self._encode if stream.scope else reports.encode
        while True:
            if place < len(numbers) and numbers[place] == number:
                is_report = True
            elif number < stream.next_out or (
                deferred and not self._in_flight and number < stream.next_out + UNLOGGED_MAX
            ):
                is_report = False
            else:
                break
            if room <= 0 or len(frames) == BURST_MESSAGES:
                self._work.set()
                break
            if is_report:
                message = encode(stream.numbered[place])
                place += 1
            else:
                message = deferred.popleft()
                self._deferred_bytes -= len(message)
                self._unreserved -= number >= stream.next_out
            kind, _, body = message.partition(SOH)
            frames.append(frame(f"35={kind}\x01{header}{number}\x01{body}"))
            room -= len(message)
            number += 1
        self._next_out = number
        if frames:
            self._put(frames)
        if self._running_out:
            self._work.set()

    def _encode(self, report: Report) -> str:
        message = reports.encode(report)
        return message + "797=Y\x01" if self._stream.scope and type(report) is Execution else message

    def _put(self, frames: list[bytes]) -> None:
        self._counts["sent"] += len(frames)
        self.sent_at = trio.current_time()
        self._outbox.write(b"".join(frames))

    async def resend(self, first: int, last: int, alive: Callable[[], None]) -> None:
        """Resend the FIX reports with sequence numbers `first` to `last` (0: no end), with gap fills between them.

        `alive` is called whenever the client has read some of them.
        """
        stream, number, lost_to = self._stream, first, 0
        end = min(last + 1, self._next_out) if last else self._next_out
        self._resending = True
        while number < end:
            lost_to = min(stream.evicted_to, end - 1) if stream.evicted_to >= number else lost_to
            now_ns = self._clock.wall_ns()
            header = f"{self._header}52={timestamp(now_ns)}\x0143=Y\x01122="
            place, frames = bisect_left(stream.numbers, number), []
            while number < end and len(frames) < BURST_MESSAGES:
                following = min(stream.numbers[place], end) if place < len(stream.numbers) else end
                if following > number:
                    message, time_ns = f"4\x01123=Y\x0136={following}\x01", now_ns
                else:
                    report = stream.numbered[place]
                    message, time_ns = self._encode(report), min(report.time_ns, now_ns)
                    place, following = place + 1, number + 1
                kind, _, body = message.partition(SOH)
                frames.append(frame(f"35={kind}\x01{header}{timestamp(time_ns)}\x0134={number}\x01{body}"))
                number = following
            self._counts["resent"] += len(frames)
            self._put(frames)
            await self._outbox.drained()
            await self._turn()
            alive()
        self._resending = False
        self._write()
        if lost_to:
            self.send(reports.reports_lost(f"the reports numbered {first} to {lost_to}"))

    # The log

    @property
    def _running_out(self) -> bool:
        return not self._in_flight and self._next_out > self._stream.next_out + UNLOGGED_MAX // 2

    def _command(self, claims: list[str], skip: int, *, closes: bool = False) -> AdvanceFixSession:
        last_in, replies = self._next_in, []
        while self._handled and len(replies) < REPLIES_PER_COMMAND:
            self._next_in, more = self._handled.popleft()
            replies += more
        self._replies -= len(replies)
        stream = self._stream
        return AdvanceFixSession(
            stream.user_id, stream.name, last_in, self._next_in, self._next_out, skip, claims, replies, closes
        )

    def advance(self, commands: Sequence[Command] = (), done: Callable[[list[Receipt]], None] | None = None) -> None:
        """Propose a Raft log entry that saves the FIX session's sequence numbers and then executes `commands`.

        `done` gets the commands' receipts. A failure ends the connection.
        """
        if self._closed:
            return
        command = self._command(list(map(claim_of, commands)), self._unreserved)
        try:
            self._gateway.propose(command, commands, partial(self._committed, done))
        except ConsensusError as error:
            self._fail(f"cannot write to the Raft log: {error}")
            return
        self._unreserved = 0
        self._in_flight += 1
        self._logged_at = trio.current_time()

    def _committed(self, done: Callable[[list[Receipt]], None] | None, outcome: Outcome) -> None:
        """Handle the outcome of a FIX session's Raft proposal.

        Must not raise: an exception in a commit callback stops the node.
        """
        self._in_flight -= 1
        if self._closed:
            return
        try:
            if isinstance(outcome, ConsensusError):
                self._fail(f"cannot write to the Raft log: {outcome}")
            elif not self._stream.is_open:
                self._fail("the session was deleted")
            else:
                if done is not None:
                    done(outcome[1:])
                self._write()
                if self._stream.waiting:
                    self.reports_waiting()
                self._notify()
        except Exception:
            log.exception("failed to send FIX reports to user %s", self._stream.user_id)
            self._fail("internal error")

    def checkpoint(self, *, urgent: bool) -> None:
        """Save the FIX session's sequence numbers in the Raft log if the last save was over `RENEW_S` seconds ago.

        With `urgent`, also save them if the client's sequence number has advanced.
        """
        if (urgent and self._handled) or trio.current_time() - self._logged_at > RENEW_S:
            self.advance()

    async def run(self) -> None:
        """Get FIX sequence numbers for new execution reports from the Raft log, and write any delayed messages."""
        while True:
            while self._replies and not self._closed:
                self.advance()
            if self._running_out or (self._stream.waiting and not self._in_flight and not self._ending):
                self.advance()
            self._write()
            self._notify()
            await self._work.wait()
            self._work = trio.Event()
            await self._outbox.drained()
            await self._turn()

    # Waiting

    def _notify(self) -> None:
        if self._progress is not None:
            self._progress.set()
            self._progress = None

    async def progress(self) -> None:
        """Wait until this FIX session's next Raft commit or socket write."""
        if self._progress is None:
            self._progress = trio.Event()
        await self._progress.wait()

    @property
    def is_behind(self) -> bool:
        """True if so many replies are waiting to be written to the Raft log that reading from the FIX client must
        pause.
        """
        return self._replies > REPLIES_PER_COMMAND

    async def catch_up(self) -> None:
        """Assign FIX sequence numbers to all pending replies and reports, so that they are sent before the next
        message.
        """
        while self._replies and not self._closed:
            self.advance()
        if self._stream.waiting:
            self.advance()
        await trio.lowlevel.checkpoint()

    async def drained(self) -> None:
        """Wait until the FIX client has read all messages that bypass the Raft log, such as query replies."""
        while self._deferred:
            await self.progress()
        await self._outbox.drained()

    async def send_last(self, message: str) -> None:
        """Send a FIX Logout as the last message, after all messages that already have a sequence number."""
        await self.catch_up()
        self._ending = True
        while self._in_flight or self._next_out < self._stream.next_out:
            await self.progress()
        self.send(message)
        await self.drained()

    def close(self) -> None:
        """Stop sending, and save the next FIX sequence number in the Raft log, so that the next Logon sees no gap."""
        self._closed = True
        try:
            self._gateway.propose(self._command([], 0, closes=True), (), lambda _: None)
        except ConsensusError:
            pass  # the next Logon skips the numbers that may have been used

    def _fail(self, reason: str) -> None:
        self._closed = True
        self._abort(reason)
