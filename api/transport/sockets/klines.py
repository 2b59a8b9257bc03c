"""K-line feeds: the open bar is sent a few times a second while it changes, and once more when it closes.

The bars come from `node.views.candles`, which builds them shortly after an entry is applied. If a feed fails, only its
subscribers are disconnected, so that no client continues with a gap.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from typing import Final

import trio

from api.base.frame_encoding import Broadcast
from api.socket_backend.interface import Backend
from api.socket_backend.queries import BarsAreBehind, ClosedBars, OpenBar
from api.socket_backend.values import BookUpdate
from api.transport.sockets.feed import Feed
from node.views.candles import DAY, Bar

log = logging.getLogger(__name__)

PUBLISH_INTERVAL_S: Final = 0.25


class KlineFeed(Feed):
    """A feed of the K-line bars of one instrument and interval (in seconds). Each WebSocket protocol implements
    `to_broadcast` to encode them.
    """

    def __init__(self, backend: Backend, instrument_id: str, period: int) -> None:
        super().__init__(backend, instrument_id)
        self.period = period
        self._moved = False  # a trade is not yet reflected in a published bar
        self._may_have_moved = False  # the open bar can also change without a trade
        self._published = (0, 0)  # start time and volume of the last published bar
        self.corrected = False  # a trade was busted since then
        self._open_bar: Bar | None = None  # read by `prepare` for the next `publish`

    def to_broadcast(self, bar: Bar, *, closed: bool) -> Broadcast:
        raise NotImplementedError

    def is_old(self, bar: Bar) -> bool:
        """Return True if a bar must not be sent, because it ended before the feed was opened."""
        return False

    def state(self) -> Broadcast | None:
        bar = self.backend.ask(OpenBar(self.instrument_id, self.period))
        return None if bar is None or self.is_old(bar) else self.to_broadcast(bar, closed=False)

    def touched(self, update: BookUpdate) -> None:
        self._moved = self._moved or bool(update.trades) or update.busted
        if update.busted:
            self._published, self.corrected = (0, 0), True
        if self.period == DAY:  # a live feed adds the trades that it has missed
            self._may_have_moved = True

    def redefined(self) -> None:
        self._may_have_moved = True  # an opening auction's trades enter the bars when trading starts

    @property
    def expects_change(self) -> bool:
        return self._moved or self._may_have_moved

    def look_again(self) -> None:
        """Read the open bar next time too, because the one just read may lack the newest trades."""
        self._may_have_moved = True

    def prepare(self) -> None:
        """Read the open bar. Do this before taking the closed bars, or it could overtake one that closes in between."""
        if self.expects_change:
            self._may_have_moved = False
            self._open_bar = self.backend.ask(OpenBar(self.instrument_id, self.period))

    def publish(self, closed: Sequence[Bar]) -> None:
        """Send subscribers the K-line bars that closed since the previous call, then the unfinished bar if it has
        changed.
        """
        for over in closed:
            if not self.is_old(over):
                self.send(self.to_broadcast(over, closed=True))
                self.corrected = False
        bar = self._open_bar
        self._open_bar = None
        if bar is None or self.is_old(bar) or any(over.start_ns == bar.start_ns for over in closed):
            return
        if (bar.start_ns, bar.volume) != self._published:
            self._moved = False
            self._published = (bar.start_ns, bar.volume)
            self.send(self.to_broadcast(bar, closed=False))
            self.corrected = False


class Klines:
    """The K-line feeds that have subscribers."""

    def __init__(self, backend: Backend) -> None:
        self._backend = backend
        self._feeds: dict[KlineFeed, None] = {}
        self._subscribed = trio.Event()

    def add(self, feed: KlineFeed) -> None:
        if not self._feeds:
            self._backend.ask(ClosedBars(more=True))
        self._feeds[feed] = None
        self._subscribed.set()

    def drop(self, feed: KlineFeed) -> None:
        del self._feeds[feed]
        if not self._feeds:
            self._backend.ask(ClosedBars(more=False))

    async def run(self) -> None:
        """Publish K-line bar updates periodically until cancelled."""
        while True:
            if not self._feeds:
                self._subscribed = trio.Event()
                await self._subscribed.wait()
            await trio.sleep(PUBLISH_INTERVAL_S)
            if self._feeds:
                self.publish()

    def publish(self) -> None:
        """Publish the K-line bars that changed since the previous call. A failing feed does not affect the others."""
        expecting = [feed for feed in self._feeds if feed.expects_change]
        is_behind = bool(expecting) and self._backend.ask(BarsAreBehind())
        for feed in tuple(self._feeds):
            _run_or_abandon(feed, feed.prepare)
        closed = self._take_closed()
        for feed in tuple(self._feeds):
            _run_or_abandon(feed, feed.publish, closed.get((feed.instrument_id, feed.period), ()))
        if is_behind:
            for feed in expecting:
                feed.look_again()

    def publish_closed(self) -> None:
        """Publish the closed bars now, so that a subscriber who is about to join does not get them."""
        if closed := self._take_closed():
            for feed in tuple(self._feeds):
                if bars := closed.get((feed.instrument_id, feed.period)):
                    _run_or_abandon(feed, feed.publish, bars)

    def _take_closed(self) -> dict[tuple[str, int], list[Bar]]:
        closed: dict[tuple[str, int], list[Bar]] = {}
        if self._feeds:
            for bar in self._backend.ask(ClosedBars(more=True)):
                closed.setdefault((bar.instrument_id, bar.period), []).append(bar)
        return closed


def _run_or_abandon(feed: KlineFeed, step: Callable[..., None], *arguments: object) -> None:
    try:
        step(*arguments)
    except Exception:
        key = feed.instrument_id, feed.period
        log.exception("failed to publish the bars of %s (%s); disconnecting their subscribers", *key)
        feed.abandon()
