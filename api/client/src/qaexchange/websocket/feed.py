"""Channel subscriptions: a bounded buffer of messages between the socket and the reader."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, Literal

from qaexchange.websocket.inbox import Inbox
from qaexchange.websocket.wire import (
    AlertEvent,
    AnnouncementEvent,
    ConditionalEvent,
    FeedMessage,
    KlineEvent,
    LastPriceEvent,
    LiquidationEvent,
    LoginEvent,
    NoticeEvent,
    TickEvent,
    TradesEvent,
    WatchedOrder,
)

Channel = Literal[
    "tick", "last_price", "kline", "trades", "announcements", "conditional", "orders", "risk", "logins", "notices"
]
FeedKey = tuple[str, str, str]  # channel, instrument (empty if none, or all for `orders`), K-line period
BUFFER_MAX: Final = 10_000
NOTICES_REMEMBERED: Final = 100  # more than a node resends

_CHANNELS: Final[dict[type, str]] = {
    TickEvent: "tick",
    LastPriceEvent: "last_price",
    KlineEvent: "kline",
    TradesEvent: "trades",
    AnnouncementEvent: "announcements",
    ConditionalEvent: "conditional",
    WatchedOrder: "orders",
    AlertEvent: "risk",
    LiquidationEvent: "risk",
    LoginEvent: "logins",
    NoticeEvent: "notices",
}


class Feed(Inbox[FeedMessage]):
    """A subscription to one channel. Iterate with `async for message in feed` until `TradingSocket.unsubscribe`.

    A feed survives reconnects, after which the node first sends the current state. Messages published while
    disconnected are lost on `trades`, `announcements`, `conditional`, `orders`, `risk` and `logins`. If the reader
    falls too far behind, the oldest messages are discarded and counted in `dropped`.

    `kline` delivers every closed bar once and in order, including those that closed while disconnected. If the history
    cannot supply them, the feed logs a warning, and `dropped` grows.

    `notices` starts with the recent notices, and delivers each one once, including those missed while disconnected.
    """

    def __init__(self, key: FeedKey) -> None:
        super().__init__()
        self.key = key
        self.dropped = 0
        self.on_arrival: Callable[[FeedMessage], None] | None = None  # called before the next message is handled
        self._notices_seen: deque[tuple[str, int]] = deque(maxlen=NOTICES_REMEMBERED)

    def take(self, message: FeedMessage) -> None:
        """Buffer a message from the connection, evicting the oldest if the buffer is full."""
        if type(message) is NoticeEvent:
            if (message.notice_id, message.time_ns) in self._notices_seen:
                return
            self._notices_seen.append((message.notice_id, message.time_ns))
        if len(self._buffer) >= BUFFER_MAX:
            self._buffer.popleft()
            self.dropped += 1
        self._put(message)
        if self.on_arrival is not None:
            self.on_arrival(message)


def keys_of(message: FeedMessage) -> tuple[FeedKey, ...]:
    """Return the keys of the subscriptions that should receive a message.

    An order update also goes to the subscription for all instruments.
    """
    channel = _CHANNELS[type(message)]
    if isinstance(
        message, AnnouncementEvent | ConditionalEvent | AlertEvent | LiquidationEvent | LoginEvent | NoticeEvent
    ):
        return ((channel, "", ""),)
    if isinstance(message, WatchedOrder):
        return (channel, message.instrument_id, ""), (channel, "", "")
    return ((channel, message.instrument_id, message.period if isinstance(message, KlineEvent) else ""),)
