"""Keeps a trading socket connected to the leader's `/ws` endpoint.

A loop connects, authenticates, serves the connection until it is lost, and starts again. State that outlives a
connection is kept elsewhere: requests in `PendingRequests`, the event position in `PrivateEvents`, and feeds
and books in `Subscriptions`.
"""

from __future__ import annotations

import logging
import math
import ssl
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final, Protocol

import msgspec
import trio

from qaexchange import errors
from qaexchange.access_token import RETRY_S, Claims
from qaexchange.bodies.credentials import KEY_FORM
from qaexchange.codec import JSON, PACKED
from qaexchange.failover.inquiry import ROUND_TRIPS
from qaexchange.failover.tasks import Inquiries
from qaexchange.models import NodeTime
from qaexchange.retry import Flow, Target
from qaexchange.route import is_another_exchange
from qaexchange.shm import ChannelMessage
from qaexchange.websocket import deadline_timer, packing, wire
from qaexchange.websocket.link import Link, LinkLost, open_link
from qaexchange.websocket.liveness import LivenessMonitor
from qaexchange.websocket.pending import CLOSE_NOT_LEADER, PendingRequests
from qaexchange.websocket.socket_settings import PONG_TIMEOUT_S, SocketSettings
from qaexchange.websocket.stream import Gap, PrivateEvents
from qaexchange.websocket.subscriptions import Client, Connection, Subscriptions

log = logging.getLogger("qaexchange.client.socket")

CLOSE_UNAUTHENTICATED: Final = 4401
CLOSE_REVOKED: Final = 4403
CLOSE_TOO_BIG: Final = 1009
CLOSE_TAKEN_OVER: Final = 4409
SHORT_HANDSHAKES: Final = 2  # after leaving a silent node behind a load balancer, which may choose that node again

_NUMBERED_EVENTS: Final = frozenset((wire.TradeEvent, wire.OrderEvent, wire.AccountEvent, wire.PackedEvents))
_LATE_S: Final = 0.1  # if the timer is this late, this process stalled; read pending data before blaming the node


class _Client(Client, Protocol):
    """The part of `TrioClient` that a socket uses."""

    local_address: str | None
    _inquiries: Inquiries

    async def _carry_out(self, flow: Flow[Any]) -> Any: ...

    @property
    def relogin(self) -> Callable[[], Awaitable[object]]: ...

    @property
    def time(self) -> Callable[[], Awaitable[NodeTime]]: ...


