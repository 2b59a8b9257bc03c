"""Market data feeds. A feed delivers one kind of data, such as order book depth, for one instrument.

A feed can always provide its current state. A slow subscriber is therefore skipped, and receives that state once it has
caught up.
"""

from __future__ import annotations

from typing import Protocol

from api.backend.interface import Backend
from api.backend.values import Announced, BookUpdate
from api.sockets.encoding import Broadcast, Update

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

    def redefined(self) -> None:
        """Handle a change of the instrument's contract terms, or the start of a new trading day."""

    def send(self, message: Broadcast) -> None:
        for subscriber in tuple(self.subscribers):
            if subscriber.congested:
                subscriber.left_out(self)
            else:
                subscriber.send(message)

    def abandon(self) -> None:
        """Disconnect all subscribers after a failure of the feed."""
        for subscriber in tuple(self.subscribers):
            subscriber.broken()
