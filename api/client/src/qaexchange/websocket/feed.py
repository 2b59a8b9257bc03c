"""Channel subscriptions: a bounded buffer of messages between the socket and the reader."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Final, Literal

from qaexchange.bodies.events import AlertEvent, ConditionalEvent, LiquidationEvent, LoginEvent, WatchedOrder
from qaexchange.websocket.inbox import Inbox
from qaexchange.websocket.wire import (
    AnnouncementEvent,
    FeedMessage,
    KlineEvent,
    LastPriceEvent,
    NoticeEvent,
    TickEvent,
    TradesEvent,
)

Channel = Literal[
    "tick", "last_price", "kline", "trades", "announcements", "conditional", "orders", "risk", "logins", "notices"
]
FeedKey = tuple[str, str, str]  # channel, instrument (empty if none, or all for `orders`), K-line period
BUFFER_MAX: Final = 10_000
NOTICES_REMEMBERED: Final = 100  # more than a node resends
# How many messages make up the state with which a node starts each channel.
_STATE_LENGTHS: Final = {"tick": 1, "last_price": 1, "kline": 1, "notices": NOTICES_REMEMBERED}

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

    A feed survives reconnects. `dropped` grows whenever events or closed bars may be missing: by one for a gap that the
    feed cannot fill, and by one for each message that is discarded because the reader is too far behind.

    After a reconnect, `tick` and `last_price` start with the current state, and `kline` fetches the bars that have
    closed. On the other channels, each reconnect is a gap. `notices` still gets the recent notices, each one once, but
    a node that has restarted may lack some.
    """

    def __init__(self, key: FeedKey) -> None:
        super().__init__()
        self.key = key
        self.dropped = 0
        self.on_arrival: Callable[[FeedMessage], None] | None = None  # called before the next message is handled
        self._notices_seen: deque[tuple[str, int]] = deque(maxlen=NOTICES_REMEMBERED)
        # A socket has one source per channel. It buffers nothing, and passes its messages to the program's feeds.
        self._readers: list[Feed] = []
        self._shared: Feed | None = None  # the reader that `subscribe` returns with `shared=True`
        self._state: deque[FeedMessage] = deque(maxlen=_STATE_LENGTHS.get(key[0], 0))

    @property
    def will_catch_up(self) -> bool:
        """True if the feed makes up for a reconnect, or finds out by itself that it cannot."""
        return self.key[0] in ("tick", "last_price", "kline")

    def take(self, message: FeedMessage) -> None:
        """Buffer a message from the connection, evicting the oldest if the buffer is full."""
        if type(message) is NoticeEvent:
            if (message.notice_id, message.time_ns) in self._notices_seen:
                return
            self._notices_seen.append((message.notice_id, message.time_ns))
        if self._readers:
            self._state.append(message)
            for reader in self._readers:
                reader.take(message)
            return
        if len(self._buffer) >= BUFFER_MAX:
            self._buffer.popleft()
            self.dropped += 1
        self._put(message)
        if self.on_arrival is not None:
            self.on_arrival(message)

    def close(self, reason: BaseException) -> None:
        """Close the feed. Readers receive the buffered messages, and then `reason` is raised."""
        super().close(reason)
        while self._readers:
            self._readers.pop().close(reason)

    def _add_reader(self, *, shared: bool) -> Feed:
        """Return a feed of this source's messages. A new one starts with the channel's current state."""
        if shared and self._shared in self._readers:
            assert self._shared is not None
            return self._shared
        reader = Feed(self.key)
        for message in self._state:
            if not (isinstance(message, KlineEvent) and message.closed):
                reader.take(message)
        self._readers.append(reader)
        if shared:
            self._shared = reader
        return reader

    def _count_gap(self) -> None:
        for feed in (self, *self._readers):
            feed.dropped += 1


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
