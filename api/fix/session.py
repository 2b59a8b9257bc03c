"""A logged-on FIX connection: checks the client's sequence numbers, dispatches its messages and keeps it alive."""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable, Generator, Iterable
from contextlib import contextmanager
from functools import partial
from typing import Final

import trio

from api.access.limits.pacing import defer, pace
from api.base.errors import PERMISSION_DENIED, ApiError, Internal, Unavailable
from api.base.timers import Timer
from api.fix.conflation import Conflation
from api.fix.delivery import Delivery
from api.fix.framing import UnreadableStream
from api.fix.logon import SEQUENCE_MAX, Logon, check_sending_time, read_logon
from api.fix.market_data import Feeds, MarketData
from api.fix.messages import InvalidMessage, Message, Reason, business_reject, compose, parse, session_reject
from api.fix.order_entry import ORDER_TYPES, OrderEntry
from api.fix.order_messages import text_of
from api.fix.queries import Queries
from api.fix.sender import Sender
from api.services.fix_gateway import FixGateway
from api.services.shared import Services
from api.socket_backend.fix.streams import Stream
from api.socket_backend.queries import IsTokenValid, MarkInUse, NodeEvents, ReadNow, SessionClaim
from api.socket_backend.values import Caller
from api.transport.sockets.outbox import Outbox
from consensus.errors import ConsensusError
from node.exchange import rejects
from node.exchange.commands import OpenFixSession
from node.exchange.types import UserStatus

log = logging.getLogger(__name__)

STEPS_PER_SLICE: Final = 16  # each handles one message, or a run of plain orders
LOGOUT_S: Final = 2.0  # time to send the messages queued before a Logout
RESEND_PATIENCE_S: Final = 5.0  # wait before repeating an unanswered ResendRequest
TEST_REQUEST_AFTER: Final = 1.2  # heartbeat intervals of silence
DISCONNECT_AFTER: Final = 2.4
QUERY_BYTES: Final = 32_768  # bytes of a long response to send before waiting for the client to read
# Every MsgType of FIX 4.4. An unsupported one gets a business reject, and any other a session reject.
MESSAGE_TYPES: Final = frozenset(
    (
        *"0123456789ABCDEFGHJKLMNPQRSTVWXYZabcdefghijklmnopqrstuvwxyz",
        *(f"A{letter}" for letter in "ABCDEFGHIJKLMNOPQRSTUVWXYZ"),
        *(f"B{letter}" for letter in "ABCDEFGH"),
    )
)
# Values of BusinessRejectReason (380).
OTHER, UNKNOWN_SECURITY, UNSUPPORTED_TYPE, UNAVAILABLE, NOT_AUTHORIZED = 0, 2, 3, 4, 6
BUSINESS_REASONS: Final = {rejects.INSTRUMENT_NOT_FOUND.code: UNKNOWN_SECURITY, PERMISSION_DENIED.code: NOT_AUTHORIZED}


class LogOut(Exception):
    """Raised to end a FIX session with a Logout message. Its text is the reason, or empty if the client logged out."""


