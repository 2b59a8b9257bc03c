"""The messages that a client may send on `/ws`: session requests, and those in `api.socket_backend.requests`."""

from __future__ import annotations

from typing import Annotated, Literal, get_args

import msgspec
from msgspec import Meta

from api.base.schemas.trading import Id, Period, Text
from api.operations.responses.book import Depth
from api.socket_backend.requests import (
    AnyQuery,
    AnyRow,
    MessageId,
    Order,
    Request,
)
from api.transport.sockets.feed import SUBSCRIBED_MAX
from qaexchange.bodies.packed import PackedId, PackedRecords

Channel = Literal[
    "account",
    "announcements",
    "conditional",
    "kline",
    "last_price",
    "logins",
    "notices",
    "orderbook",
    "orders",
    "risk",
    "tick",
    "trades",
]
CHANNELS = get_args(Channel)
INSTRUMENTS_PER_MESSAGE_MAX = SUBSCRIBED_MAX
CANCEL_ON_DISCONNECT_MS_MAX = 24 * 3_600 * 1_000


class Auth(Request, frozen=True, kw_only=True, tag="auth"):
    """A request to log in or renew the token. It must come first, unless the Authorization header has the token.

    `session` names the session and takes it over from any other connection. `resume_from` is the last `event_seq` that
    the client has, and later events are sent again. `cancel_on_disconnect_ms` cancels the user's day orders once the
    client has been gone that long; 0 turns that off, and omitting it keeps a resumed session's setting. `user_id` is
    accepted for qaexchange-rs clients and ignored, as it is there.
    """

    token: Annotated[str, Meta(max_length=4_096)]
    session: Id | None = None
    resume_from: Annotated[int, Meta(ge=0, le=2**53)] | None = None
    cancel_on_disconnect_ms: Annotated[int, Meta(ge=0, le=CANCEL_ON_DISCONNECT_MS_MAX)] | None = None
    user_id: Text | None = None


class Subscribe(Request, frozen=True, kw_only=True, tag="subscribe"):
    """A request to subscribe to channels. Market data channels require `instruments`; for `orders`, omitting it means
    all instruments.

    `depth` applies to `orderbook`, and `period` to `kline`. Subscribing again resends the initial state. `muted`
    stops the messages of market data channels, but keeps the instruments quoted for a reader of shared memory.
    """

    channels: Annotated[list[Channel], Meta(min_length=1, max_length=len(CHANNELS))]
    instruments: Annotated[list[Id], Meta(max_length=INSTRUMENTS_PER_MESSAGE_MAX)] = msgspec.field(default_factory=list)
    depth: Depth = 10
    period: Period = "1m"
    muted: bool = False


class Unsubscribe(Request, frozen=True, kw_only=True, tag="unsubscribe"):
    """A request to unsubscribe from channels. Without `instruments`, it covers all instruments. For `kline`, it covers
    every period.
    """

    channels: Annotated[list[Channel], Meta(min_length=1, max_length=len(CHANNELS))]
    instruments: Annotated[list[Id], Meta(max_length=INSTRUMENTS_PER_MESSAGE_MAX)] = msgspec.field(default_factory=list)


class Ping(Request, frozen=True, kw_only=True, tag="ping"):
    """A ping. Requests are answered in order, so the `pong` means that all earlier ones have been answered."""


class PackedOrders(msgspec.Struct, frozen=True, forbid_unknown_fields=True, tag_field="type", tag="packed_orders"):
    """A batch of limit orders, cancels and modifications as rows of values. Their request ids count up from `id`."""

    id: PackedId
    rows: Annotated[list[AnyRow], Meta(min_length=1)]
    separate: bool = False  # rate limits admit or reject each row by itself


class PackedParts(msgspec.Struct, forbid_unknown_fields=True):
    """A partly decoded batch of order requests (`packed_orders`), used to answer each separately if one is
    malformed.
    """

    type: Literal["packed_orders"]
    id: PackedId
    rows: Annotated[list[list[msgspec.Raw]], Meta(min_length=1)]
    separate: bool = False


AnyRequest = Auth | Subscribe | Unsubscribe | Ping | Order | PackedOrders | PackedRecords | AnyQuery


class OrderSummary(msgspec.Struct, gc=False):
    """The few fields of an order that are decoded to reject it cheaply when the node is overloaded."""

    type: Literal["submit_order"]
    id: MessageId = None


class Envelope(msgspec.Struct):
    """The `id` of a malformed message, decoded on its own so that the error reply can include it."""

    id: MessageId = None
