"""A local order book, maintained from a snapshot and deltas and verified against the node's checksum."""

from __future__ import annotations

import logging
import zlib
from collections.abc import Callable, Mapping
from decimal import Decimal
from typing import Final

import trio

from qaexchange import forks
from qaexchange.models import Level, Orderbook
from qaexchange.websocket.wire import BookDelta, BookSnapshot

log = logging.getLogger("qaexchange.client.books")

CHECKSUM_LEVELS: Final = 10


class BookBroken(Exception):
    """The local book no longer matches the node's and needs a new snapshot."""


class BookMirror:
    """A live copy of one instrument's order book.

    `bids` and `asks` are sorted best first. `await changed()` waits for the next update. Both sides are empty while
    `ready` is False: before the first snapshot, and from a gap or disconnect until the next one.

    `closed` is True once the book has been unsubscribed or its socket has ended. It then keeps the levels that it
    has, but is not `ready`. If a failure has ended it, `error` says which.
    """

    def __init__(self, instrument_id: str, depth: int) -> None:
        self.instrument_id = instrument_id
        self.depth = depth
        self.ready = False
        self.closed = False
        self.error: Exception | None = None
        self.seq = 0
        self.log_index = 0
        self.last_price: Decimal | None = None
        self.snapshots = 0
        self.deltas = 0
        self.breaks = 0  # count of sequence gaps and checksum mismatches
        self._bids: dict[Decimal, Level] = {}
        self._asks: dict[Decimal, Level] = {}
        self._changed = trio.Event()
        self._on_change: Callable[[], None] | None = None
        self._generation = forks.generation
        self._shallower: dict[int, BookMirror] = {}  # by depth; a node sends one depth, so they copy from this book

    @property
    def bids(self) -> list[Level]:
        """The best `depth` buy levels, highest price first."""
        return [self._bids[price] for price in sorted(self._bids, reverse=True)[: self.depth]]

    @property
    def asks(self) -> list[Level]:
        """The best `depth` sell levels, lowest price first."""
        return [self._asks[price] for price in sorted(self._asks)[: self.depth]]

    @property
    def best_bid(self) -> Level | None:
        """The highest buy level, or None if there is none."""
        return self._bids[max(self._bids)] if self._bids else None

    @property
    def best_ask(self) -> Level | None:
        """The lowest sell level, or None if there is none."""
        return self._asks[min(self._asks)] if self._asks else None

    @property
    def book(self) -> Orderbook:
        """The current state of this local order book, as an `Orderbook`."""
        return Orderbook(
            self.instrument_id, self.seq, self.log_index, self.bids, self.asks, self.last_price, self.checksum()
        )

    async def changed(self) -> None:
        """Wait until the book changes or is closed.

        Loop with `while not book.closed`, because a closed book never changes again. Earlier changes do not count, so
        after any other `await`, wait only if `seq` is still the one that you have handled.
        """
        forks.refuse_inherited(self._generation)
        self._warn_if_closed()
        await self._changed.wait()

    def _warn_if_closed(self) -> None:
        # An exception would break programs that handle the end of their socket in another task.
        if self.closed:
            why = self.error or "it was closed"
            log.warning("waiting for the order book of %s, which will never change: %s", self.instrument_id, why)

    def snapshot(self, message: BookSnapshot) -> None:
        """Replace the book with a snapshot. Raises BookBroken on a checksum mismatch."""
        self._bids = {level.price: level for level in message.bids}
        self._asks = {level.price: level for level in message.asks}
        self.snapshots += 1
        self.ready = True
        self._advance(message)

    def delta(self, message: BookDelta) -> None:
        """Apply an incremental update to the order book. Raises BookBroken on a sequence gap or checksum mismatch."""
        if not self.ready or message.seq <= self.seq:
            return  # a late delta from before the current snapshot
        if message.prev_seq > self.seq:  # a smaller prev_seq is fine: no visible level changed in between
            self.lose()
            raise BookBroken(
                f"{self.instrument_id}: missed an update: delta {message.seq} follows {message.prev_seq}, not "
                f"{self.seq}"
            )
        _change(self._bids, message.bids)
        _change(self._asks, message.asks)
        self.deltas += 1
        self._advance(message)

    def lose(self) -> None:
        """Clear the order book after a sequence gap or checksum mismatch, until the next snapshot, and count the
        error.
        """
        self.breaks += 1
        self.disconnected()

    def disconnected(self) -> None:
        """Clear the book after a disconnect, since it may be stale."""
        self.ready = False
        self._bids.clear()
        self._asks.clear()
        for book in self._shallower.values():
            book.disconnected()
        if self._on_change is not None:
            self._on_change()

    def checksum(self) -> int:
        """Return the CRC-32 of the order book's best ten price levels; see `book_checksum`."""
        return book_checksum(self._bids, self._asks)

    def _advance(self, message: BookSnapshot | BookDelta) -> None:
        self.seq = message.seq
        self.log_index = message.log_index
        self.last_price = message.last_price if message.last_price is not None else self.last_price
        computed = self.checksum()
        if computed != message.checksum:
            self.lose()
            raise BookBroken(
                f"{self.instrument_id}: checksum {computed} at seq {message.seq} differs from the node's "
                f"{message.checksum}"
            )
        for book in self._shallower.values():
            book._copy(self, is_snapshot=isinstance(message, BookSnapshot))
        self._notify()

    def _at_depth(self, depth: int) -> BookMirror:
        """Return this instrument's book of a depth. A deeper one takes over, and must get the node's messages."""
        books = {self.depth: self, **self._shallower}
        if depth in books:
            return books[depth]
        book = BookMirror(self.instrument_id, depth)
        if depth > self.depth:
            book._shallower = books
            self._shallower = {}
        else:
            self._shallower[depth] = book
            if self.ready:
                book._copy(self, is_snapshot=True)
        return book

    def _copy(self, deeper: BookMirror, *, is_snapshot: bool) -> None:
        bids = {level.price: level for level in deeper.bids[: self.depth]}
        asks = {level.price: level for level in deeper.asks[: self.depth]}
        if is_snapshot:
            self.snapshots += 1
        elif (bids, asks) == (self._bids, self._asks):
            return
        else:
            self.deltas += 1
        self._bids = bids
        self._asks = asks
        self.ready = True
        self.seq = deeper.seq
        self.log_index = deeper.log_index
        self.last_price = deeper.last_price
        self._notify()

    def _close(self, error: Exception | None) -> None:
        for book in (self, *self._shallower.values()):
            book.ready = False
            book.closed = True
            book.error = error
            book._notify()

    def _notify(self) -> None:
        done, self._changed = self._changed, trio.Event()
        done.set()
        if self._on_change is not None:
            self._on_change()


def _change(side: dict[Decimal, Level], levels: list[Level]) -> None:
    for level in levels:
        if level.volume:
            side[level.price] = level
        else:
            side.pop(level.price, None)


def book_checksum(bids: Mapping[Decimal, Level], asks: Mapping[Decimal, Level]) -> int:
    """Return the CRC-32 of `price:volume` for the best ten bids and then asks, best first, joined by `|`.

    Prices are written without an exponent or trailing zeros (`70010`, `3800.2`).

    >>> book_checksum({Decimal("70000"): Level(Decimal("70000"), 3)}, {}) == zlib.crc32(b"70000:3")
    True
    """
    best = [bids[price] for price in sorted(bids, reverse=True)[:CHECKSUM_LEVELS]]
    best += [asks[price] for price in sorted(asks)[:CHECKSUM_LEVELS]]
    return zlib.crc32("|".join(f"{price_text(level.price)}:{level.volume}" for level in best).encode())


def price_text(price: Decimal) -> str:
    """Format a price without an exponent or trailing zeros.

    >>> price_text(Decimal("3800.20")), price_text(Decimal("7E+4"))
    ('3800.2', '70000')
    """
    text = format(price, "f")
    return text.rstrip("0").rstrip(".") if "." in text else text
