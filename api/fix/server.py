"""Accepts FIX connections and admits their clients.

Only the leader serves sessions. Any other node closes the connection without a message, and so does a leader that
cannot admit the client right now. An initiator then tries its next address.
"""

from __future__ import annotations

import logging
from collections import OrderedDict
from typing import Final

import trio

from api.backend.fix_gateway import FixGateway
from api.backend.fix_streams import UNLOGGED_MAX, Scope
from api.backend.queries import Admit, Arm, ExceedsKeyScope, OtherSessionCount
from api.backend.values import Caller
from api.errors import TOO_MANY_REQUESTS, ApiError, Forbidden, Malformed, Unavailable
from api.fix.framing import Framer, UnreadableStream, frame
from api.fix.logon import COMP_ID_MAX, Logon, read_logon
from api.fix.market_data import Feeds
from api.fix.messages import InvalidMessage, Message, join, parse, timestamp
from api.fix.order_messages import text_of
from api.fix.session import Session
from api.http.tls import ClientStream, receive_in_turn
from api.identity.permissions import P, any_of
from api.services import Services
from api.sockets.connection import CLOSE_GRACE_S, RECEIVE_BYTES
from api.sockets.outbox import OUTBOX_BYTES_MAX, Outbox
from consensus.errors import ConsensusError
from node.exchange.commands import OpenFixSession

log = logging.getLogger(__name__)

LOGON_TIMEOUT_S: Final = 5.0
REFUSALS_KEPT: Final = 10_000  # clients whose refused Logons are counted
MAY_COPY: Final = {
    Scope.OWN: (),
    Scope.USER: (any_of(P.VIEW_OWN_ORDERS, P.VIEW_ALL_ORDERS), any_of(P.VIEW_OWN_TRADES, P.VIEW_ALL_TRADES)),
    Scope.EXCHANGE: (any_of(P.VIEW_ALL_ORDERS), any_of(P.VIEW_ALL_TRADES)),
}


class FixServer:
    """The server that accepts FIX connections on one node."""

    def __init__(self, services: Services) -> None:
        self.services = services
        self.gateway = FixGateway(services)
        self.feeds = Feeds(services.backend, self.gateway)
        self.connected: set[tuple[str, str]] = set()  # user id and session name
        # QuickFIX counts the Logout that rejects a Logon as a received message. The next Logon reply skips one sequence
        # number per rejection, or its number would be too low for the client.
        self.refusals: OrderedDict[tuple[str, ...], int] = OrderedDict()

    async def serve(self, accepted: trio.SocketStream) -> None:
        """Serve one connection until it ends. A failure affects only this connection."""
        tls = self.services.context.tls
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
                    nursery.start_soon(self._outbox.run)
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
            except (trio.BrokenResourceError, trio.ClosedResourceError):
                pass

    async def _serve_client(self) -> None:
        bodies: list[str] = []
        try:
            with trio.fail_after(LOGON_TIMEOUT_S):
                while not bodies and not self._framer.garbled:
                    bodies = await self._receive()
        except (EOFError, UnreadableStream, trio.TooSlowError, trio.BrokenResourceError, trio.ClosedResourceError):
            return
        await self._services.leadership.known()
        if not bodies or not self._services.leadership.leads or (message := parse(bodies[0]))["35"] != "A":
            return
        if self._services.rates.address_requests.of(self._address).take():
            return
        try:
            logon = read_logon(message, self._context.clock.wall_ns())
            caller = await self._server.gateway.log_in(logon.username, logon.password, self._address)
            key = caller.user_id, logon.name
            # The FIX specification forbids a reply, which would disturb the existing connection.
            if key in self._server.connected:
                log.info("FIX session %s of %s is already logged on", logon.name, caller.user_id)
                return
            self._server.connected.add(key)
            try:
                term = self._services.leadership.term
                session = await self._admit(logon, caller)
                # Claim the session before enabling cancel on disconnect, which could otherwise treat the client as
                # disconnected.
                with session.claimed():
                    await self._arm(logon, caller, term)
                    await session.run(bodies[1:], self._receive, self._server.refusals.pop(_client(message), 0))
            finally:
                self._server.connected.remove(key)
            log.info("FIX session %s of %s ended: %s", logon.name, caller.user_id, session.end_reason or "Logout")
        except (Unavailable, ConsensusError) as error:
            log.info("cannot admit a FIX client now: %s", error)
        except InvalidMessage as problem:
            self._refuse(message, str(problem))
        except ApiError as error:
            self._refuse(message, text_of(error))

    async def _admit(self, logon: Logon, caller: Caller) -> Session:
        """Check a Logon against the same permissions and limits as `/ws`, and record it in the Raft log.

        Raises ApiError or ConsensusError.
        """
        server, backend, user_id = self._server, self._services.backend, caller.user_id
        for allow in MAY_COPY[logon.scope]:
            caller.require(allow)
        if backend.ask(OtherSessionCount(user_id, logon.name)) >= (most := self._context.settings.user_sockets_max):
            raise ApiError(TOO_MANY_REQUESTS, f"{user_id} has reached the limit of {most} sockets on this node")
        if backend.ask(ExceedsKeyScope(caller, logon.name, bool(logon.grace_ms))):
            raise Forbidden("your API key may not cancel orders, so its session cannot use cancel on disconnect")
        known = server.gateway.streams.of_user(user_id).get(logon.name)
        reset = known is None or logon.reset or logon.starts_new_day(known)
        _check_number(logon, 1 if known is None or reset else known.next_in)
        command = OpenFixSession(user_id, logon.name, logon.scope, reset, "", user_id, self._address)
        stream = await server.gateway.open(command, server.connected)
        _check_number(logon, stream.next_in)
        return Session(self._services, server.gateway, server.feeds, self._outbox, logon, caller, stream)

    async def _arm(self, logon: Logon, caller: Caller, term: int) -> None:
        """Apply the Logon's cancel-on-disconnect setting, then check that the credentials and the leadership of `term`
        still hold. Raises ApiError or ConsensusError.
        """
        await self._services.backend.do(Arm(caller.user_id, logon.name, logon.grace_ms))
        await self._services.backend.do(Admit(caller))
        if not self._services.leadership.leads or self._services.leadership.term != term:
            raise ConsensusError("the leader changed during the Logon")

    def _refuse(self, logon: Message, text: str) -> None:
        """Reject a FIX Logon by sending a Logout message that says what to correct."""
        refusals, client = self._server.refusals, _client(logon)
        refusals[client] = min(refusals.get(client, 0) + 1, UNLOGGED_MAX // 2)
        if len(refusals) > REFUSALS_KEPT:
            refusals.popitem(last=False)
        now = timestamp(self._context.clock.wall_ns())
        fields = join((35, 5), (49, client[1]), (56, client[0]), (34, 1), (52, now), (58, text))
        self._outbox.write(frame(fields))


def _client(logon: Message) -> tuple[str, ...]:
    """Return the SenderCompID, TargetCompID and Username of a Logon."""
    return tuple(logon.get(tag, "")[: 2 * COMP_ID_MAX] for tag in ("49", "56", "553"))


def _check_number(logon: Logon, expected: int) -> None:
    if logon.number < expected:
        raise Malformed(
            f"MsgSeqNum too low, expecting {expected} but received {logon.number}; to start again at 1, set "
            "ResetSeqNumFlag (141)"
        )
