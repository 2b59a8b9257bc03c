"""Market data feeds. A feed delivers one kind of data, such as order book depth, for one instrument.

A feed can always provide its current state. A slow subscriber is therefore skipped, and receives that state once it has
caught up.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, Protocol

from api.base.frame_encoding import Broadcast, Update
from api.socket_backend.interface import Backend
from api.socket_backend.queries import MarketSnapshotOf
from api.socket_backend.values import Announced, BookUpdate, MarketSnapshot
from api.transport.sockets.fanout import Fanout

SUBSCRIBED_MAX: Final = 10_000  # instruments per connection, in every protocol

FeedKey = tuple[str, int]  # channel, and depth or period in seconds; protocols use distinct channel names


class Subscriber(Protocol):
    """A socket that receives market data."""

    @property
    def congested(self) -> bool:
        """True if the subscriber's send queue is so long that market data updates for it should be skipped."""
        ...

    def send(self, message: Broadcast) -> None: ...

    def announced(self, update: Update[Announced]) -> None: ...

    def left_out(self, feed: Feed) -> None:
        """Record that this slow subscriber missed a message. It must fetch `feed.state` once it has caught up."""
        ...

    def broken(self) -> None:
        """Disconnect the subscriber, because its feed failed and updates may have been lost."""
        ...


class Feed:
    """One kind of market data, such as order book depth, for one instrument, with its subscribers."""

    # Book depth needed after every update, and after updates recorded in history. None means no snapshot.
    levels: int | None = None
    recorded_levels: int | None = None
    sent_last = False  # its message follows the instrument's other messages of the same log entry
    conflates = False  # under load, `touched` gets only the newest update
    skips_slow = True  # a slow subscriber misses messages, and gets the state instead
    passive = False  # its subscribers do not make the simulated market quote the instrument
    fanout: Fanout | None = None  # without one, each message is sent at once
    picture: MarketSnapshot | None = None  # the market as last published, if the feed conflates

    def __init__(self, backend: Backend, instrument_id: str) -> None:
        self.backend = backend
        self.instrument_id = instrument_id
        self.subscribers: dict[Subscriber, None] = {}

    def state(self) -> Broadcast | None:
        """Return the feed's current market data for a subscriber that is new or has missed updates, or None if there is
        nothing to send.
        """
        raise NotImplementedError

    def touched(self, update: BookUpdate) -> None:
        """Handle an applied log entry that changed the instrument's order book."""
        raise NotImplementedError

    def must_deliver(self, message: Broadcast) -> bool:
        """Return True if even a slow subscriber must get a message, because no later state replaces it."""
        return not self.skips_slow

    def redefined(self) -> None:
        """Handle a change of the instrument's contract terms, or the start of a new trading day."""

    def publish_update(self, update: BookUpdate) -> None:
        self.picture = update.picture
        self.touched(update)

    def published(self, levels: int) -> MarketSnapshot:
        """Return the market as subscribers know it. That is the current one, unless an update is being conflated."""
        if self.picture is None or self.fanout is None or not self.fanout.holds(self):
            self.picture = self.backend.ask(MarketSnapshotOf(self.instrument_id, levels))
        return self.picture

    def watchers(self) -> Iterable[Any]:
        return self.subscribers

    def send(self, message: Broadcast) -> None:
        if self.fanout is not None:
            self.fanout.post(self, message)
            return
        for subscriber in tuple(self.subscribers):
            if subscriber.congested and not self.must_deliver(message):
                subscriber.left_out(self)
            else:
                subscriber.send(message)

    def abandon(self) -> None:
        """Disconnect all subscribers after a failure of the feed."""
        for subscriber in tuple(self.subscribers):
            subscriber.broken()