class ReconnectingSocket:
    """The connection manager behind `TradingSocket`. Start `run` in a task, and stop it with `close`."""

    def __init__(self, client: _Client, settings: SocketSettings, ssl_context: ssl.SSLContext) -> None:
        self.settings = settings
        self._form = PACKED if settings.packed else JSON
        self.events = PrivateEvents(settings.events_max)
        self.events.seq = settings.resume_from
        self.events.exchange_identity = settings.resume_identity
        self.pending = PendingRequests(
            client.session,
            in_flight_max=settings.in_flight_max,
            frame_bytes_max=settings.frame_bytes_max,
            form=self._form,
            leave=self._leave,
            keep_order=settings.keep_order,
        )
        self.subscriptions = Subscriptions(client, settings.shared_memory)
        self.books = self.subscriptions.books
        self.feeds = self.subscriptions.feeds
        self.shm_reader = self.subscriptions.shm_reader
        self.decoder = wire.MessageDecoder(events=settings.events, form=self._form)
        self.url = ""  # the current or most recent node
        self.reconnects = 0
        self.link: Link | None = None  # set only once authenticated
        self.ready = trio.Event()  # set while connected, and after closing
        self.lost = trio.Event()  # set while disconnected
        self.lost.set()
        self._client = client
        self._route = client.session.route
        self._ssl_context = ssl_context
        self._name = settings.session or client.session.new_id()
        self._liveness = LivenessMonitor(
            ping_after_s=settings.ping_after_s,
            pong_timeout_s=settings.pong_timeout_s,
            reply_timeout_s=settings.reply_timeout_s,
            silence_s=settings.silence_s,
        )
        self._inquiries = client._inquiries
        self._target: Target | None = None  # the connected node, if the others can say whether it still leads
        self._is_redirected = False  # a node has just named the one that the socket connects to
        self._short_handshakes = 0  # that are left
        self._accepted: Claims | None = None  # of the token that the node holds for this connection
        self._offered: Claims | None = None  # of the token that was last sent to replace it
        self._next_offer_at = 0.0
        self._user_id: str | None = None  # whose socket this is, from its first connection on
        self._username: str | None = None  # known only after a login by name
        self._checked_token: str | None = None  # the last one that a node has confirmed as this user's
        self._failures = 0  # consecutive failed connections
        self._identity = ""  # of the exchange of the last connection
        self._lost: LinkLost | None = None  # the reason for abandoning the current connection
        self._nursery: trio.Nursery  # belongs to the current connection
        self._scope: trio.CancelScope | None = None  # cancels the current connection
        self._stop: trio.CancelScope | None = None  # cancels `run`

    def close(self) -> None:
        """Close the socket. Unanswered commands fail with OutcomeUnknown if they were sent, or else with
        SocketClosed.
        """
        self._end(errors.SocketClosed("the socket was closed"))
        if self._stop is not None:
            self._stop.cancel()

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Stay connected to the leader until `close`. The task counts as started once the first connection is ready.

        If the first connection fails, raises Unauthenticated, or Unavailable after the client's `timeout_s`.
        """
        give_up_at = trio.current_time() + self._client.session.timeout_s
        started = False
        failure: errors.ClientError | None = None

        def connected() -> None:
            nonlocal started
            if not started:
                started = True
                task_status.started()

        deadline_timer.begin(self._check_timeouts)
        try:
            async with trio.open_nursery() as nursery:
                self.pending.run_in(nursery)
                if self.shm_reader is not None:
                    nursery.start_soon(self.shm_reader.run)
                self._stop = nursery.cancel_scope
                while True:
                    url = self._route.current
                    lost = await self._serve_connection(url, connected)
                    self._disconnected(url, lost)
                    if lost.code == CLOSE_TAKEN_OVER:
                        raise errors.Conflict(f"another client has taken over session {self._name!r}", asked=url)
                    if lost.code in (CLOSE_UNAUTHENTICATED, CLOSE_REVOKED):
                        await self._log_in_again(lost)
                    if not started and trio.current_time() > give_up_at:
                        reasons = "; ".join(f"{node}: {why}" for node, why in self.pending.trouble.items())
                        raise errors.Unavailable(f"no leader found: {reasons}", asked="open a trading socket")
                    self._is_redirected = not lost.move_on
                    if lost.move_on:
                        self._route.next(url)
                    self._failures += 1
                    await trio.sleep(self._route.pause_s(failures=self._failures))
        except* errors.ClientError as group:
            failure = _first(group)
            self._end(failure)
        finally:
            deadline_timer.end(self._check_timeouts)
            self._end(errors.SocketClosed("the socket was closed"))
        if failure is not None and not started:
            raise failure

    # One connection

    async def _serve_connection(self, url: str, connected: Callable[[], None]) -> LinkLost:
        """Connect, authenticate and serve until the connection is lost. Return the reason."""
        self._lost = None
        link: Link | None = None
        try:
            timeout_s = self._liveness.connect_timeout_s(url, self.settings.connect_timeout_s)
            is_short = self._short_handshakes > 0
            if is_short:
                self._short_handshakes -= 1
                timeout_s = min(timeout_s, self._short_handshake_s())
            self._scope = trio.move_on_after(timeout_s)
            with self._scope, self._inquiries.watching(self._handshake_target(url), self._replaced):
                link = await open_link(
                    url, "/ws", self._ssl_context, self._form.subprotocol, self._client.local_address
                )
            if self._lost is not None:
                return self._lost
            if link is None:
                if not is_short:
                    self._liveness.handshake_timed_out(url)
                return LinkLost(f"the WebSocket handshake did not finish within {timeout_s:g} s")
            async with trio.open_nursery() as nursery:
                self._nursery, self._scope = nursery, nursery.cancel_scope
                nursery.start_soon(self._until_lost, link.write_loop)
                nursery.start_soon(self._until_lost, self._read, link, url, connected)
        except LinkLost as lost:
            return lost
        finally:
            self.link = self._scope = None
            self.subscriptions.disconnected()
            if self._target is not None:
                self._inquiries.withdraw(self._target, self._replaced)
            if link is not None:
                await link.aclose()
        return self._lost or LinkLost("the connection was lost")

    def _short_handshake_s(self) -> float:
        # The ping interval grows with the number of sockets, so a rush of reconnects keeps the usual timeout.
        return self._liveness.idle_ping_s / 2 + ROUND_TRIPS * self._route.round_trip_s

    def _handshake_target(self, url: str) -> Target | None:
        # After a failover, the new leader is slow because everybody connects. Questions would add to the rush.
        if self._is_redirected or not self._route.has_witness():
            return None
        return Target(
            url, self._route.term, is_term_current=self._route.term > 0, exchange_identity=self._route.exchange_identity
        )

    async def _until_lost(self, task: Callable[..., object], *arguments: object) -> None:
        """Run a connection's read or write loop. If it raises LinkLost, cancel all tasks of that connection."""
        try:
            await task(*arguments)  # type: ignore[misc]
        except LinkLost as lost:
            self._leave(lost)

    async def _read(self, link: Link, url: str, connected: Callable[[], None]) -> None:
        with trio.move_on_after(self.settings.auth_timeout_s) as scope:
            response, rest = await self._authenticate(link, url)
        if scope.cancelled_caught:
            raise LinkLost(f"the node did not answer the auth message within {self.settings.auth_timeout_s} s")
        self._connected(link, url, response)
        connected()
        self._dispatch(rest)
        await link.read_loop(self._on_frame)

    def _on_frame(self, frame: bytes) -> None:
        """Handle one received frame. Raises LinkLost if the connection cannot continue."""
        messages = self._decode(frame)
        if messages and type(messages[0]) is wire.PackedResults:
            self.pending.answered(messages)
        elif _NUMBERED_EVENTS.issuperset(map(type, messages)):
            self._private(messages)
        else:
            self._dispatch(messages)

    def _decode(self, frame: bytes) -> list[wire.Incoming]:
        try:
            return self.decoder.decode(frame)
        except msgspec.DecodeError as error:
            log.warning("reconnecting, because the node sent an invalid message: %s", error)
            raise LinkLost(f"the node sent an invalid message: {error}") from None

    async def _authenticate(self, link: Link, url: str) -> tuple[wire.AuthResponse, list[wire.Incoming]]:
        """Authenticate, and return the response and any messages that arrived with it. Raises LinkLost."""
        token = self._client.session.token
        if token is None:
            raise LinkLost("not logged in", CLOSE_UNAUTHENTICATED)
        self._accepted = self._client.session.access.claims
        credentials = self._client.session._credentials
        username = credentials[0] if credentials else None
        if self._accepted is not None:  # before `auth`, which would set the other user's cancel on disconnect
            self._check_user(self._accepted.sub, username)
        is_new_key = self._accepted is None and self._checked_token not in (None, token)
        cancel_ms = None if is_new_key else self.settings.cancel_on_disconnect_ms
        link.send(
            wire.message(
                "auth",
                None,
                self._form,
                token=token,
                session=self._name,
                resume_from=self.events.resume_from if self.settings.events else None,
                cancel_on_disconnect_ms=cancel_ms,
            )
        )
        while True:
            messages = [message for frame in await link.receive() for message in self._decode(frame)]
            for position, message in enumerate(messages):
                if isinstance(message, wire.AuthResponse):
                    if not message.success:
                        body = message.error or errors.ErrorBody(0, "", "authentication failed")
                        error = errors.from_body(body, asked="authenticate on the trading socket")
                        if isinstance(error, errors.Unauthenticated):
                            raise LinkLost(body.message, CLOSE_UNAUTHENTICATED)
                        raise error  # logging in again would not help
                    self._check_user(message.user_id, username)  # only the node knows the user of an API key
                    self._user_id = message.user_id
                    self._username = username
                    self._checked_token = token
                    if cancel_ms != self.settings.cancel_on_disconnect_ms:
                        raise LinkLost("the new key has yet to set cancel on disconnect", move_on=False)
                    link.traces = message.traces
                    link.packed = message.packed
                    self._note_leader(url, message)
                    if self.settings.events and not self.events.accept_identity(message.exchange_identity):
                        raise LinkLost("the exchange has a new identity", move_on=False)
                    self.events.start(message.event_seq)
                    return message, messages[position + 1 :]
                if isinstance(message, wire.LeaderChange):
                    raise self._follow(message)
                if isinstance(message, wire.Failure) and message.error is not None:
                    raise LinkLost(message.error.message)  # for example, a leader without a quorum

    def _check_user(self, user_id: str | None, username: str | None) -> None:
        """Raise Unauthenticated if the client's user has changed. On a new exchange, a name can have another id."""
        if self._user_id in (None, user_id) or (username is not None and username == self._username):
            return
        raise errors.Unauthenticated(
            f"this socket belongs to user {self._user_id}, but its client has since logged in as {user_id}; "
            "use one client for each user",
            asked="authenticate on the trading socket",
        )

    def _note_leader(self, url: str, response: wire.AuthResponse) -> None:
        self._route.note_identity(url, response.exchange_identity)
        self._route.term = response.term
        self._route.forwards = response.term > 0 and response.leader is None
        if response.term and self._route.has_witness():
            self._target = Target(
                url, response.term, is_term_current=True, exchange_identity=self._route.exchange_identity
            )
            self._liveness.idle_ping_s = response.idle_ping_ms / 1000
        else:
            self._target = None
            self._liveness.idle_ping_s = math.inf

    def _connected(self, link: Link, url: str, response: wire.AuthResponse) -> None:
        """Start using an authenticated connection: resubscribe, then resend unanswered requests."""
        if self.url:
            self.reconnects += 1
        self.url = url
        self.link = link
        self._liveness.begin(url)
        self._route.good()
        self._failures = 0
        self._short_handshakes = 0
        if not self.settings.events:
            self._send_once("unsubscribe", channels=["account"])
        is_same_exchange = not is_another_exchange(self._identity, response.exchange_identity)
        self._identity = response.exchange_identity or self._identity
        connection = Connection(self._send_once, self._nursery)
        self.subscriptions.connected(connection, is_same_exchange=is_same_exchange)
        self.pending.connect(link)
        self.lost = trio.Event()
        self.ready.set()

    def _disconnected(self, url: str, lost: LinkLost) -> None:
        if self.ready.is_set():
            self.ready = trio.Event()
        self.lost.set()
        if lost.code == CLOSE_TOO_BIG:
            self.pending.refuse_largest()
        self.pending.disconnect()
        self.pending.trouble[url] = str(lost)

    async def _log_in_again(self, lost: LinkLost) -> None:
        if lost.code == CLOSE_REVOKED and KEY_FORM.fullmatch(self._client.session.token or ""):
            return  # a key survives a change of roles; if it was revoked, the next connection says so
        if not self._client.session.can_log_in:
            if lost.code == CLOSE_UNAUTHENTICATED and self.url and not self._failures:
                return  # the program may have set a new token; if not, the next connection says what is wrong
            raise errors.Unauthenticated(str(lost), asked="authenticate on the trading socket")
        try:
            await self._client.relogin()
        except errors.Unavailable:
            pass  # retried on the next connection

    def _leave(self, lost: LinkLost) -> None:
        """Drop the current connection so that the socket reconnects. If called again, the first reason is kept."""
        if self._lost is None:
            self._lost = lost
        if self._scope is not None:
            self._scope.cancel()

    def _replaced(self, reason: str) -> None:
        if self._route.forwards and self._route.current == self.url:
            self._short_handshakes = SHORT_HANDSHAKES
        self._leave(LinkLost(reason, move_on=False))

    def _follow(self, message: wire.LeaderChange) -> LinkLost:
        url = message.leader.url if message.leader is not None else None
        followed = url != self._liveness.suspect and self._route.follow(url)
        return LinkLost(f"the leader is {url or 'not known'}", CLOSE_NOT_LEADER, move_on=not followed)

    # Messages

    def _dispatch(self, messages: Sequence[wire.Incoming]) -> None:
        """Pass each message of a received frame to its handler. Raises LinkLost if the connection cannot continue."""
        if not messages or self.pending.answered(messages):
            return
        for message in messages:
            if type(message) in _NUMBERED_EVENTS:
                self._private([message])
            elif isinstance(message, wire.Reset):
                self.events.take(message)
            elif isinstance(message, ChannelMessage):
                self.subscriptions.from_socket(message)
            elif isinstance(message, wire.SubscribeResponse):
                self.subscriptions.answered(message)
            elif isinstance(message, wire.AuthResponse) and message.success:
                self._accepted = self._offered
            elif isinstance(message, wire.LeaderChange):
                self._leave(self._follow(message))
            elif isinstance(message, wire.Failure):
                self.pending.failed_frame(message)

    def _private(self, messages: Sequence[Any]) -> None:
        """Deliver private events, and those of `packed_events` messages, in as few runs as possible."""
        events: list[Any] = []
        try:
            for message in messages:
                if events and message.prev_seq != events[-1].event_seq:
                    self.events.take_consecutive(events)
                    events = []
                if type(message) is wire.PackedEvents:
                    events += packing.events_of(message)
                else:
                    events.append(message)
            self.events.take_consecutive(events)
        except packing.MALFORMED as error:
            log.warning("reconnecting, because the node sent invalid packed events: %s", error)
            raise LinkLost(f"the node sent invalid packed events: {error}") from None
        except Gap as gap:
            raise LinkLost(str(gap), move_on=False) from None

    async def exchange_time_ns(self) -> int | None:
        """Return the time of the newest log entry, or None if REST does not answer."""
        try:
            return (await self._client.time()).state_time_ns
        except errors.ClientError:
            return None

    def _send_once(self, kind: str, **fields: object) -> int:
        """Send a message that is not resent after a reconnect, and return its id."""
        assert self.link is not None
        number = self.pending.next_number()
        try:
            self.link.send(wire.message(kind, number, self._form, **fields))
        except LinkLost:
            pass  # the reader task will notice the lost connection
        return number

    # Timeouts and shutdown

    def _check_timeouts(self, now: float, late_s: float) -> None:
        """Expire overdue requests, and ping or abandon an unresponsive node."""
        oldest = self.pending.overdue(now)
        link = self.link
        if link is None or late_s > _LATE_S:
            return
        reason = self._liveness.verdict(now, oldest, link.received_at, link.spoke_at)
        if reason is not None:
            self._leave(LinkLost(reason))
            return
        self._keep_token(now)
        if self._liveness.wants_ping(now, oldest, link.received_at):
            link.ping()
        if self._target is not None:
            self._ask_while_silent(self._target, now)

    def _keep_token(self, now: float) -> None:
        """Renew the client's token when it is due, and pass it to the node, which would close the socket at expiry."""
        session = self._client.session
        if self._lost is not None or self.pending.ended is not None:
            return
        if session.access.begin_renewal():
            self._nursery.start_soon(self._renew_token)
        claims = session.access.claims
        if claims is None or self._accepted is None or not claims.extends(self._accepted):
            return
        if claims != self._offered or now >= self._next_offer_at:  # the node may have rate-limited the last offer
            self._offered = claims
            self._next_offer_at = now + RETRY_S
            self._send_once("auth", token=session.token)

    async def _renew_token(self) -> None:
        await self._client._carry_out(self._client.session.renew_token(RETRY_S))

    def _ask_while_silent(self, target: Target, now: float) -> None:
        if not self._liveness.is_silent(now):
            self._inquiries.withdraw(target, self._replaced)
            return
        inquiry = self._inquiries.join(target, self._replaced)
        if self.settings.pong_timeout_s == PONG_TIMEOUT_S:  # a user's own timeout is strict
            self._liveness.trusted_until = inquiry.trusted_until

    def _end(self, error: errors.ClientError) -> None:
        """Shut down, failing pending requests and closing all streams."""
        if self.pending.ended is None:
            failure = None if isinstance(error, errors.SocketClosed) else error
            self.subscriptions.close(failure)
            self.pending.end(error)
            self.events.close(failure or StopAsyncIteration())
            self.ready.set()
            self.lost.set()


def _first(group: BaseExceptionGroup[errors.ClientError]) -> errors.ClientError:
    """Return the first exception in a possibly nested group."""
    first = group.exceptions[0]
    return _first(first) if isinstance(first, BaseExceptionGroup) else first
