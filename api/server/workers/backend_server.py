"""The node's end of its connection to one API worker process. It runs the orders, queries and subscriptions that the
worker sends on behalf of its clients.
"""

from __future__ import annotations

import logging
import time
from collections.abc import Callable, Hashable, Sequence
from functools import lru_cache
from typing import Any, Final

import trio

from api.access.identity.tokens import claims_of
from api.base.errors import ApiError, Internal
from api.base.frame_encoding import Update
from api.server.workers import protocol as workers_protocol
from api.server.workers.link import Link
from api.server.workers.protocol import (
    Answer,
    Answered,
    Ask,
    Do,
    Leave,
    Listen,
    NodeStatus,
    Notification,
    Ready,
    Replied,
    Submit,
    UsageReport,
)
from api.services.shared import Services
from api.socket_backend import queries as backend_queries
from api.socket_backend.replies import OrderResponse
from api.socket_backend.values import Announced, BookUpdate, Caller, Changed, PrivateEvents
from api.transport.sockets.tracing import submit
from qaexchange.bodies.events import NoticeEvent

log = logging.getLogger(__name__)

CALLERS_MAX: Final = 16_384


class RemoteListener:
    """Subscribes to updates in the node on behalf of an API worker process, and forwards each update to that worker."""

    __slots__ = ("_number", "_server", "topics")
    user_ids: Final = None

    def __init__(self, server: BackendServer, number: int) -> None:
        self._server = server
        self._number = number
        self.topics: dict[Hashable, backend_queries.Topic[Any]] = {}  # by `protocol.topic_key`

    @property
    def sockets(self) -> int:
        """The number of WebSockets that the worker serves."""
        return self._server.sockets

    def _notify(self, method: str, fact: Any = None) -> None:
        self._server.link.enqueue(Notification(self._number, method, fact))

    def private(self, update: Update[PrivateEvents]) -> None:
        self._notify("private", update.fact)

    def noticed(self, notices: list[NoticeEvent]) -> None:
        self._notify("noticed", notices)

    def changed(self, update: Update[Changed]) -> None:
        self._notify("changed", update.fact)

    def announced(self, update: Announced) -> None:
        self._notify("announced", update)

    def touched(self, update: BookUpdate) -> None:
        self._notify("touched", update)

    def redefined(self, instrument_id: str) -> None:
        self._notify("redefined", instrument_id)

    def revoked(self, user_id: str) -> None:
        self._notify("revoked", user_id)

    def taken_over(self) -> None:
        self._notify("taken_over")

    def leadership_lost(self) -> None:
        self._server.send_status()  # so that the worker can name the new leader to its clients
        self._notify("leadership_lost")

    def going_away(self) -> None:
        self._notify("going_away")

    def broken(self) -> None:
        self._notify("broken")