class Session:
    """One connection's FIX session, from the reply to its Logon until it ends."""

    sockets: Final = 0  # a FIX session does not count as a WebSocket

    def __init__(
        self,
        services: Services,
        gateway: FixGateway,
        feeds: Feeds,
        outbox: Outbox,
        logon: Logon,
        caller: Caller,
        stream: Stream,
    ) -> None:
        self._services = services
        self._context = services.context
        self._backend = services.backend
        self._gateway = gateway
        self._streams = gateway.streams
        self._logon = logon
        self._caller = caller
        self._stream = stream
        self._outbox = outbox
        header = f"49={logon.exchange_id}\x0156={logon.client_id}\x01"
        self._sender = Sender(services.context, gateway, stream, outbox, header, self.abort)
        self._orders = OrderEntry(services, gateway, caller, stream, self._sender)
        self._delivery = Delivery(services.context, gateway, stream, self._sender, outbox)
        turn = services.context.replica.turn
        self._conflation = Conflation(self._sender, services.rates.update_rows, caller.user_id, turn)
        self._market = MarketData(feeds, caller, self._sender.send, self._conflation)
        self._reads = Queries(services, gateway, caller, stream)
        self._queries = {**self._reads.by_type, **self._market.by_type}
        self._next_in = stream.next_in
        self._asked_from, self._asked_at = 0, 0.0  # the last ResendRequest to the client
        self._doubt_s, self._restarted_max = 0, 1  # see `schedule.Start`
        self._handled_until_s = 0  # resent requests from before this time are ignored
        self._tested_at = 0  # our next sequence number after we last answered a TestRequest
        self._silent_ticks = 0  # timer ticks, not seconds, so that a stall of this node is not blamed on the client
        self._tick_s = min(1.0, logon.heartbeat_s / 5)
        self._whole = trio.CancelScope()
        self._reading = trio.CancelScope()
        self._is_deposed = False  # this node has lost the leadership, and the session waits for its turn to close
        self.end_reason = ""

    # Lifecycle

    @contextmanager
    def claimed(self) -> Generator[None]:
        """Register the FIX session as connected, for cancel on disconnect, until the `with` block ends."""
        claim = SessionClaim(self._caller.user_id, self._logon.name, self._caller.key_id)
        self._backend.listen(claim, self)
        try:
            yield
        finally:
            self._orders.close()
            self._backend.leave(claim, self)

    async def run(
        self,
        bodies: list[str],
        receive: Callable[[], Awaitable[list[str]]],
        refusals: int,
        *,
        is_greeted: bool = False,
        doubt_s: int = 0,
        restarted_max: int = 1,
    ) -> None:
        """Serve the FIX session until the client or the server ends it.

        `bodies` are the messages that came with the Logon, and `receive` returns further ones. The first
        `refusals` sequence numbers are skipped. With `is_greeted`, the client has had our Logon and a ResendRequest.
        For `doubt_s` and `restarted_max`, see `schedule.Start`.
        """
        backend, sender = self._backend, self._sender
        self._doubt_s, self._restarted_max = doubt_s, restarted_max
        backend.listen(NodeEvents(), self)
        self._streams.listeners[self._stream] = sender
        try:
            with self._whole:
                async with trio.open_nursery() as nursery:
                    sender.skip(refusals)
                    nursery.start_soon(sender.run)
                    nursery.start_soon(self._conflation.run)
                    timer = Timer(self._tick_s, partial(self._tick, nursery), self.broken)
                    try:
                        if is_greeted:
                            self._asked_from, self._asked_at = self._next_in, trio.current_time()
                        else:
                            await self._greet()
                        self._delivery.tick(nursery, self._logon.heartbeat_s)  # the day may end before the first tick
                        await self._serve(bodies, receive)
                    finally:
                        timer.cancel()
                    nursery.cancel_scope.cancel()
        finally:
            sender.close()
            self._market.close()
            del self._streams.listeners[self._stream]
            backend.leave(NodeEvents(), self)
            self._market.by_type.clear()  # these form cycles, and a leader does not collect old ones
            self._reads.by_type.clear()

    async def _greet(self) -> None:
        """Answer the client's Logon, and start the recovery of what either side has missed."""
        logon, sender, number = self._logon, self._sender, self._sender.next_number
        has_gap = logon.number > self._next_in
        self._next_in += not has_gap
        self._delivery.is_recovered = number <= self._stream.confirmed and not self._doubt_s
        expected = (789, self._next_in if logon.next_expected else None)
        sender.send(compose("A", (98, 0), (108, logon.heartbeat_s), (141, "Y" if logon.reset else ""), expected))
        if not logon.next_expected:
            if has_gap:
                self._request_resend()
            return
        if has_gap:  # with tag 789, both sides resend without being asked
            self._asked_from, self._asked_at = self._next_in, trio.current_time()
        self._delivery.confirm(min(logon.next_expected, number))
        if logon.next_expected < number:
            if sender.next_number == number:  # the Logon waits for a commit
                await sender.drained()
            await sender.resend(logon.next_expected, number, self._alive)
        self._delivery.is_recovered = True

    async def _serve(self, bodies: list[str], receive: Callable[[], Awaitable[list[str]]]) -> None:
        with self._reading:
            try:
                while True:
                    await self._take(bodies)
                    await self._orders.backpressure()
                    self._alive()
                    bodies = await receive()
                    if self._is_deposed:
                        await trio.sleep_forever()
                    self._alive()
            except (LogOut, UnreadableStream) as reason:
                self.end_reason = str(reason)
            except EOFError, trio.BrokenResourceError, trio.ClosedResourceError:
                self._delivery.closed()
                self.abort("the client disconnected")
                return
        self._market.close()
        await pace()
        with trio.move_on_after(LOGOUT_S):
            await self._orders.settle(self._next_in)
            await self._sender.send_last(compose("5", (58, self.end_reason)))
            await self._delivery.logged_out()

    def abort(self, reason: str) -> None:
        """Disconnect the FIX client without a Logout message. It gets the reports that it missed after its next Logon.

        A Logout could overtake an execution report. QuickFIX counts a Logout as its next expected message whatever its
        sequence number, so it would then skip that report.
        """
        self.end_reason = self.end_reason or reason
        self._sender.stop()
        self._whole.cancel()

    def _log_out(self, reason: str) -> None:
        if self._stream.has_unconfirmed and self._context.machine.rules.extends_fix and not self._delivery.is_recovered:
            self.abort(reason)
        self.end_reason = self.end_reason or reason
        self._reading.cancel()

    @property
    def user_ids(self) -> list[str]:
        return [self._caller.user_id]

    def revoked(self, user_id: str) -> None:
        if user_id == self._caller.user_id and not self._backend.ask(IsTokenValid(self._caller)):
            self._log_out(self._why_access_ended())

    def _why_access_ended(self) -> str:
        user = self._context.machine.users[self._caller.user_id]
        key = user.keys.get(self._caller.key_id)
        if user.status == UserStatus.FROZEN:
            return "the user is frozen"
        if key is not None and key.suspension:
            return "the API key is suspended"
        return "the credentials were revoked"

    def leadership_lost(self) -> None:
        self._is_deposed = True
        self._sender.stop()
        defer(partial(self.abort, "this node is no longer the leader"))

    def going_away(self) -> None:
        self.abort("the node is shutting down")

    def broken(self) -> None:
        self.abort("internal error")

    def taken_over(self) -> None:
        self.abort("a WebSocket took over the session name")

    def _alive(self) -> None:
        self._silent_ticks = 0

    def _tick(self, nursery: trio.Nursery) -> float:
        """Send heartbeats and test requests, and end the session if the client is silent or its key expires."""
        interval_s, sender = self._logon.heartbeat_s, self._sender
        tick_s = self._tick_s
        self._silent_ticks += 1
        if self._outbox.closed:
            self.abort("the connection broke")
        elif self._silent_ticks > DISCONNECT_AFTER * interval_s / tick_s:
            self.abort("the client did not answer a TestRequest")
        elif self._silent_ticks == round(TEST_REQUEST_AFTER * interval_s / tick_s) + 1:
            sender.send(compose("1", (112, "TEST")))
        elif trio.current_time() - sender.sent_at > interval_s - tick_s:
            sender.send("0\x01")
        if 0 < self._caller.expires_s <= self._context.clock.wall_ns() / 1e9:
            self._log_out("the API key or token has expired")
        self._delivery.tick(nursery, interval_s)
        self._backend.ask(MarkInUse(self._caller))
        sender.checkpoint(urgent=self._orders.unlogged)
        self._orders.unlogged = False
        return tick_s

    # Incoming messages

    async def _take(self, bodies: list[str]) -> None:
        """Handle the FIX messages that arrived in one socket read. Raises LogOut."""
        orders, now_ns = self._orders, self._context.clock.wall_ns()
        self._streams.counts["received"] += len(bodies)
        now_s, may_place = now_ns // 10**9, self._gateway.may_place(self._caller)
        index, steps, replica = 0, 0, self._context.replica
        while index < len(bodies):
            steps += 1
            if steps % STEPS_PER_SLICE == 0 and not replica.turn_at_once():  # a read can hold over 100 messages
                orders.flush(self._next_in)
                await replica.turn()
                self._alive()
            is_order = may_place and bodies[index].startswith("35=D\x01")
            plain = orders.take_plain(bodies, index, self._next_in, now_s) if is_order else 0
            if plain or await self._handle(parse(bodies[index]), now_ns):
                self._next_in += plain or 1
            index += plain or 1
            self._delivery.is_recovered = True  # an engine that sees a gap sends its ResendRequest first
            if orders.is_full or orders.is_in_debt:
                orders.flush(self._next_in)
            if orders.is_in_debt:
                await orders.repay()
                self._alive()
        orders.flush(self._next_in)

    async def _handle(self, message: Message, now_ns: int) -> bool:
        """Handle one FIX message. Return True if it consumed the expected sequence number. Raises LogOut."""
        orders = self._orders
        if not await self._is_next(message, now_ns):
            return False
        try:
            if message.problem is not None:
                raise message.problem
            if message["35"] in ORDER_TYPES and not self._logon.scope:
                if (
                    self._handled_until_s
                    and message.get("43") == "Y"
                    and message.seconds("122") < self._handled_until_s
                ):
                    return True
                if orders.must_wait(message):
                    await orders.settle(self._next_in)
                    await orders.wait_for_other_sessions(message)
                orders.take(message)
            else:
                await self._dispatch(message)
        except InvalidMessage as problem:
            self._streams.counts["rejected"] += 1
            await self._pace()
            orders.reply(session_reject(message, problem))
        return True

    async def _is_next(self, message: Message, now_ns: int) -> bool:
        """Validate a FIX message's header, and return True if it has the expected sequence number.

        Otherwise deal with the gap, duplicate or sequence reset here, and return False. Raises LogOut.
        """
        try:
            number = message.number("34")
        except InvalidMessage as problem:
            raise LogOut(f"MsgSeqNum: {problem}") from None
        try:
            self._check_header(message, now_ns)
        except InvalidMessage as problem:
            if problem.reason in (Reason.COMP_ID, Reason.SENDING_TIME):
                reject = session_reject(message, problem)
                if number == self._next_in and message.get("35") in ORDER_TYPES:
                    self._orders.reply(reject)  # this is the order's only answer, so keep it for a resend
                else:
                    self._sender.send(reject)
                self._next_in += number == self._next_in
                raise LogOut(str(problem)) from None
            message.problem = message.problem or problem
        kind = message["35"]
        if kind == "4" and message.get("123", "N") == "N":
            await self._out_of_sequence(message, self._reset_sequence)
        elif kind == "A" and message.get("43") != "Y":
            await self._log_on_again(message, number, now_ns)
        elif kind == "2" and self._doubt_s and not self._delivery.is_recovered and self._shows_restart(message):
            await self._out_of_sequence(message, self._follow_restart)
        elif number == self._next_in:
            return True
        elif number < self._next_in:
            if message.get("43") != "Y":
                raise LogOut(f"MsgSeqNum too low, expecting {self._next_in} but received {number}")
        elif kind == "5":
            raise LogOut
        else:  # dropped: the ResendRequest covers it, and everything after it
            if kind == "2":
                await self._out_of_sequence(message, self._resend)
            self._request_resend()
        return False

    async def _log_on_again(self, message: Message, number: int, now_ns: int) -> None:
        """Restart both sequences of the running session, as a Logon with ResetSeqNumFlag asks. Raises LogOut."""
        sender, stream = self._sender, self._stream
        try:
            logon = read_logon(message, now_ns, needs_password=False)
        except InvalidMessage as problem:
            raise LogOut(str(problem)) from None
        if not logon.reset:
            self._next_in += number == self._next_in
            raise LogOut("this session is already logged on; a second Logon needs ResetSeqNumFlag (141)")
        await self._pace()
        await self._orders.settle(self._next_in)
        await sender.finish()
        self._delivery.restart(self._tested_at)  # the specification has the client wait for that Heartbeat
        sender.stop()
        try:
            await self._gateway.open(
                OpenFixSession(stream.user_id, stream.name, stream.scope, True, "", stream.user_id), ()
            )
        except (ApiError, ConsensusError) as error:
            self.abort(f"cannot write to the Raft log: {error}")
            await trio.sleep_forever()
        self._next_in, self._tested_at = 2, 0
        sender.restart(compose("A", (98, 0), (108, self._logon.heartbeat_s), (141, "Y")))

    def _shows_restart(self, request: Message) -> bool:
        """Return True if a client's first ResendRequest starts at 1, apart from the refusals that it has counted."""
        try:
            return request.number("7") <= self._restarted_max < self._stream.confirmed
        except InvalidMessage:
            return False

    async def _follow_restart(self, request: Message) -> None:
        """Serve a client that has restarted at 1 although its Logon looked like a continuation.

        Our numbers continue, and a gap fill takes the client past the reports that it had before.
        """
        await self._sender.resend(
            max(1, request.number("7")), request.number("16"), self._alive, self._stream.confirmed
        )
        self._next_in, self._handled_until_s = 1, self._doubt_s
        self._request_resend()

    def _check_header(self, message: Message, now_ns: int) -> None:
        for tag, expected in (("49", self._logon.client_id), ("56", self._logon.exchange_id)):
            if message.get(tag, expected) != expected:
                raise InvalidMessage(Reason.COMP_ID, tag, f"tag {tag} must be {expected}, as in the Logon")
        check_sending_time(message, now_ns)
        if (
            "43" in message
            and message.flag("43")
            and message["35"] != "4"
            and message.seconds("122") > message.seconds("52")
        ):
            raise InvalidMessage(Reason.SENDING_TIME, "122", "OrigSendingTime (122) is later than SendingTime (52)")

    async def _out_of_sequence(self, message: Message, handle: Callable[[Message], Awaitable[None]]) -> None:
        """Handle a FIX message that must be processed even if its sequence number is not the expected one."""
        await self._pace()
        try:
            if message.problem is not None:
                raise message.problem
            await handle(message)
        except InvalidMessage as problem:
            self._sender.send(session_reject(message, problem))

    def _request_resend(self) -> None:
        now = trio.current_time()
        if self._asked_from != self._next_in or now - self._asked_at > RESEND_PATIENCE_S:
            self._asked_from, self._asked_at = self._next_in, now
            self._sender.send(compose("2", (7, self._next_in), (16, 0)))

    async def _pace(self) -> None:
        """Count a request against the user's rate limit, and wait if it is exceeded."""
        requests = self._services.rates.socket_requests
        requests.of(self._caller.user_id).owe(1)
        await requests.cleared(self._caller.user_id)
        self._alive()  # the client's heartbeats are waiting behind this message

    async def _dispatch(self, message: Message) -> None:
        """Handle an in-sequence FIX message other than an order. Raises InvalidMessage or LogOut."""
        kind = message["35"]
        if kind == "0":
            self._delivery.answered(message.get("112", ""))
        if kind in ("0", "3", "j", "A"):  # a Logon gets here only if it is resent
            return
        await self._pace()
        if kind == "1":
            heartbeat = compose("0", (112, message["112"]))
            await self._orders.settle(self._next_in)
            await self._sender.catch_up()
            self._market.flush()
            self._sender.send(heartbeat)
            self._tested_at = self._sender.next_number
        elif kind == "2":
            await self._resend(message)
        elif kind == "4":
            message.flag("123")
            self._next_in = self._new_number(message, self._next_in + 1) - 1  # the caller adds one
        elif kind == "5":
            self._next_in += 1
            raise LogOut
        elif kind in self._queries:
            await self._answer(message, self._queries[kind])
        elif kind in ORDER_TYPES:
            self._orders.reply(business_reject(message, NOT_AUTHORIZED, "a drop copy session is read-only"))
        elif kind in MESSAGE_TYPES:
            self._orders.reply(business_reject(message, UNSUPPORTED_TYPE, f"MsgType {kind} is not supported"))
        else:
            raise InvalidMessage(Reason.MESSAGE_TYPE, "35", f"MsgType '{kind[:8]}' is not defined in FIX 4.4")

    def _new_number(self, message: Message, least: int) -> int:
        number = message.number("36")
        if not least <= number <= SEQUENCE_MAX:
            raise InvalidMessage(
                Reason.WRONG_VALUE, "36", f"NewSeqNo (36) is {number}; it must be {least} to {SEQUENCE_MAX}"
            )
        return number

    async def _reset_sequence(self, message: Message) -> None:
        self._next_in = self._new_number(message, self._next_in)

    async def _resend(self, message: Message) -> None:
        first, last = message.number("7"), message.number("16")
        if not first or 0 < last < first:
            raise InvalidMessage(Reason.WRONG_VALUE, "7", "BeginSeqNo (7) must be at least 1 and at most EndSeqNo (16)")
        self._orders.flush(self._next_in)
        await self._sender.resend(first, last, self._alive)

    async def _answer(self, message: Message, query: Callable[[Message], Iterable[str]]) -> None:
        """Run a FIX query once all earlier orders are committed, and send its replies as fast as the client reads."""
        await self._orders.settle(self._next_in)
        await self._sender.drained()
        try:
            await self._backend.do(ReadNow())
            if message["35"] == "H":
                await self._reads.fetch_evicted(message)
            elif message["35"] == "V":
                await self._market.prepare(message, self._alive)
            await self._sender.catch_up()
            with self._reads.meter():
                replies = query(message)
        except ApiError as error:
            reason = UNAVAILABLE if isinstance(error, Unavailable) else BUSINESS_REASONS.get(error.body.code, OTHER)
            replies = [business_reject(message, reason, text_of(error))]
        except InvalidMessage:
            raise
        except Exception:  # ending the connection would make the client resend the same query forever
            log.exception("FIX query %s of user %s failed", message["35"], self._caller.user_id)
            replies = [business_reject(message, OTHER, text_of(Internal()))]
        self._market.flush()
        self._orders.unlogged = True  # so that the next leader does not ask for this query again
        size = 0
        for reply in replies:
            self._sender.send(reply)
            size += len(reply)
            if size > QUERY_BYTES:
                size = 0
                await self._sender.drained()
                await self._context.replica.turn()
                await self._sender.catch_up()
                self._alive()
        self._sender.has_subscriptions = self._market.has_subscriptions
