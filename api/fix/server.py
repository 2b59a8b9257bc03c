"""Accepts FIX connections and admits their clients.

Only the leader serves sessions. Any other node closes the connection without a message, and so does a leader that
cannot admit the client right now. An initiator then tries its next address.
"""

from __future__ import annotations

import logging
import re
from contextlib import suppress
from hashlib import blake2s
from typing import Final

import trio
from cachetools import LRUCache

from api.access.audit.origin import origin_of
from api.access.identity import actions
from api.access.limits import files
from api.access.limits.pacing import pace_new
from api.access.tls import ClientStream, receive_in_turn
from api.base.errors import TOO_MANY_REQUESTS, ApiError, Forbidden, Malformed, Unavailable
from api.context.monitoring.server_errors import NO_FILES
from api.fix import schedule
from api.fix.framing import Framer, UnreadableStream, frame
from api.fix.logon import COMP_ID_MAX, Logon, check_sending_time, read_logon
from api.fix.market_data import Feeds
from api.fix.messages import InvalidMessage, Message, join, parse, timestamp
from api.fix.order_messages import text_of
from api.fix.session import Session
from api.services.fix_gateway import FixGateway
from api.services.shared import Services
from api.socket_backend.access import deny
from api.socket_backend.fix.reports import BUSTED, Execution
from api.socket_backend.fix.streams import UNLOGGED_MAX, Scope, Stream
from api.socket_backend.queries import Admit, Arm, ExceedsKeyScope, OtherSessionCount
from api.socket_backend.values import Caller
from api.transport.sockets.connection import CLOSE_GRACE_S, RECEIVE_BYTES
from api.transport.sockets.outbox import OUTBOX_BYTES_MAX, Outbox
from consensus.errors import ConsensusError
from node.exchange.commands import OpenFixSession

log = logging.getLogger(__name__)

LOGON_TIMEOUT_S: Final = 5.0
REFUSALS_KEPT: Final = 10_000  # clients whose refused Logons are counted
ENDING_S: Final = 1.0  # how long a Logon waits for the session's previous connection to end
CLOCKS_S: Final = 0.5  # the nodes exchange clock readings this often
POLL_S: Final = 0.005
_EXPECTING: Final = re.compile(r"expect\D{1,12}([0-9]{1,15})", re.IGNORECASE).search  # in a Logout for a low number
MAY_COPY: Final = {
    Scope.OWN: (),
    Scope.USER: (actions.VIEW_ORDERS, actions.VIEW_TRADES),
    Scope.EXCHANGE: (actions.VIEW_ALL_ORDERS, actions.VIEW_ALL_TRADES),
}


class FixServer:
    """The server that accepts FIX connections on one node."""

    def __init__(self, services: Services) -> None:
        self.services = services
        self.gateway = FixGateway(services)
        self.feeds = Feeds(services.backend, self.gateway, services.market.fanout)
        self.connected: set[tuple[str, str]] = set()  # user id and session name
        # Hints for `schedule.start_of`, by `_client` and user id. Without them, as on a new leader, a client may need
        # another attempt or get reports twice. Refusals of an unknown user have no user id.
        self.refusals: LRUCache[tuple[str, ...], int] = LRUCache(REFUSALS_KEPT)
        self.declined: LRUCache[tuple[str, ...], int] = LRUCache(REFUSALS_KEPT)
        # by `_credentials`, which may since be revoked
        self.users: LRUCache[tuple[str, ...], str] = LRUCache(REFUSALS_KEPT)
        self.salt = services.context.security.random_bytes(16)

    async def serve(self, accepted: trio.SocketStream) -> None:
        """Serve one connection until it ends. A failure affects only this connection."""
        if files.is_reserved(accepted.socket.fileno()):
            self.services.context.monitoring.server_errors.count(NO_FILES)
            return
        tls = self.services.context.security.tls
        stream = accepted if tls is None else await tls.secure(accepted)
        if stream is None:
            return
        try:
            address = str(stream.socket.getpeername()[0])
            with self.services.connections.enter(address) as refusal:
                if refusal is None:
                    await Connection(self, stream, address).run()
        except OSError:
            pass  # the client has already disconnected
        except Exception:
            log.exception("a FIX connection failed")
        finally:
            await trio.aclose_forcefully(stream)


