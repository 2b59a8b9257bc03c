"""`Ticket`, a future that holds the results of a batch of requests sent in one WebSocket frame."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

import trio

from qaexchange.codec import JSON, Form, decode
from qaexchange.errors import ClientError, ErrorBody, from_body
from qaexchange.models import CancelAll, CancelAllResult, Modify, NewOrder, OrderResult
from qaexchange.websocket.packing import PackedRequests, results_of
from qaexchange.websocket.wire import Incoming, PackedResults, Response

_NAMES: Final = ("account_id", "instrument_id", "order_id", "instruments")


@dataclass(frozen=True, slots=True)
class Query:
    """A read-only socket request: its message type, fields and result type."""

    kind: str
    fields: dict[str, Any]
    model: Any


class Ticket:
    """A future for the results of a batch of WebSocket requests. `await ticket.wait()` returns one per request, in
    order.

    Each result is the request's return value or its `ClientError`, so one rejected order does not hide the others.
    `latency_s` is the time from `begin` to the last response.
    """

    __slots__ = (
        "_done",
        "asked_at",
        "deadline",
        "form",
        "is_array",
        "latency_s",
        "messages",
        "number",
        "on_results",
        "paced",
        "request_ids",
        "requests",
        "results",
        "sent_at",
        "todo",
        "traceparent",
        "unknown",
    )

    def __init__(
        self,
        requests: Sequence[Any],
        messages: Sequence[bytes],
        number: int,
        is_array: bool,
        asked_at: float,
        deadline: float,
        form: Form = JSON,
    ) -> None:
        self.form = form
        self.requests = requests
        self.paced = isinstance(requests[0], (NewOrder, Modify))  # True if subject to the send window
        self.traceparent = ""  # the trace that the requests belong to
        self.request_ids: dict[int, str] = {}  # generated ids, by index
        self.messages = messages  # one per request, unchanged across attempts
        self.number = number  # the id of messages[0]; the others are consecutive
        self.is_array = is_array
        self.asked_at = asked_at
        self.deadline = deadline
        self.sent_at: float | None = None  # send time on the current connection
        self.todo: Sequence[int] = range(len(requests))  # indexes that are unsent or unanswered
        self.unknown: set[int] = set()  # indexes with an unanswered attempt
        self.results: list[Any] = [None] * len(requests)  # None until the request has a result
        self.latency_s: float | None = None
        self.on_results: Callable[[list[Any]], None] | None = None  # called once all have arrived; must not raise
        self._done: trio.Event | None = None

    async def wait(self) -> list[Any]:
        """Wait for all results and return them in request order. Any number of tasks may wait."""
        if self.latency_s is None:
            if self._done is None:
                self._done = trio.Event()
            await self._done.wait()
        return self.results

    async def one(self) -> Any:
        """Wait for the result of a single request, and raise it if it is a ClientError."""
        results = await self.wait()
        result = results[0]
        if isinstance(result, ClientError):
            raise result
        return result

    # The remaining members are for `PendingRequests`.

    @property
    def finished(self) -> bool:
        """True once every request has a result."""
        return self.latency_s is not None

    @property
    def open(self) -> set[int]:
        """The indexes of the requests that have no result yet."""
        return {index for index, result in enumerate(self.results) if result is None}

    @property
    def key(self) -> int:
        """The message id of the batch's first unanswered request, which identifies the batch when it is sent or
        resent.
        """
        return self.number + self.todo[0]

    def frame(self, *, traced: bool = False, packed: bool = False) -> bytes:
        """Encode the unanswered requests as one WebSocket frame, using only the optional fields that the node
        supports.
        """
        messages = self.messages
        traceparent = self.traceparent if traced else ""
        request_ids = self.request_ids
        if packed and not traceparent and isinstance(messages, PackedRequests):
            return messages.frame(self.todo, request_ids)
        if traceparent or request_ids:
            messages = [self._extended(at, traceparent, request_ids.get(at, "")) for at in range(len(messages))]
        if not self.is_array:
            return messages[0]
        if len(self.todo) == len(messages):
            return self.form.join(list(messages))
        return self.form.join([messages[index] for index in self.todo])

    def _extended(self, index: int, traceparent: str, request_id: str) -> bytes:
        message = self.messages[index]
        more = {name: text for name, text in (("traceparent", traceparent), ("request_id", request_id)) if text}
        if not more or isinstance(self.requests[index], Query):
            return message
        return self.form.encode(self.form.decode(message, dict[str, Any]) | more)

    def always_had_id(self, index: int) -> bool:
        """Return True if every attempt of a cancel or modification carried a `request_id`."""
        return bool(self.requests[index].request_id) or index in self.request_ids

    def interrupted(self) -> None:
        """Mark the requests in flight as possibly executed after a lost connection."""
        if self.sent_at is not None:
            self.unknown.update(self.todo)
            self.sent_at = None

    def resolve(self, index: int, result: Any) -> None:
        """Store the result of one request."""
        self.results[index] = result

    def resolve_packed(self, responses: Sequence[Incoming]) -> list[tuple[int, Incoming]]:
        """Store the results that arrived in the compact batch format.

        Return the remaining replies, each with the index of its request.
        """
        others: list[tuple[int, Incoming]] = []
        place = 0
        for response in responses:
            if type(response) is not PackedResults:
                others.append((self.todo[place], response))
                place += 1
                continue
            indexes = self.todo[place : place + response.count]
            for index, result in zip(indexes, results_of(response), strict=True):
                self.results[index] = result
            place += len(indexes)
        return others

    def read(self, index: int, response: Response) -> Any:
        """Decode a request's result from its reply. Raises ProtocolError."""
        request = self.requests[index]
        if isinstance(request, Query):
            return decode(response.data, request.model, request.kind, self.form)
        kind: type[CancelAllResult | OrderResult] = CancelAllResult if isinstance(request, CancelAll) else OrderResult
        result = decode(response.data, kind, "order", self.form)
        result.receipt = response.receipt
        return result

    def refusal(self, index: int, body: ErrorBody) -> ClientError:
        """Build the exception for a request that the node answered with an error."""
        asked, sent_id = self.describe(index)
        error = from_body(body, asked=asked, sent_id=sent_id)
        error.after_unknown = index in self.unknown
        return error

    def failure(self, index: int, kind: type[ClientError], why: str) -> ClientError:
        """Build an exception for a failure detected by the client."""
        asked, sent_id = self.describe(index)
        error = kind(why, asked=asked, sent_id=sent_id)
        error.after_unknown = index in self.unknown and not isinstance(self.requests[index], Query)
        return error

    def finish(self, now: float) -> None:
        """Record the latency and wake the tasks that wait."""
        self.latency_s = now - self.asked_at
        self.todo = ()
        if self._done is not None:
            self._done.set()
        if self.on_results is not None:
            self.on_results(self.results)

    def describe(self, index: int) -> tuple[str, str]:
        """Return a request's description and idempotency key for an error message.

        They are read from the encoded message, because only that contains the ids that the client generated.
        """
        fields = self.form.decode(self.messages[index], dict[str, Any])
        names = [fields["type"], *(str(fields[key]) for key in _NAMES if key in fields)]
        return " ".join(names), fields.get("client_order_id") or fields.get("request_id") or self.request_ids.get(
            index, ""
        )
