"""Encoding and decoding of `/ws` messages (api/ws/PROTOCOL.md).

A request has `type`, `id` and the fields of its REST body at the top level. The id and any generated `client_order_id`
are spliced in front of the encoded Struct, which avoids building a second object per order.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, Final

import msgspec

from qaexchange.arguments import checked_items
from qaexchange.bodies import market
from qaexchange.bodies.accounts import Account
from qaexchange.bodies.announcements import Announcement
from qaexchange.bodies.events import AccountEvent as AccountEvent
from qaexchange.bodies.events import AlertEvent, ConditionalEvent, LiquidationEvent, LoginEvent, WatchedOrder
from qaexchange.bodies.events import BookDelta as BookDelta
from qaexchange.bodies.events import BookSnapshot as BookSnapshot
from qaexchange.bodies.events import LeaderBody as LeaderHint
from qaexchange.bodies.events import LeaderChange as LeaderChange
from qaexchange.bodies.events import NoticeEvent as NoticeEvent
from qaexchange.bodies.events import OrderEvent as OrderEvent
from qaexchange.bodies.events import TradeEvent as TradeEvent
from qaexchange.bodies.orders import Order
from qaexchange.bodies.packed import PackedEvents as PackedEvents
from qaexchange.bodies.packed import PackedResults as PackedResults
from qaexchange.bodies.positions import Position
from qaexchange.bodies.receipts import Receipt
from qaexchange.bodies.trades import EntryTrades
from qaexchange.codec import JSON, Form, fields
from qaexchange.errors import ErrorBody
from qaexchange.requests import Cancel, CancelAll, Modify, NewOrder, OrderRequest

_TYPES: Final[dict[type, bytes]] = {
    NewOrder: b"submit_order",
    Cancel: b"cancel_order",
    Modify: b"modify_order",
    CancelAll: b"cancel_all",
}


def order_message(request: OrderRequest, number: int, new_id: Callable[[], str], form: Form = JSON) -> bytes:
    """Encode an order request with its message id.

    >>> order_message(Cancel("ACC_00000001", "O0000000007"), 3, lambda: "")
    b'{"type":"cancel_order","id":3,"account_id":"ACC_00000001","order_id":"O0000000007"}'
    """
    try:
        kind = _TYPES[type(request)]
    except KeyError:
        raise TypeError(f"not an order request: {request!r}") from None
    if form is not JSON:
        body = {"type": kind.decode(), "id": number} | fields(request)
        if kind is _SUBMIT and not request.client_order_id:  # type: ignore[union-attr]
            body["client_order_id"] = new_id()
        return form.encode(body)
    encoded = encode_finite(request, (request,), JSON)
    if kind is _SUBMIT and not request.client_order_id:  # type: ignore[union-attr]
        return b'{"type":"%b","id":%d,"client_order_id":"%b",%b' % (kind, number, new_id().encode(), encoded[1:])
    return b'{"type":"%b","id":%d,%b' % (kind, number, encoded[1:])


def encode_finite(body: object, requests: Iterable[OrderRequest], form: Form) -> bytes:
    """Encode `body`, which holds `requests`. Raises BadRequest for a number that would make it invalid JSON."""
    try:
        encoded = form.encode(body)
    except ValueError:  # msgspec 0.23 rejects such a number itself, but does not name the field
        checked_items(list(requests), "requests")
        raise
    check_finite(encoded, requests)
    return encoded


def check_finite(encoded: bytes, requests: Iterable[OrderRequest]) -> None:
    """Raise BadRequest if the encoded requests hold NaN or infinity, which would make their frame invalid JSON."""
    if b"NaN" in encoded or b"Infinity" in encoded:
        checked_items(list(requests), "requests")


_SUBMIT: Final = _TYPES[NewOrder]


def message(kind: str, number: int | None, form: Form = JSON, **fields: Any) -> bytes:
    """Encode a `/ws` message that is not an order request, omitting fields that are None."""
    head: dict[str, Any] = {"type": kind} if number is None else {"type": kind, "id": number}
    return form.encode(head | {key: value for key, value in fields.items() if value is not None})


# Messages from the node


class Message(msgspec.Struct, tag_field="type"):
    """Base class of messages from a node."""


class AuthResponse(Message, tag="auth_response"):
    success: bool
    user_id: str | None = None
    session: str | None = None
    event_seq: int = 0
    cancel_on_disconnect_ms: int = 0
    leader: LeaderHint | None = None
    error: ErrorBody | None = None
    traces: bool = False  # the node accepts `traceparent` in orders
    packed: bool = False  # the node reads `packed_orders`
    term: int = 0
    idle_ping_ms: int = 0
    exchange_identity: str = ""


class Response(Message):
    """Base class of the node's WebSocket replies, each of which carries the id of its request."""

    id: int | None = None
    success: bool = False
    data: msgspec.Raw = msgspec.Raw(b"null")
    error: ErrorBody | None = None
    receipt: Receipt | None = None


class OrderResponse(Response, tag="order_response"):
    pass


class QueryResponse(Response, tag="query_response"):
    pass


class SubscribeResponse(Response, tag="subscribe_response"):
    pass


