"""Manages market data subscriptions, and routes book updates and announcements to them.

Each protocol defines its own feeds. A slow subscriber is skipped by a `Feed` until it catches up. Announcements are
never skipped, so a slow client is disconnected when its queue fills.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable

from api.base.frame_encoding import Broadcast, Update
from api.socket_backend.interface import Backend
from api.socket_backend.queries import Announcements, Book
from api.socket_backend.values import Announced, BookUpdate
from api.transport.sockets.fanout import Fanout
from api.transport.sockets.feed import Feed, FeedKey, Subscriber
from api.transport.sockets.klines import KlineFeed, Klines


class Market:
    """The market data and announcement subscriptions of all WebSockets in one process."""

    def __init__(self, backend: Backend) -> None:
        self.backend = backend
        self.klines = Klines(backend)
        self.fanout = Fanout()
        self._feeds: dict[str, dict[FeedKey, Feed]] = {}  # by instrument
        self.announcements = Feed(backend, "")
        self.announcements.skips_slow = False
        self.render_announcement: Callable[[Announced], Broadcast] | None = None  # None: each subscriber does it
        self._announcements = self.announcements.subscribers

    # Backend listener methods

    def touched(self, update: BookUpdate) -> None:
        conflate = self.fanout.is_conflating
        for feed in tuple(self._feeds.get(update.contract.instrument_id, {}).values()):
            if feed.conflates and feed.fanout is not None:
                self.fanout.offer(feed, update, conflate=conflate)
            else:
                feed.touched(update)

    def redefined(self, instrument_id: str) -> None:
        for feed in tuple(self._feeds.get(instrument_id, {}).values()):
            self.fanout.release(feed)
            feed.redefined()

    def announced(self, update: Announced) -> None:
        shared = Update(update)
        if self.render_announcement is not None:
            self.fanout.post(self.announcements, shared.to_broadcast(self.render_announcement))
        else:
            for subscriber in tuple(self._announcements):
                subscriber.announced(shared)

    # Subscribers

    def subscribe(
        self,
        subscriber: Subscriber,
        instrument_id: str,
        key: FeedKey,
        open_feed: Callable[[Market, str, FeedKey], Feed],
    ) -> Feed:
        """Add a subscriber to a market data feed, creating the feed if needed. The caller must send the feed's current
        state to the subscriber.
        """
        feeds = self._feeds.setdefault(instrument_id, {})
        feed = feeds.get(key)
        if feed is None:
            feed = feeds[key] = open_feed(self, instrument_id, key)
            for last in [other for other in feeds if feeds[other].sent_last]:
                feeds[last] = feeds.pop(last)
            self._update_subscription(instrument_id)
            if isinstance(feed, KlineFeed):
                self.klines.add(feed)
        feed.subscribers[subscriber] = None
        return feed

    def feed(self, instrument_id: str, key: FeedKey) -> Feed | None:
        """Return an existing market data feed, or None if it has no subscribers."""
        return self._feeds.get(instrument_id, {}).get(key)

    def unsubscribe(self, subscriber: Subscriber, instrument_id: str, key: FeedKey) -> None:
        """Remove a subscriber from a market data feed. Does nothing if it is not subscribed."""
        feeds = self._feeds.get(instrument_id, {})
        feed = feeds.get(key)
        if feed is not None:
            feed.subscribers.pop(subscriber, None)
            if not feed.subscribers:
                del feeds[key]
                if isinstance(feed, KlineFeed):
                    self.klines.drop(feed)
                self._update_subscription(instrument_id)

    def _update_subscription(self, instrument_id: str) -> None:
        """Subscribe to as many levels of an instrument's order book as its feeds need, or unsubscribe if it has no
        feeds left.
        """
        feeds = self._feeds[instrument_id]
        if feeds:
            levels = _most(feed.levels for feed in feeds.values())
            recorded = _most(feed.recorded_levels for feed in feeds.values())
            passive = all(feed.passive for feed in feeds.values())
            self.backend.listen(Book(instrument_id, levels, recorded, passive), self)
        else:
            del self._feeds[instrument_id]
            self.backend.leave(Book(instrument_id), self)

    def subscribe_announcements(self, subscriber: Subscriber) -> None:
        if not self._announcements:
            self.backend.listen(Announcements(), self)
        self._announcements[subscriber] = None

    def unsubscribe_announcements(self, subscriber: Subscriber) -> None:
        if self._announcements.pop(subscriber, self) is None and not self._announcements:
            self.backend.leave(Announcements(), self)


class MutedFeed(Feed):
    """A feed without messages. Its subscribers read shared memory, and still want the instrument quoted."""

    def state(self) -> None:
        return None

    def touched(self, update: BookUpdate) -> None:
        pass


def open_muted_feed(market: Market, instrument_id: str, _key: FeedKey) -> Feed:
    return MutedFeed(market.backend, instrument_id)


def _most(wanted: Iterable[int | None]) -> int | None:
    return max((levels for levels in wanted if levels is not None), default=None)