class BackendServer:
    """Handles the requests of one API worker process inside the node. `run` processes its messages until the worker
    disconnects, then removes its subscriptions.
    """

    def __init__(
        self,
        services: Services,
        link: Link[workers_protocol.FromWorker],
        number: int,
        took: Callable[[workers_protocol.Usage], None],
    ) -> None:
        """Serve the API worker with id `number`. `took` is called with the rate limit usage that the worker reports."""
        self.sockets = 0  # open WebSockets in the worker
        self.ready = trio.Event()  # set when the worker can take connections
        self.link = link
        self._context = services.context
        self._replica = services.context.replica
        self._backend = services.backend
        self._delays = services.market.fanout.worker_delays
        self._number = number
        self._took = took
        self._subscriptions: dict[int, RemoteListener] = {}
        self._caller = lru_cache(CALLERS_MAX)(_caller)
        self._awaited = False  # the worker is blocked on a query result
        self._nursery: trio.Nursery
        self._handlers: dict[type, Callable[[Any], None]] = {
            Submit: self._submit,
            Ask: self._ask,
            Do: lambda message: self._nursery.start_soon(self._do, message),
            Listen: self._listen,
            Leave: self._leave,
            UsageReport: self._record_usage,
            Ready: lambda _word: self.ready.set(),
        }

    async def run(self) -> None:
        """Handle an API worker's messages until its connection to the node closes, then raise LinkClosed."""
        try:
            async with trio.open_nursery() as self._nursery:
                self._nursery.start_soon(self.link.run)
                while True:
                    await trio.lowlevel.wait_readable(self.link.end)
                    await self.link.clear()
                    await self._replica.turn()
                    self.handle_messages()
        finally:
            self._delays.pop(self._number, None)
            for listener in self._subscriptions.values():
                for topic in listener.topics.values():
                    self._backend.leave(topic, listener)
            self._backend.ask(backend_queries.ClosedBars(more=False, asker=self._number))

    def handle_messages(self) -> None:
        """Handle the messages that have arrived from the API worker. Raises LinkClosed."""
        for message in self.link.receive():
            try:
                self._handlers[type(message)](message)
            except Exception:
                log.exception(
                    "failed to handle a %s message from an API worker; closing its sockets", type(message).__name__
                )
                self._abandon_sockets()
        if self._awaited:
            self._awaited = False
            self.link.send()

    def _abandon_sockets(self) -> None:
        for listener in self._subscriptions.values():
            if backend_queries.NodeEvents() in listener.topics:
                listener.broken()

    def send_status(self) -> None:
        ahead_ns = self._context.clock.wall_ns() - time.time_ns()
        self.link.enqueue(NodeStatus(self._replica.status(), ahead_ns))

    # Orders

    def _submit(self, message: Submit) -> None:
        try:
            self._enter(message)
        except Exception:
            log.exception("failed to submit orders that an API worker sent for user %s", message.user_id)
            self._reply(message, None)

    def _enter(self, message: Submit) -> None:
        orders, user_id = message.orders, message.user_id
        refusals: dict[int, OrderResponse] = {}

        def done(replies: Sequence[OrderResponse] | None) -> None:
            if refusals and replies is not None:
                others = iter(replies)
                replies = [refusals.get(index) or next(others) for index in range(len(orders))]
            self._reply(message, replies)

        came_at = trio.current_time() - (time.monotonic() - message.sent_s)
        tracer = self._context.monitoring.tracer
        caller = self._caller(user_id, message.key_id, message.address)
        refusals = submit(self._backend, tracer, caller, orders, done, came_at)
        if len(refusals) == len(orders):
            done(())

    def _reply(self, message: Submit, replies: Sequence[OrderResponse] | None) -> None:
        self.link.enqueue(Replied(message.number, replies))  # type: ignore[arg-type]

    def _record_usage(self, message: UsageReport) -> None:
        if message.refused:
            self._replica.crowded_out(message.refused)
        self._took(message.spent)
        self._delays[self._number] = message.market_data_delay_s

    # Queries and operations

    def _ask(self, message: Ask) -> None:
        answer = self._answer(message.question)
        if message.number:
            self.link.enqueue(Answered(message.number, answer))
            self._awaited = True

    def _answer(self, query: Any) -> Answer:
        if type(query) is backend_queries.ClosedBars:
            query = backend_queries.ClosedBars(query.more, self._number)
        try:
            return Answer(None, self._backend.ask(query))
        except ApiError as error:
            return Answer(workers_protocol.failure_of(error), None)  # type: ignore[arg-type]
        except Exception:
            log.exception("failed to run the query %s for an API worker", type(query).__name__)
            return Answer(workers_protocol.failure_of(Internal()), None)  # type: ignore[arg-type]

    async def _do(self, message: Do) -> None:
        try:
            answer = Answer(None, await self._backend.do(message.work))
        except ApiError as error:
            answer = Answer(workers_protocol.failure_of(error), None)  # type: ignore[arg-type]
        except Exception:
            log.exception("failed to run the operation %s for an API worker", type(message.work).__name__)
            answer = Answer(workers_protocol.failure_of(Internal()), None)  # type: ignore[arg-type]
        following = [] if answer.failure is not None else [self._answer(query) for query in message.following]
        self.link.enqueue(Answered(message.number, answer, following))

    # Topics

    def _listen(self, message: Listen) -> None:
        listener = self._subscriptions.get(message.number)
        if listener is None:
            listener = self._subscriptions[message.number] = RemoteListener(self, message.number)
        listener.topics[workers_protocol.topic_key(message.topic)] = message.topic
        if isinstance(message.topic, backend_queries.SessionClaim) and not self._below_socket_limit(message.topic):
            listener.broken()  # the client reconnects and then gets the proper error
            return
        self._backend.listen(message.topic, listener)
        if isinstance(message.topic, backend_queries.Book) and message.topic.levels is not None:
            self._send_current_book(listener, message.topic.instrument_id, message.topic.levels)

    def _below_socket_limit(self, claim: backend_queries.SessionClaim) -> bool:
        """Return True if the user is still below the limit of open WebSockets. The API worker has checked this too, but
        the user may have opened more since.
        """
        others = self._backend.ask(backend_queries.OtherSessionCount(claim.user_id, claim.session))
        return others < self._context.settings.user_sockets_max

    def _send_current_book(self, listener: RemoteListener, instrument_id: str, levels: int) -> None:
        """Send an order book's current state to the worker, because it may have changed between the worker's query and
        its subscription.
        """
        now = self._backend.ask(backend_queries.MarketSnapshotOf(instrument_id, levels))
        contract = self._backend.ask(backend_queries.ResolveInstrument(instrument_id))
        listener.touched(BookUpdate(contract, now.version, now.log_index, now.time_ns, (), recorded=False, picture=now))

    def _leave(self, message: Leave) -> None:
        listener = self._subscriptions[message.number]
        self._backend.leave(listener.topics.pop(workers_protocol.topic_key(message.topic)), listener)
        if not listener.topics:
            del self._subscriptions[message.number]


def _caller(user_id: str, key_id: str, address: str) -> Caller:
    """Build a caller object for a user whom the API worker has authenticated, with only the fields that submitting
    orders needs.
    """
    return Caller(user_id, 0, frozenset(), claims_of(user_id, key_id), address)