class Failure(Response, tag="error"):
    """The node's reply to an invalid request or frame, or its reason for closing the socket."""


class Pong(Message, tag="pong"):
    id: int | None = None


class SkippedTrade(Message, tag="trade"):
    """A trade event that arrived after the client unsubscribed from private events. Its fields are not decoded."""


class SkippedOrder(Message, tag="order_status"):
    """An order event that arrived after the client unsubscribed from private events. Its fields are not decoded."""


class SkippedAccount(Message, tag="account_update"):
    """An account event that arrived after the client unsubscribed from private events. Its fields are not decoded."""


class SkippedEvents(Message, tag="packed_events"):
    """A batch of private events that arrived after the client unsubscribed from them. Its fields are not decoded."""


class Reset(Message, tag="reset"):
    """A notice that private events were lost, so the client must rebuild its state from a snapshot.

    A reset from the node carries a snapshot as of `event_seq` in `accounts`, `positions` and `orders`. `orders` has the
    newest 500 of `orders_total` live orders; `iter_orders` returns the rest. In a reset generated by the client, for
    example after a buffer overflow, all four are None and the state must be queried.
    """

    event_seq: int
    log_index: int = 0
    reason: str = ""
    accounts: list[Account] | None = None
    orders: list[Order] | None = None
    orders_total: int | None = None
    positions: list[Position] | None = None


class TickEvent(market.Tick, tag="tick", tag_field="type"):
    """An update to an instrument's best prices or daily statistics."""

    played: bool = False  # True for a snapshot of a recording


class LastPriceEvent(market.LastPrice, tag="last_price", tag_field="type"):
    """A message of the `last_price` channel."""


class KlineEvent(market.Kline, tag="kline", tag_field="type"):
    """An update to a K-line (candlestick) bar. `closed` is True on the bar's final update."""


class TradesEvent(EntryTrades, tag="trades", tag_field="type"):
    """A market data message with the trades that one Raft log entry produced in one instrument."""


class AnnouncementEvent(Announcement, tag="announcement", tag_field="type", kw_only=True):
    """An announcement that was published or withdrawn. A withdrawn one is no longer active."""

    log_index: int


FeedMessage = (
    TickEvent
    | LastPriceEvent
    | KlineEvent
    | TradesEvent
    | AnnouncementEvent
    | ConditionalEvent
    | WatchedOrder
    | AlertEvent
    | LiquidationEvent
    | LoginEvent
    | NoticeEvent
)
Event = TradeEvent | OrderEvent | AccountEvent | Reset
Skipped = SkippedTrade | SkippedOrder | SkippedAccount | SkippedEvents

_Common = (
    AuthResponse
    | LeaderChange
    | OrderResponse
    | PackedResults
    | QueryResponse
    | SubscribeResponse
    | Failure
    | Pong
    | Reset
    | BookSnapshot
    | BookDelta
    | FeedMessage
)
Incoming = _Common | TradeEvent | OrderEvent | AccountEvent | PackedEvents | Skipped


class MessageDecoder:
    """Decodes WebSocket frames with one message or an array of them. If `events` is False, private events are
    skipped.
    """

    def __init__(self, *, events: bool, form: Form = JSON) -> None:
        self.form = form
        union: Any = _Common | TradeEvent | OrderEvent | AccountEvent | PackedEvents if events else _Common | Skipped
        self._one = form.reader(union)
        self._many = form.reader(list[union])
        self.ignored = 0  # number of messages of unknown types

    def decode(self, frame: bytes) -> list[Incoming]:
        """Return the messages in a frame, in order. Raises msgspec.DecodeError for an invalid message."""
        try:
            if self.form.is_array(frame):
                many: list[Incoming] = self._many(frame)
                return many
            return [self._one(frame)]
        except msgspec.ValidationError as error:
            if "Invalid value" not in str(error) or "$" not in str(error):
                raise
            return self._known(frame, error)

    def _known(self, frame: bytes, error: msgspec.ValidationError) -> list[Incoming]:
        """Decode a frame item by item, skipping message types added by a newer node."""
        form = self.form
        items = form.decode(frame, list[msgspec.Raw]) if form.is_array(frame) else [msgspec.Raw(frame)]
        messages: list[Incoming] = []
        for item in items:
            kind = form.decode(item, dict[str, msgspec.Raw]).get("type")
            if kind is None:
                raise error
            if form.decode(kind, str) in _KNOWN:
                messages.append(self._one(item))
            else:
                self.ignored += 1
        return messages


_KNOWN: Final = frozenset(
    str(kind.__struct_config__.tag)
    for kind in (
        AuthResponse, LeaderChange, OrderResponse, QueryResponse, SubscribeResponse, Failure, Pong, Reset,
        BookSnapshot, BookDelta, TradeEvent, OrderEvent, AccountEvent, TickEvent, LastPriceEvent, KlineEvent,
        TradesEvent, AnnouncementEvent, ConditionalEvent, WatchedOrder, AlertEvent, LiquidationEvent, LoginEvent,
        NoticeEvent, PackedResults, PackedEvents,
    )
)  # fmt: skip
