"""A socket's events, feeds and order books, for readers under asyncio. Each is created in the trio thread."""

from __future__ import annotations

import asyncio
from collections import deque
from contextlib import suppress
from typing import Any, Final, Generic, Self, TypeVar

import trio

from qaexchange import forks
from qaexchange.aio import bridge
from qaexchange.websocket.book import BookMirror
from qaexchange.websocket.feed import Feed
from qaexchange.websocket.inbox import Inbox
from qaexchange.websocket.stream import PrivateEvents
from qaexchange.websocket.wire import Event, FeedMessage

T = TypeVar("T")

MOVED_MAX: Final = 256  # messages that cross between the threads together
_BOOK_FIELDS: Final = ("ready", "seq", "log_index", "last_price", "snapshots", "deltas", "breaks", "closed", "error")


class _Reader(Generic[T]):
    """A message waits in `_ready` until a reader returns it, so a cancelled reader loses none."""

    def __init__(self, inbox: Inbox[T]) -> None:
        self._inbox = inbox
        self._ready: deque[T] = deque()
        self._filling = trio.Lock()
        self._generation = forks.generation

    def __len__(self) -> int:
        return len(self._ready) + len(self._inbox)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> T:
        forks.refuse_inherited(self._generation)
        while not self._ready:
            await bridge.call(self._fill)
        return self._ready.popleft()

    async def _fill(self) -> None:
        async with self._filling:
            if not self._ready:
                self._ready.append(await anext(self._inbox))
                for _ in range(min(len(self._inbox), MOVED_MAX)):
                    self._ready.append(await anext(self._inbox))


class AsyncEvents(_Reader[Event]):
    """A user's trade, order and account events, each once and in order: `async for event in socket.events`."""

    def __init__(self, events: PrivateEvents) -> None:
        super().__init__(events)
        self._events = events

    @property
    def seq(self) -> int | None:
        """The sequence number of the last event received."""
        return self._events.seq

    @property
    def exchange_identity(self) -> str:
        """The identity of the exchange that `seq` belongs to."""
        return self._events.exchange_identity

    @property
    def resets(self) -> int:
        """The number of times that a `Reset` has replaced lost events."""
        return self._events.resets

    @property
    def duplicates(self) -> int:
        """The number of events that were skipped because they arrived again."""
        return self._events.duplicates


class AsyncFeed(_Reader[FeedMessage]):
    """A `Feed` for asyncio: `async for message in feed`."""

    def __init__(self, feed: Feed) -> None:
        super().__init__(feed)
        self.key = feed.key
        self._feed = feed

    @property
    def dropped(self) -> int:
        """The number of discarded messages and reported gaps."""
        return self._feed.dropped


class BookCopy(BookMirror):
    """A copy of a book that changes only in the asyncio loop, so it stays the same between two awaits."""

    def __init__(self, source: BookMirror, loop: asyncio.AbstractEventLoop) -> None:
        super().__init__(source.instrument_id, source.depth)
        self.source = source
        self._loop = loop
        self._updated = asyncio.Event()
        self._is_update_due = False
        self._newest = self._state()
        vars(self).update(self._newest)
        source._on_change = self._publish

    async def changed(self) -> None:
        forks.refuse_inherited(self._generation)
        if asyncio.get_running_loop() is not self._loop:
            raise RuntimeError("this order book belongs to another event loop; open a new socket in this one")
        self._warn_if_closed()
        await self._updated.wait()

    def _state(self) -> dict[str, Any]:
        state = {name: getattr(self.source, name) for name in _BOOK_FIELDS}
        return state | {"_bids": dict(self.source._bids), "_asks": dict(self.source._asks)}

    def _publish(self) -> None:
        self._newest = self._state()
        if not self._is_update_due:
            self._is_update_due = True
            with suppress(RuntimeError):  # the loop has closed
                self._loop.call_soon_threadsafe(self._update)

    def _update(self) -> None:
        self._is_update_due = False  # before reading, so that a later state is published again
        vars(self).update(self._newest)
        if self.ready or self.closed:
            self._updated.set()
            self._updated = asyncio.Event()
