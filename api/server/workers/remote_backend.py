"""The interface through which an API worker process reaches the exchange. It sends every call to the node over a socket
pair.

`submit`, `do` and `listen` do not block the process, but `ask` (a query) does. Messages that arrive during a query are
dispatched after it, so nothing else changes under its caller. Each query costs one iteration of the node's event loop,
so no code should run one per order. Callers of `do` can pass their next queries as `following` to save round trips.
"""

from __future__ import annotations

import logging
import time
from collections import deque
from collections.abc import Callable, Hashable, Sequence
from itertools import count
from typing import Any, Final, TypeVar

import trio

from api.base.frame_encoding import Update
from api.server.workers import protocol as workers_protocol
from api.server.workers.backpressure import Backpressure
from api.server.workers.link import Link
from api.server.workers.protocol import (
    ARGUMENT_TYPES,
    Answer,
    Answered,
    Ask,
    Do,
    Leave,
    Listen,
    Notification,
    Replied,
    Submit,
    result_type,
    topic_key,
)
from api.socket_backend import queries as backend_queries
from api.socket_backend.interface import Done
from api.socket_backend.replies import OrderResponse
from api.socket_backend.requests import Order
from api.socket_backend.values import Caller, PrivateEvents

log = logging.getLogger(__name__)

READS: Final = 4  # link reads between client time slices: roughly the kernel's buffer

T = TypeVar("T")
L = TypeVar("L")
SHARED_UPDATES: Final = ("private", "changed")  # wrapped in an `Update`, so that each protocol encodes them once
# Topics that the node tracks per listener, because a listener may change its options or have several subjects.
PER_LISTENER: Final = (backend_queries.SessionClaim, backend_queries.Book, backend_queries.Change)


class Subscription:
    """An API worker's subscription to updates from the node, and the worker's listeners that share it."""

    __slots__ = ("listeners", "newest", "number", "pending", "topics")

    def __init__(self, number: int) -> None:
        self.number = number
        self.listeners: dict[Any, None] = {}
        self.topics: dict[Hashable, None] = {}  # by `protocol.topic_key`
        self.pending = 0  # private events: number of the pending query for the starting sequence number, or 0
        self.newest = 0  # sequence number of the last event dispatched


