"""One connection on `/ws/public`: market data without a login, if `[api] public_market_data` allows it."""

from __future__ import annotations

from functools import cached_property
from typing import Any, Final

import trio

from api.access.limits.connections import mark_known
from api.base.errors import ApiError, Forbidden, Unauthenticated
from api.base.frame_encoding import Broadcast
from api.base.timers import Timer
from api.services.shared import Services
from api.socket_backend.queries import ExchangeIdentity, NodeEvents
from api.transport.sockets import closing
from api.transport.sockets.connection import BaseConnection
from api.ws import idle_pings
from api.ws import messages as ms
from api.ws import requests as rq
from api.ws.codec import Codec
from api.ws.pipeline import failed
from api.ws.reading import Unreadable, id_of, read_single
from api.ws.subscriptions import AnonymousClient, Subscriptions
from api.ws.throttle import charge

MARKET_CHANNELS: Final = ("kline", "last_price", "orderbook", "tick", "trades")
UNANSWERED_PINGS_MAX: Final = 2


class PublicSession:
    """A session that accepts only `subscribe`, `unsubscribe` and `ping`. Rate limits apply to the client's address."""

    sockets: Final = 1
    user_ids: Final = ()

    def __init__(self, services: Services, connection: BaseConnection[Codec]) -> None:
        self._services = services
        self._connection = connection
        self._anonymous = AnonymousClient(connection.address)

    async def run(self) -> None:
        """Serve the WebSocket connection until the client or the server closes it."""
        services, connection = self._services, self._connection
        services.backend.listen(NodeEvents(), self)
        try:
            async with trio.open_nursery() as nursery:
                subscriptions = Subscriptions(services, connection, nursery)
                timer = Timer(0, self._beat, self.broken)
                try:
                    connection.outbox.start(nursery)
                    self._admit()
                    while not connection.closing and (payloads := await connection.receive()):
                        for payload in payloads:
                            if not connection.closing:
                                self._answer(subscriptions, read_single(connection.codec, payload))
                        await connection.drained()
                finally:
                    timer.cancel()
                    subscriptions.close()
                await connection.finish()
                nursery.cancel_scope.cancel()
        finally:
            connection.closing = True
            connection.outbox.close()
            idle_pings.release(self)
            services.backend.leave(NodeEvents(), self)

    def _admit(self) -> None:
        if not self._services.context.settings.public_market_data:
            error = Unauthenticated("market data is not public on this exchange; log in and use /ws")
            self._send(failed(ms.ErrorMessage, None, error))
            self._connection.close(closing.NOT_AUTHENTICATED)
        elif not self._services.leadership.leads:
            self.leadership_lost()

    def _beat(self) -> float:
        self._connection.heartbeat(UNANSWERED_PINGS_MAX)
        return self._services.context.settings.heartbeat_seconds

    @cached_property
    def _identity(self) -> str:
        """The exchange's identity. The node closes its sockets when that changes."""
        return self._services.backend.ask(ExchangeIdentity())

    def _answer(self, subscriptions: Subscriptions, request: Any) -> None:
        if type(request) is rq.Ping:
            interval_ms = idle_pings.interval_ms(self, self._services.context.settings.heartbeat_seconds)
            term = self._services.leadership.term
            self._send(ms.Pong(id=request.id, term=term, idle_ping_ms=interval_ms, exchange_identity=self._identity))
        elif type(request) in (rq.Subscribe, rq.Unsubscribe):
            try:
                instruments, initial_states = self._subscribe(subscriptions, request)
            except ApiError as error:
                self._send(failed(ms.SubscribeResponse, request.id, error))
                return
            mark_known()
            data = ms.Subscribed(request.channels, instruments, 0)
            self._send(ms.SubscribeResponse(id=request.id, success=True, data=data))
            for state in initial_states:
                subscriptions.send(state)
        else:
            other = Forbidden("this socket accepts only single subscribe, unsubscribe and ping messages; use /ws")
            self._send(failed(ms.ErrorMessage, id_of(request), request.error if type(request) is Unreadable else other))

    def _subscribe(
        self, subscriptions: Subscriptions, request: rq.Subscribe | rq.Unsubscribe
    ) -> tuple[list[str], list[Broadcast]]:
        for refusal in charge(self._services.rates, self._anonymous.user_id, request).values():
            raise refusal
        if isinstance(request, rq.Unsubscribe):
            return subscriptions.unsubscribe(request), []
        for channel in request.channels:
            if channel not in MARKET_CHANNELS:
                raise Forbidden(
                    f"channels: {channel} needs a login; the public channels are {', '.join(MARKET_CHANNELS)}"
                )
        return subscriptions.subscribe(self._anonymous, request)

    def _send(self, message: Any) -> None:
        codec = self._connection.codec
        self._connection.send_frame(codec.frame(codec.encode(message)))

    # Node events

    def revoked(self, user_id: str) -> None:
        pass

    def leadership_lost(self) -> None:
        self._connection.close_soon(lambda: self._connection.close(closing.NO_QUORUM))

    def going_away(self) -> None:
        self._connection.close(closing.GOING_AWAY)

    def broken(self) -> None:
        self._connection.close(closing.INTERNAL)