class Connection:
    """One FIX client's TCP connection, from before its Logon until it closes."""

    def __init__(self, server: FixServer, stream: ClientStream, address: str) -> None:
        self._server = server
        self._services = server.services
        self._context = server.services.context
        self._stream = stream
        self._address = address
        self._framer = Framer(self._context.settings.frame_bytes_max)
        self._scope = trio.CancelScope()
        self._outbox = Outbox(stream, limit=OUTBOX_BYTES_MAX, on_overflow=self._scope.cancel)

    async def run(self) -> None:
        try:
            with self._scope:
                async with trio.open_nursery() as nursery:
                    self._outbox.start(nursery)
                    await self._serve_client()
                    await self._finish()
                    nursery.cancel_scope.cancel()
        finally:
            self._outbox.close()

    async def _receive(self) -> list[str]:
        """Read from the socket once, and return the complete FIX messages received.

        Raises EOFError, UnreadableStream or trio.BrokenResourceError.
        """
        framer, garbled = self._framer, self._framer.garbled
        bodies: list[str] = []
        if framer.failure is None:
            data = await receive_in_turn(self._stream, RECEIVE_BYTES, self._context.replica.turn)
            if not data:
                raise EOFError
            bodies = framer.feed(data)
        if framer.garbled != garbled:
            self._server.gateway.streams.counts["garbled"] += framer.garbled - garbled
        if framer.failure is not None and not bodies:
            raise framer.failure
        return bodies

    async def _finish(self) -> None:
        """Send all queued output, then discard input until the client closes the connection.

        Closing with unread input would reset the connection.
        """
        with trio.move_on_after(CLOSE_GRACE_S):
            try:
                await self._outbox.drained()
                await self._stream.send_eof()
                while await self._stream.receive_some(RECEIVE_BYTES):
                    pass
            except trio.BrokenResourceError, trio.ClosedResourceError:
                pass

    async def _serve_client(self) -> None:
        bodies: list[str] = []
        try:
            with trio.fail_after(LOGON_TIMEOUT_S):
                while not bodies and not self._framer.garbled:
                    bodies = await self._receive()
        except EOFError, UnreadableStream, trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError:
            return
        await self._services.leadership.known()
        await pace_new()
        if not bodies or not self._services.leadership.leads or (message := parse(bodies[0]))["35"] != "A":
            return
        if self._services.rates.address_requests.of(self._address).take():
            return
        caller = None
        try:
            await self._let_clocks_agree(message)
            logon = read_logon(message, self._context.clock.wall_ns())
            caller = await self._server.gateway.log_in(logon.username, logon.password, self._address)
            key, connected = (caller.user_id, logon.name), self._server.connected
            with trio.move_on_after(ENDING_S):
                while key in connected:  # noqa: ASYNC110 (rare and brief)
                    await trio.sleep(POLL_S)
            if key in connected:  # the FIX specification forbids a reply, which would disturb the other connection
                log.info("FIX session %s of %s is already logged on", logon.name, caller.user_id)
                return
            connected.add(key)
            try:
                await self._run_session(message, logon, caller, bodies[1:])
            finally:
                connected.remove(key)
        except (Unavailable, ConsensusError) as error:
            log.info("cannot admit a FIX client now: %s", error)
        except InvalidMessage as problem:
            self._refuse(message, str(problem), caller)
        except ApiError as error:
            self._refuse(message, text_of(error), caller)

    async def _let_clocks_agree(self, logon: Message) -> None:
        """Wait briefly if a Logon's time is wrong. When all clocks jump together, as on a laptop that wakes up, the
        cluster's time follows only once the nodes have exchanged their readings.
        """
        try:
            check_sending_time(logon, self._context.clock.wall_ns())
        except InvalidMessage:
            await trio.sleep(CLOCKS_S)

    async def _run_session(self, message: Message, logon: Logon, caller: Caller, bodies: list[str]) -> None:
        """Record a Logon in the Raft log, and serve its session. Raises ApiError or ConsensusError before it starts."""
        server, user_id, client = self._server, caller.user_id, _client(message)
        own = (*client, user_id)
        server.users[self._credentials(message)] = user_id
        term, known = self._services.leadership.term, server.gateway.streams.of_user(user_id).get(logon.name)
        if logon.grace_ms is None and known is not None and known.grace_ms:
            logon = logon._replace(grace_ms=known.grace_ms)
        try:
            self._admit(logon, caller, known)
        except Forbidden as error:
            deny(self._services.backend, caller, "FIX A", error)
        declined = server.declined.pop(own, None)
        refusals, unverified = server.refusals.get(own, 0), server.refusals.get(client, 0)
        if known is None and server.gateway.streams.was_displaced(user_id, logon.name):
            refusals = unverified = 0  # its News and fills need numbers that the client is sure to accept
        start = schedule.start_of(logon, known, refusals, declined, unverified)
        if known is not None and not start.reset:
            _check_numbers(logon, known)
        elif start.is_guess:
            if declined is not None or logon.next_expected:
                raise Malformed("the session starts again at 1; reset your sequence numbers, or set tag 141")
            if not (bodies := await self._try_restart(logon, own)):
                return
        origin = origin_of(self._address, caller.key_id)
        command = OpenFixSession(user_id, logon.name, logon.scope, start.reset, "", user_id, origin)
        stream = await server.gateway.open(command, server.connected)
        _check_numbers(logon, stream)
        skipped = 2 if start.is_guess else schedule.skipped(logon, stream, start)
        session = Session(self._services, server.gateway, server.feeds, self._outbox, logon, caller, stream)
        with session.claimed():  # first, or cancel on disconnect could treat the client as disconnected
            await self._arm(logon, caller, term)
            server.refusals.pop(own, None)
            server.refusals.pop(client, None)
            await session.run(
                bodies, self._receive, skipped,
                is_greeted=start.is_guess, doubt_s=start.doubt_s, restarted_max=start.restarted_max,
            )  # fmt: skip
        log.info("FIX session %s of %s ended: %s", logon.name, user_id, session.end_reason or "Logout")

    def _admit(self, logon: Logon, caller: Caller, known: Stream | None) -> None:
        """Check a Logon against the same permissions and limits as `/ws`. Raises ApiError."""
        backend, user_id = self._services.backend, caller.user_id
        for allow in MAY_COPY[logon.scope]:
            caller.require(allow)
        if backend.ask(OtherSessionCount(user_id, logon.name)) >= (most := self._context.settings.user_sockets_max):
            raise ApiError(TOO_MANY_REQUESTS, f"{user_id} has reached the limit of {most} sockets on this node")
        may_cancel = actions.CANCEL_ORDER.admits(caller.permissions)
        if caller.key_id and not may_cancel and known is not None and _has_traded(known):
            raise Forbidden("this session places orders, and your API key may not; use another SenderCompID")
        if backend.ask(ExceedsKeyScope(caller, logon.name, bool(logon.grace_ms))):
            raise Forbidden("your API key may not cancel orders, so its session cannot use cancel on disconnect")

    async def _try_restart(self, logon: Logon, client: tuple[str, ...]) -> list[str]:
        """Answer a Logon as if the client had restarted at 1, without changing the session.

        If the client resends from 1, return its messages. One that has not restarted logs out, and tries again.
        """
        self._write(client, "A", 1, (98, 0), (108, logon.heartbeat_s))
        self._write(client, "2", 2, (7, 1), (16, 0))
        with (
            trio.move_on_after(LOGON_TIMEOUT_S),
            suppress(EOFError, UnreadableStream, trio.BrokenResourceError, trio.ClosedResourceError),
        ):
            while True:
                bodies = await self._receive()
                for index, message in enumerate(map(parse, bodies)):
                    if message["35"] == "5":
                        expected = _EXPECTING(message.get("58", ""))
                        self._server.declined[client] = int(expected[1]) if expected else 0
                        return []
                    if message["35"] == "4" or message.get("34") == "1":
                        return bodies[index:]
        self._server.declined[client] = 0
        return []

    async def _arm(self, logon: Logon, caller: Caller, term: int) -> None:
        """Apply the Logon's cancel-on-disconnect setting, then check that the credentials and the leadership of `term`
        still hold. Raises ApiError or ConsensusError.
        """
        await self._services.backend.do(Arm(caller.user_id, logon.name, logon.grace_ms))
        await self._services.backend.do(Admit(caller))
        if not self._services.leadership.leads or self._services.leadership.term != term:
            raise ConsensusError("the leader changed during the Logon")

    def _refuse(self, logon: Message, text: str, caller: Caller | None) -> None:
        """Reject a FIX Logon by sending a Logout message that says what to correct, unless that could cost a report."""
        refusals, client = self._server.refusals, _client(logon)
        self._server.gateway.streams.counts["refused"] += 1
        if self._could_skip_report(logon, caller):
            log.warning("refused the FIX Logon of %r from %s without a Logout: %s", client[0], self._address, text)
        else:
            user_id = caller.user_id if caller is not None else self._server.users.get(self._credentials(logon))
            key = (*client, user_id) if user_id else client
            refusals[key] = refusals.get(key, 0) + 1
            self._write(client, "5", 1, (58, text))

    def _credentials(self, logon: Message) -> tuple[str, ...]:
        """Return the names in a Logon, and a digest of its password or key."""
        return *_client(logon), blake2s(logon.get("554", "").encode(), key=self._server.salt).hexdigest()

    def _could_skip_report(self, logon: Message, caller: Caller | None) -> bool:
        """Return True if the client may lack a numbered report, in whose place QuickFIX would count the Logout."""
        try:
            number = logon.number("34")
        except InvalidMessage:
            return False
        knows_delivery = self._context.machine.rules.extends_fix
        return number > 1 and any(
            stream.has_unconfirmed
            and (knows_delivery or stream.is_open)
            and number >= stream.next_in
            and (caller is None or caller.user_id == stream.user_id)
            and stream not in self._server.gateway.streams.listeners
            for stream in self._server.gateway.streams.named(f"fix:{logon.get('56')}:{logon.get('49')}")
        )

    def _write(self, client: tuple[str, ...], kind: str, number: int, *body: tuple[int, object]) -> None:
        now = timestamp(self._context.clock.wall_ns())
        self._outbox.write(frame(join((35, kind), (49, client[1]), (56, client[0]), (34, number), (52, now), *body)))


def _has_traded(stream: Stream) -> bool:
    """Return True if a session has placed or changed orders."""
    reports = (one for one in (*stream.waiting, *stream.numbered) if isinstance(one, Execution))
    is_own = (one.order.client_order_id and one.kind != BUSTED for one in reports)
    return not stream.scope and bool(stream.live or stream.ids or any(is_own))


def _client(logon: Message) -> tuple[str, ...]:
    """Return the SenderCompID, TargetCompID and Username of a Logon."""
    return tuple(logon.get(tag, "")[: 2 * COMP_ID_MAX] for tag in ("49", "56", "553"))


def _check_numbers(logon: Logon, stream: Stream) -> None:
    advice = "to start again at 1, set ResetSeqNumFlag (141)"
    if logon.number < stream.next_in:
        raise Malformed(f"MsgSeqNum too low, expecting {stream.next_in} but received {logon.number}; {advice}")
    highest = stream.next_out + stream.is_open * UNLOGGED_MAX + logon.number - stream.next_in
    if logon.next_expected > highest:
        raise Malformed(
            f"NextExpectedMsgSeqNum too high, at most {highest} but received {logon.next_expected}; {advice}"
        )
