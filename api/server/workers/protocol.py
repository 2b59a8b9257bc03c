"""The MessagePack messages between an API worker and its node. Each frame holds a batch of them."""

from __future__ import annotations

from collections.abc import Hashable
from functools import cache
from typing import Any, Final, TypeVar, Union, get_args

import msgspec

from api.base import errors
from api.base.errors import ApiError, ErrorBody
from api.socket_backend import queries as backend_queries
from api.socket_backend.replies import DATA, OrderResponse, QueryResponse
from api.socket_backend.requests import MessageId, Order
from api.socket_backend.values import Announced, BookUpdate, Changed, PrivateEvents
from consensus.ports import ReplicaStatus
from qaexchange.bodies.events import NoticeEvent
from qaexchange.bodies.orders import OrderResult, Outcome
from qaexchange.bodies.receipts import Receipt

K = TypeVar("K")
Usage = dict[str, dict[str, int]]  # bucket kind -> user or address -> tokens


def _all_of(base: type) -> Any:
    return Union[tuple(base.__subclasses__())]  # type: ignore  # noqa: UP007 (built at run time)


class Message(msgspec.Struct, array_like=True, frozen=True, gc=False):
    """Base class of the messages between an API worker and its node. Payloads travel in Raw fields, which the receiver
    decodes when it needs them.
    """


# From the worker


class Submit(Message, frozen=True, tag=1):
    """A message from an API worker that asks the node to submit a client's orders. The node responds with one `Replied`
    message.
    """

    number: int
    user_id: str
    key_id: str
    sent_s: float  # monotonic clock, which all processes on a machine share
    orders: list[Order]
    address: str = ""  # the client's


class Ask(Message, frozen=True, tag=2):
    """A message from an API worker that asks the node to run a query. The node responds with one `Answered` message,
    unless the request `number` is 0.
    """

    number: int
    question: _all_of(backend_queries.Query)  # type: ignore[valid-type]


class Do(Message, frozen=True, tag=3):
    """A message from an API worker that asks the node to run an asynchronous operation, such as a login, and then the
    queries in `following`. The node returns all results in one `Answered` message.
    """

    number: int
    work: _all_of(backend_queries.Operation)  # type: ignore[valid-type]
    following: list[_all_of(backend_queries.Query)]  # type: ignore[valid-type]


class Listen(Message, frozen=True, tag=4):
    """A message from an API worker that subscribes to a topic on the node. Each update that the node sends for it
    carries this subscription's `number`.
    """

    number: int
    topic: _all_of(backend_queries.Topic)  # type: ignore[valid-type]


class Leave(Message, frozen=True, tag=5):
    number: int
    topic: _all_of(backend_queries.Topic)  # type: ignore[valid-type]


class UsageReport(Message, frozen=True, tag=6):
    """A worker's report of how much of each rate limit its clients used, and how many orders it rejected because of
    overload.
    """

    spent: Usage
    refused: int
    market_data_delay_s: float = 0.0


class Ready(Message, frozen=True, tag=7):
    """A message that tells the node that an API worker has started and can take connections."""


class Client(Message, frozen=True):
    """The details of a client connection that the node sends to an API worker, along with the socket's file
    descriptor.
    """

    address: str
    path: str
    term: int  # the term in which the node is leader
    first: bytes  # bytes that the node has already read


# From the node


class Init(Message, frozen=True, tag=1):
    """The node's first message to a new API worker, with the worker's configuration."""

    cluster: str
    node: str
    settings: dict[str, Any]  # `ApiSettings`, already validated
    traces: bool


class Certificate(Message, frozen=True, tag=8):
    """A message that gives an API worker a new TLS certificate and its private key, in PEM format."""

    certificate: bytes
    key: bytes


class NodeStatus(Message, frozen=True, tag=2):
    """A message that gives an API worker its node's Raft status, and the offset of the node's clock from the system
    clock.
    """

    status: ReplicaStatus
    ahead_ns: int


class Replied(Message, frozen=True, tag=4):
    number: int
    replies: msgspec.Raw


class Failure(Message, frozen=True):
    """An ApiError, serialized so that the node can send it to an API worker."""

    kind: str
    text: str
    body: ErrorBody
    status: int  # of a rejected handshake's HTTP response
    headers: dict[str, str]


class Answer(Message, frozen=True):
    failure: Failure | None
    outcome: msgspec.Raw


class Answered(Message, frozen=True, tag=5):
    number: int
    answer: Answer
    following: list[Answer] = []