class RemoteBackend:
    """The backend interface as an API worker sees it: each call is sent to the node. `read`, `dispatch` and
    `backpressure.run` must run as tasks.
    """

    takes_rows = False  # the worker expands packed rows into requests, which costs the node nothing

    def __init__(self, link: Link[workers_protocol.FromNode]) -> None:
        """Create an API worker's connection to the exchange."""
        self._link = link
        self._numbers = count(1)
        self._submitted: dict[int, Done] = {}
        self._awaited: dict[int, Callable[[Answered], None]] = {}
        self._subscriptions: dict[Hashable, Subscription] = {}
        self._by_number: dict[int, Subscription] = {}
        self._received: deque[workers_protocol.FromNode] = deque()  # messages not yet dispatched
        self._wake = trio.Event()
        self.backpressure = Backpressure(link, hurry=lambda: self._take(()))
        self._prefetched: list[tuple[backend_queries.Query[Any], Answer]] = []
        self._handlers: dict[type, Callable[[Any], None]] = {
            Replied: self._replied,
            Answered: self._answered,
            Notification: self._reported,
        }

    def on(self, kind: type[L], handle: Callable[[L], None]) -> None:
        """Register the function that handles messages of type `kind` from the node."""
        self._handlers[kind] = handle

    async def read(self) -> None:
        """Receive and queue messages from the node until it exits, then raise LinkClosed."""
        while True:
            await trio.lowlevel.wait_readable(self._link.end)
            self._take(self._link.receive(READS))

    async def dispatch(self) -> None:
        """Pass each message received from the node to its handler, in order, until cancelled."""
        while True:
            await self._wake.wait()
            self._wake = trio.Event()
            while self._received:
                message = self._received.popleft()
                try:
                    self._handlers[type(message)](message)
                except Exception:
                    log.exception("failed to dispatch a message from the node; closing this worker's sockets")
                    self._abandon_sockets()
                if type(message) is Answered:
                    # Let the waiting task resume before any other message is handled, as it would in the node.
                    await trio.lowlevel.checkpoint()
                    await trio.lowlevel.checkpoint()
                    self._prefetched = []
            self.backpressure.renew()

    def _take(self, came: Sequence[workers_protocol.FromNode]) -> None:
        self._received.extend(came)
        self._wake.set()

    def _abandon_sockets(self) -> None:
        subscription = self._subscriptions.get(backend_queries.NodeEvents())
        for socket in tuple(subscription.listeners) if subscription is not None else ():
            socket.broken()

    # Orders

    def submit(self, caller: Caller, orders: Sequence[Order], done: Done) -> dict[int, OrderResponse]:
        """Send a client's orders from an API worker to the node. All responses, including immediate rejections, are
        passed to the callback `done`.
        """
        number = next(self._numbers)
        self.backpressure.sent(number, len(orders))
        self._submitted[number] = done
        self._link.enqueue(
            Submit(number, caller.user_id, caller.key_id, time.monotonic(), list(orders), caller.address)
        )
        return {}

    def _replied(self, message: Replied) -> None:
        self.backpressure.answered(message.number)
        self._submitted.pop(message.number)(workers_protocol.replies_of(message.replies))

    # Queries

    def ask(self, query: backend_queries.Query[T]) -> T:
        kind = type(query)
        if kind is backend_queries.HoldsLease:
            return False  # type: ignore[return-value]  # the lease could expire before the reply arrives
        if kind in (backend_queries.MarkInUse, backend_queries.RecordDenial):
            self._link.enqueue(Ask(0, query))
            return None  # type: ignore[return-value]
        if kind is backend_queries.NewestEvent:
            return self._newest(query.user_id)  # type: ignore[attr-defined,return-value]
        for foreseen, answer in self._prefetched:
            if foreseen == query:
                return self._outcome(answer, kind)  # type: ignore[no-any-return]
        number = next(self._numbers)
        self._link.enqueue(Ask(number, query))
        return self._outcome(self._wait_for(number).answer, kind)  # type: ignore[no-any-return]

    def _wait_for(self, number: int) -> Answered:
        """Block the API worker until the node's response to request `number` arrives. Other messages stay queued.
        Raises LinkClosed.
        """
        while True:
            for message in self._received:
                if type(message) is Answered and message.number == number:
                    self._received.remove(message)
                    return message
            self._take(self._link.exchange())

    def _outcome(self, answer: Answer, query_type: type) -> Any:
        """Decode the node's response to a query or operation. If the node reported an error, raise it as an
        ApiError.
        """
        if answer.failure is not None:
            raise workers_protocol.error_of(answer.failure)
        return workers_protocol.restore_types(workers_protocol.reader(result_type(query_type)).decode(answer.outcome))

    # Operations

    async def do(self, operation: backend_queries.Operation[T], *following: backend_queries.Query[Any]) -> T:
        for query in following:
            if isinstance(query, backend_queries.NewestEvent):
                self._subscription_for(query.user_id)
        number, task, answers = next(self._numbers), trio.lowlevel.current_task(), list[Answered]()

        def came(answered: Answered) -> None:
            answers.append(answered)
            trio.lowlevel.reschedule(task)

        def abort(_raise_cancel: Any) -> trio.lowlevel.Abort:
            del self._awaited[number]
            return trio.lowlevel.Abort.SUCCEEDED

        self._awaited[number] = came
        self._link.enqueue(Do(number, operation, list(following)))
        await trio.lowlevel.wait_task_rescheduled(abort)
        self._prefetched = list(zip(following, answers[0].following, strict=False))
        return self._outcome(answers[0].answer, type(operation))  # type: ignore[no-any-return]

    def _answered(self, message: Answered) -> None:
        if (came := self._awaited.pop(message.number, None)) is not None:  # None: the caller was cancelled
            came(message)

    # Topics

    def listen(self, topic: backend_queries.Topic[L], listener: L) -> None:
        key = _key(topic, listener)
        subscription = self._subscriptions.get(key)
        if subscription is None:
            subscription = self._open(key, topic)
        elif type(topic) in PER_LISTENER:
            self._link.enqueue(Listen(subscription.number, topic))
        subscription.listeners[listener] = None
        subscription.topics[topic_key(topic)] = None

    def leave(self, topic: backend_queries.Topic[L], listener: L) -> None:
        key = _key(topic, listener)
        subscription = self._subscriptions.get(key)
        if subscription is None or topic_key(topic) not in subscription.topics:
            return
        if type(topic) not in PER_LISTENER:
            subscription.listeners.pop(listener, None)
            if subscription.listeners:
                return
        self._link.enqueue(Leave(subscription.number, topic))
        del subscription.topics[topic_key(topic)]
        if not subscription.topics:
            del self._subscriptions[key], self._by_number[subscription.number]

    def _open(self, key: Hashable, topic: backend_queries.Topic[Any]) -> Subscription:
        subscription = self._subscriptions[key] = Subscription(next(self._numbers))
        subscription.topics[topic_key(topic)] = None
        self._by_number[subscription.number] = subscription
        self._link.enqueue(Listen(subscription.number, topic))
        if isinstance(topic, backend_queries.UserEvents):  # sent in one batch, so no event can come between the two
            subscription.pending = next(self._numbers)
            self._awaited[subscription.pending] = lambda answered: self._begin(subscription, answered)
            self._link.enqueue(Ask(subscription.pending, backend_queries.NewestEvent(topic.user_id)))
        return subscription

    def _begin(self, subscription: Subscription, answered: Answered) -> None:
        subscription.pending, subscription.newest = 0, self._outcome(answered.answer, backend_queries.NewestEvent)

    def _newest(self, user_id: str) -> int:
        """Return the sequence number of the last order or account event that this API worker has dispatched for a user.
        A listener that subscribes now gets every later event.
        """
        subscription = self._subscription_for(user_id)
        if subscription.pending:
            answered = self._wait_for(subscription.pending)
            del self._awaited[subscription.pending]
            self._begin(subscription, answered)
        return subscription.newest

    def _subscription_for(self, user_id: str) -> Subscription:
        topic = backend_queries.UserEvents(user_id)
        return self._subscriptions.get(topic) or self._open(topic, topic)

    def _reported(self, message: Notification) -> None:
        subscription = self._by_number.get(message.number)
        if subscription is None:
            return  # unsubscribed in the meantime
        arguments: tuple[Any, ...] = ()
        if (kind := ARGUMENT_TYPES.get(message.method)) is not None:
            fact = workers_protocol.reader(kind).decode(message.fact)
            if isinstance(fact, PrivateEvents):
                subscription.newest = fact.first + len(fact.events) - 1
            arguments = (Update(fact) if message.method in SHARED_UPDATES else fact,)
        for listener in tuple(subscription.listeners):
            getattr(listener, message.method)(*arguments)


def _key(topic: backend_queries.Topic[Any], listener: Any) -> Hashable:
    """Return the key under which an API worker stores its subscription to a topic. Listeners share one subscription,
    except for topics that the node tracks per listener.
    """
    return (type(topic), listener) if type(topic) in PER_LISTENER else topic
