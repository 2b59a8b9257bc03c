"""The messages that the server sends on `/ws`."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from api.base.errors import ErrorBody
from api.socket_backend.replies import DATA as DATA
from api.socket_backend.replies import OrderResponse as OrderResponse
from api.socket_backend.replies import QueryResponse as QueryResponse
from api.socket_backend.replies import Reply as Reply
from api.socket_backend.requests import MessageId
from qaexchange.bodies import announcements, market, trades
from qaexchange.bodies.accounts import Account
from qaexchange.bodies.events import (
    AccountEvent,
    AlertEvent,
    BookDelta,
    BookSnapshot,
    ConditionalEvent,
    LeaderBody,
    LeaderChange,
    LiquidationEvent,
    LoginEvent,
    NoticeEvent,
    OrderEvent,
    TradeEvent,
    WatchedOrder,
)
from qaexchange.bodies.orders import Order
from qaexchange.bodies.packed import PackedEvents
from qaexchange.bodies.packed import PackedResults as PackedResults
from qaexchange.bodies.positions import Position

# Replies


class AuthResponse(msgspec.Struct, frozen=True, kw_only=True, gc=False, tag_field="type", tag="auth_response"):
    """The reply to `auth`. A failure sets only `error` and closes the socket, except for a rate-limited token renewal.

    `event_seq` is the newest private event. `cancel_on_disconnect_ms` is 0 if the feature is off. `traces` means that
    this node traces orders that have a `traceparent`. `term` is the leader's Raft term, and `idle_ping_ms` the silence
    after which a client should ping. `exchange_identity` names the exchange that `term` and `event_seq` belong to.

    `request_ids`, `packed` and `mutes` are always true. They tell the client of 0.19.0 that it may send `request_id` in
    cancels and modifications, packed orders, and `muted` in `subscribe`.
    """

    id: MessageId
    success: bool
    user_id: str | None = None
    roles: list[str] = []
    session: str | None = None
    event_seq: int = 0
    cancel_on_disconnect_ms: int = 0
    leader: LeaderBody | None = None
    error: ErrorBody | None = None
    traces: bool = False
    request_ids: bool = False
    packed: bool = False
    term: int = 0
    idle_ping_ms: int = 0
    exchange_identity: str = ""
    mutes: bool = False


class Subscribed(msgspec.Struct, frozen=True, gc=False):
    """The result of a subscription: the full instrument ids, and the number of the user's newest private event."""

    channels: Sequence[str]
    instruments: list[str]
    event_seq: int


class SubscribeResponse(Reply, frozen=True, kw_only=True, gc=False, tag="subscribe_response"):
    """The reply to `subscribe` and `unsubscribe`. After `subscribe`, each channel's current state follows it."""

    data: Subscribed | None = None


class ErrorMessage(Reply, frozen=True, kw_only=True, gc=False, tag="error"):
    """The reply to an unknown or malformed message."""


class Pong(msgspec.Struct, frozen=True, kw_only=True, gc=False, tag_field="type", tag="pong"):
    """The reply to `ping`. Only `/ws/public`, which has no `auth_response`, sets the fields after `id`."""

    id: MessageId
    term: int | msgspec.UnsetType = msgspec.UNSET
    idle_ping_ms: int | msgspec.UnsetType = msgspec.UNSET
    exchange_identity: str | msgspec.UnsetType = msgspec.UNSET


class Reset(msgspec.Struct, frozen=True, kw_only=True, gc=False, tag_field="type", tag="reset"):
    """A snapshot of the user's state at `event_seq`, sent when the events that a client missed are no longer available.

    `orders` has the newest 500 of `orders_total` live orders.
    """

    event_seq: int
    log_index: int
    reason: str
    accounts: list[Account]
    orders: list[Order]
    orders_total: int
    positions: list[Position]


# Market data


class Tick(market.Tick, tag_field="type", tag="tick"):
    """The best prices and daily statistics of an instrument, sent when they change. Each snapshot of a recording is
    sent with `played` set to true.
    """

    played: bool | msgspec.UnsetType = msgspec.UNSET


class LastPrice(market.LastPrice, tag_field="type", tag="last_price"):
    """The last traded price and the day's volume. After a settlement, they are the settlement price and 0."""


class Kline(market.Kline, tag_field="type", tag="kline"):
    """The current state of a bar. `closed` marks its final update. Periods without trades have no bar."""


class Trades(trades.EntryTrades, tag_field="type", tag="trades"):
    """All trades of one instrument in one log entry, in execution order."""


class Announcement(announcements.Announcement, kw_only=True, tag_field="type", tag="announcement"):
    """A notification that an announcement was published or withdrawn. A withdrawn one is marked as not active."""

    log_index: int


AnySent = (
    AuthResponse
    | OrderResponse
    | PackedResults
    | QueryResponse
    | SubscribeResponse
    | ErrorMessage
    | Pong
    | LeaderChange
    | TradeEvent
    | OrderEvent
    | AccountEvent
    | PackedEvents
    | Reset
    | BookSnapshot
    | BookDelta
    | Tick
    | LastPrice
    | Kline
    | Trades
    | Announcement
    | ConditionalEvent
    | WatchedOrder
    | AlertEvent
    | LiquidationEvent
    | LoginEvent
    | NoticeEvent
)
