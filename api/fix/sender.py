"""The outgoing half of a FIX session: assigns sequence numbers, logs them, and writes and resends messages.

Reports get their numbers from the log (`api.socket_backend.fix.streams`), and are read from there as fast as the client
takes them. Every other message is *unlogged*. It takes the next number at once if no report can claim that number.
Otherwise it is deferred until then, or until the next `AdvanceFixSession` command leaves a number free for it.

A busy session uses automatic numbering, which saves a commit for each fill of a resting order. Its next unlogged
message must then wait for a command that turns it off. Sessions with market data therefore never use it.
"""

from __future__ import annotations

import logging
from bisect import bisect_left
from collections import Counter, deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Final

import trio

from api.base.ports import Outcome
from api.context.parts import ApiContext
from api.fix import reports
from api.fix.messages import timestamp
from api.services.fix_gateway import FixGateway
from api.socket_backend.fix.streams import UNLOGGED_MAX, Stream
from api.transport.sockets.connection import CONGESTED_BYTES
from api.transport.sockets.outbox import OUTBOX_BYTES_MAX, Outbox
from consensus.errors import ConsensusError
from consensus.ports import Receipt
from node.exchange.commands import AdvanceFixSession, Command

log = logging.getLogger(__name__)

BURST_MESSAGES: Final = 500  # messages written before yielding to other tasks
REPLIES_PER_COMMAND: Final = 100  # a command takes no further batch of replies once it has this many
AUTOMATIC_AFTER: Final = 4  # automatic numbering starts after this many commands with no unlogged message between them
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
        self._streams = gateway.streams
        self._stream = stream
        self._is_copy = bool(stream.scope)
        self._outbox = outbox
        self._header = header
        self._abort = abort
        self._next_out = stream.next_out
        self._next_in = stream.next_in  # the value in the last proposed command
        self._handled: deque[tuple[int, list[str]]] = deque()  # next_in, with the replies that must be logged with it
        self._replies = 0  # number of replies in `_handled`
        self._deferred: deque[str] = deque()
        self._deferred_bytes = 0
        self._unreserved = 0  # deferred messages for which no command has reserved a sequence number
        self._in_flight = 0  # proposed commands
        self._resending = False
        self._paused = False  # while True, nothing is written
        self._marked = ""  # the message of `send_marked`
        self._on_marked: Callable[[int], None] = lambda _: None
        self._pauses_at_mark = False
        self._streak = 0  # commands proposed since the last unlogged message
        self._automatic = False  # whether the last proposed command enabled automatic numbering
        self._holding = False  # while True, reports get no sequence numbers
        self.has_subscriptions = False  # the client subscribes to market data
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
        self._streak = 0
        if self._deferred_bytes > OUTBOX_BYTES_MAX:
            self._fail("the client reads too slowly")
        elif len(self._deferred) == 1:
            self._write()

    def send_marked(self, message: str, sent: Callable[[int], None], *, then_pause: bool) -> None:
        """Do the same as `send`, and pass the message's sequence number to `sent` when it is written."""
        self._marked, self._on_marked, self._pauses_at_mark = message, sent, then_pause
        self.send(message)

    def pause(self) -> None:
        """Write nothing until `resume` is called."""
        self._paused = True

    def resume(self) -> None:
        self._paused = self._pauses_at_mark = False
        self._work.set()

    @property
    def next_number(self) -> int:
        """The sequence number of the next message to be written."""
        return self._next_out

    @property
    def congested(self) -> bool:
        """True if so much output is queued that order book updates should be skipped."""
        return self._deferred_bytes + self._outbox.queued_bytes > CONGESTED_BYTES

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

    def reports_added(self) -> None:
        try:
            self._write()
            self._outbox.release()  # the client need not wait for the rest of the consensus step
        except Exception:
            self._crashed()

    def _write(self) -> None:
        """Write the FIX messages whose sequence numbers are final, and wake the sending task if work remains."""
        stream, deferred = self._stream, self._deferred
        if not (self._closed or self._resending or self._paused) and (deferred or self._next_out < stream.next_out):
            if stream.evicted_to >= self._next_out:
                self._fail("the client reads too slowly")
                return
            if frames := self._frames():
                self._put(frames)
        if self._needs_command:
            self._work.set()

    def _frames(self) -> list[bytes]:
        """Return the next encoded FIX messages to write: at most `BURST_MESSAGES`, or fewer if the send queue fills."""
        stream, deferred, numbers = self._stream, self._deferred, self._stream.numbers
        header = f"{self._header}52={timestamp(self._clock.wall_ns())}\x01"
        end = stream.next_out  # sequence numbers below this are final
        if deferred and not (self._in_flight or self._streams.is_automatic(stream)):
            end += UNLOGGED_MAX
        index, room = bisect_left(numbers, self._next_out), CONGESTED_BYTES - self._outbox.queued_bytes
        frames: list[bytes] = []
        while (number := self._next_out) < end and not self._paused:
            is_report = index < len(numbers) and numbers[index] == number
            if not (is_report or deferred):
                break
            if room <= 0 or len(frames) == BURST_MESSAGES:
                self._work.set()
                break
            if is_report:
                part = slice(index, index + BURST_MESSAGES - len(frames))
                new = reports.frame_consecutive(
                    stream.numbered[part], numbers[part], number, header, self._is_copy, room
                )
                index += len(new)
            else:
                message = deferred.popleft()
                self._deferred_bytes -= len(message)
                self._unreserved -= number >= stream.next_out
                new = [reports.frame_message(message, header, number)]
                if message is self._marked:
                    self._on_marked(number)
                    self._paused = self._pauses_at_mark
            frames += new
            room -= sum(map(len, new))
            self._next_out += len(new)
        return frames

    def _put(self, frames: list[bytes]) -> None:
        self._counts["sent"] += len(frames)
        self.sent_at = trio.current_time()
        self._outbox.write(b"".join(frames))

    async def resend(self, first: int, last: int, alive: Callable[[], None], received_below: int = 0) -> None:
        """Resend the FIX reports with sequence numbers `first` to `last` (0: no end), with gap fills between them.

        `alive` is called whenever the client has read some of them. Reports with numbers below `received_below` are
        replaced by a gap fill too.
        """
        stream, number, lost_to = self._stream, first, 0
        end = min(last + 1, self._next_out) if last else self._next_out
        self._resending = True
        while number < end:
            wanted = max(number, received_below)
            lost_to = min(stream.evicted_to, end - 1) if stream.evicted_to >= wanted else lost_to
            now_ns = self._clock.wall_ns()
            header = f"{self._header}52={timestamp(now_ns)}\x0143=Y\x01122="
            index, frames = bisect_left(stream.numbers, wanted), []
            while number < end and len(frames) < BURST_MESSAGES:
                following = min(stream.numbers[index], end) if index < len(stream.numbers) else end
                if following > number:
                    gap_fill = f"4\x01123=Y\x0136={following}\x01"
                    frames.append(reports.frame_message(gap_fill, f"{header}{timestamp(now_ns)}\x01", number))
                else:
                    report = stream.numbered[index]
                    resent = f"{header}{timestamp(min(report.time_ns, now_ns))}\x01"
                    frames.append(reports.frame_report(report, resent, number, self._is_copy))
                    index, following = index + 1, number + 1
                number = following
            self._counts["resent"] += len(frames)
            self._put(frames)
            await self._outbox.drained()
            await self._turn()
            alive()
        self._resending = False
        self._write()
        self._notify()
        if lost_to:
            self.send(reports.reports_lost(f"the reports numbered {first} to {lost_to}"))

    # Raft log commands

    @property
    def _needs_command(self) -> bool:
        """True if outgoing FIX messages need, or will soon need, a new Raft log command to get their sequence
        numbers.
        """
        stream = self._stream
        if self._in_flight or self._closed:
            return False
        if (stream.waiting and not self._holding) or (self._unreserved and self._streams.is_automatic(stream)):
            return True
        return self._next_out > stream.next_out + UNLOGGED_MAX // 2

    def _command(self, claims: list[str], skip: int, *, closes: bool = False) -> AdvanceFixSession:
        last_in, replies = self._next_in, []
        while self._handled and len(replies) < REPLIES_PER_COMMAND:
            self._next_in, more = self._handled.popleft()
            replies += more
        self._replies -= len(replies)
        stream = self._stream
        return AdvanceFixSession(
            stream.user_id, stream.name, last_in, self._next_in, self._next_out, skip, claims, replies, closes,
            self._automatic and not closes,
        )  # fmt: skip

    def advance(
        self,
        commands: Sequence[Command] = (),
        done: Callable[[list[Receipt]], None] | None = None,
        claims: Sequence[str] = (),
    ) -> None:
        """Propose a Raft log entry that saves the FIX session's sequence numbers and then executes `commands`.

        `claims` has the commands' ClOrdIDs, and `done` gets their receipts. A failure ends the connection.
        """
        if self._closed:
            return
        self._automatic = self._streak >= AUTOMATIC_AFTER and not (self.has_subscriptions or self._holding)
        self._streak += 1
        command = self._command(list(claims), self._unreserved)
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
                self._notify()
        except Exception:
            self._crashed()

    def checkpoint(self, *, urgent: bool) -> None:
        """Save the FIX session's sequence numbers in the Raft log if the last save was over `RENEW_S` seconds ago.

        With `urgent`, also save them if the client's sequence number has advanced.
        """
        if not self._holding and ((urgent and self._handled) or trio.current_time() - self._logged_at > RENEW_S):
            self.advance()

    async def run(self) -> None:
        """Get FIX sequence numbers for new execution reports from the Raft log, and write any delayed messages."""
        while True:
            while self._replies and not self._closed:
                self.advance()
            if self._needs_command:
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
        """Wait until pending FIX replies and execution reports have sequence numbers, and no Raft proposal is in
        flight.

        A message that is sent right after this call follows those reports, and precedes all newer ones. An order's
        status therefore never arrives after a report that outdates it.
        """
        self._holding = True
        try:
            while self._replies and not self._closed:
                self.advance()
            stream = self._stream
            if stream.waiting or (self._automatic and (self._in_flight or self._streams.is_automatic(stream))):
                self.advance()
            await trio.lowlevel.checkpoint()
            while self._in_flight:
                await self.progress()
        finally:
            self._holding = False
            if self._needs_command:
                self._work.set()

    async def drained(self) -> None:
        """Wait until the FIX client has read all messages that bypass the Raft log, such as query replies."""
        while self._deferred:
            await self.progress()
        await self._outbox.drained()

    async def send_last(self, message: str) -> None:
        """Send a FIX Logout as the last message, after all messages that already have a sequence number."""
        await self.finish()
        self.send(message)
        await self.drained()

    async def finish(self) -> None:
        """Write all reports that exist now, and let later ones wait without a sequence number."""
        self.resume()
        await self.catch_up()
        self._holding = True
        while self._in_flight or self._next_out < self._stream.next_out:
            await self.progress()

    def restart(self, logon: str) -> None:
        """Continue after `finish`, `stop` and a reset of the session, with `logon` as the first message."""
        self._next_out = self._next_in = 1
        self._handled.clear()
        self._deferred.appendleft(logon)
        self._deferred_bytes += len(logon)
        self._unreserved = len(self._deferred)
        self._closed = self._holding = self._automatic = False
        self._write()
        self._notify()

    def stop(self) -> None:
        """Stop sending FIX messages to the client and proposing commands to the Raft log."""
        self._closed = True

    def close(self) -> None:
        """Stop sending, and save the next FIX sequence number in the Raft log, so that the next Logon sees no gap."""
        self._closed = True
        self._abort = self._on_marked = lambda _: None  # they refer to the session
        try:
            self._gateway.propose(self._command([], 0, closes=True), (), lambda _: None)
        except ConsensusError:
            pass  # the next Logon skips the numbers that may have been used

    def _crashed(self) -> None:
        log.exception("failed to send FIX reports to user %s", self._stream.user_id)
        self._fail("internal error")

    def disconnect(self, reason: str) -> None:
        self._fail(reason)

    def _fail(self, reason: str) -> None:
        self._closed = True
        self._abort(reason)