class Notification(Message, frozen=True, tag=6):
    """A message from the node with an update for one of an API worker's subscriptions. It names the method to call on
    the subscribers, and that method's argument.
    """

    number: int
    method: str
    fact: msgspec.Raw


class UsageElsewhere(Message, frozen=True, tag=7):
    """A message that tells a worker how much of each rate limit was used in the node's other processes."""

    spent: Usage


FromWorker = Submit | Ask | Do | Listen | Leave | UsageReport | Ready
FromNode = Init | NodeStatus | Replied | Answered | Notification | UsageElsewhere | Certificate

# The argument type of each listener method. Methods that are not listed take no argument.
ARGUMENT_TYPES: Final[dict[str, Any]] = {
    "private": PrivateEvents,
    "changed": Changed,
    "noticed": list[NoticeEvent],
    "announced": Announced,
    "touched": BookUpdate,
    "redefined": str,
    "revoked": str,
}

encode: Final = msgspec.msgpack.Encoder(enc_hook=int).encode  # the hook encodes `Units`, a price in units of 0.0001


def _exact(kind: type, units: Any) -> Any:
    return kind(units)


@cache
def reader(kind: Any) -> msgspec.msgpack.Decoder[Any]:
    return msgspec.msgpack.Decoder(kind, dec_hook=_exact)


decode_from_worker: Final = msgspec.msgpack.Decoder(list[FromWorker], dec_hook=_exact).decode
decode_from_node: Final = msgspec.msgpack.Decoder(list[FromNode], dec_hook=_exact).decode


@cache
def result_type(query_type: type) -> Any:
    """Return the result type of a query or operation class."""
    (base,) = query_type.__orig_bases__  # type: ignore[attr-defined]
    return get_args(base)[0]


def topic_key(topic: backend_queries.Topic[Any]) -> Hashable:
    """Return a key that identifies a subscription topic, ignoring options such as the order book depth."""
    if isinstance(topic, backend_queries.SessionClaim):
        return topic.user_id, topic.session
    return topic.instrument_id if isinstance(topic, backend_queries.Book) else topic


# Errors


def failure_of(error: ApiError) -> Failure:
    return Failure(type(error).__name__, str(error), error.body, error.status, error.headers)


def error_of(failure: Failure) -> ApiError:
    kind = getattr(errors, failure.kind)
    error: ApiError = kind.__new__(kind, failure.text)
    error.body = failure.body
    error.status = failure.status
    error.headers = failure.headers
    error.is_routine = False
    return error


# Replies. `data` is untagged, so its type must be inferred.


class _Reply(msgspec.Struct, frozen=True, gc=False, tag_field="type", tag="order_response"):
    """A response to an order whose `data` field is still raw MessagePack, because its type has to be inferred."""

    id: MessageId
    success: bool
    data: msgspec.Raw
    error: ErrorBody | None = None
    receipt: Receipt | None = None


_read_replies: Final = msgspec.msgpack.Decoder(list[_Reply] | None).decode
# Keyed by the first byte: a MessagePack map of up to 15 fields starts with its field count.
_OF_ORDERS: Final = {
    0x80 | len(msgspec.structs.fields(kind)): msgspec.msgpack.Decoder(kind).decode for kind in (Outcome, OrderResult)
}


def _data_of_order(data: msgspec.Raw) -> Any:
    return _OF_ORDERS.get(memoryview(data)[0], msgspec.msgpack.decode)(data)  # the other types contain no prices


def replies_of(data: msgspec.Raw) -> list[OrderResponse] | None:
    found = _read_replies(data)
    if found is None:
        return None
    return [
        OrderResponse(
            id=one.id, success=one.success, data=_data_of_order(one.data), error=one.error, receipt=one.receipt
        )
        for one in found
    ]


def restore_types(answer: Any) -> Any:
    """Convert the fields of a query response from the node back to their declared types, such as Decimal, which
    MessagePack does not preserve. Only the fields that were sent are kept.
    """
    if not isinstance(answer, QueryResponse) or answer.data is None:
        return answer
    for kind in DATA[QueryResponse]:
        names = {field.encode_name: field.name for field in msgspec.structs.fields(kind)}
        if answer.data.keys() <= names.keys():
            try:
                fields = msgspec.structs.asdict(msgspec.convert(answer.data, kind))
            except msgspec.ValidationError:
                continue
            data = {name: fields[names[name]] for name in answer.data}
            return msgspec.structs.replace(answer, data=data)
    raise TypeError(f"no query response type has the fields {', '.join(answer.data)}")
