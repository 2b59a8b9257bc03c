"""Compares each order book that the exchange publishes with the book rebuilt from its order responses, at the same log
index.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from typing import Final

from node.ops.lobster import Level
from node.ops.replay.checker import Tally

Sides = tuple[tuple[Level, ...], tuple[Level, ...]]  # asks, bids

INDEXES_KEPT_MAX: Final = 50_000  # far more than needed: a book is published milliseconds after its responses
PUBLISHED_WAITING_MAX: Final = 50_000


class PublishedBookChecker:
    """Compares the order books that the exchange publishes with those rebuilt from its order responses, by log index.

    A rebuilt book is valid until the next index that changes it. A response may have no index, such as a cancel whose
    outcome was recovered after a reconnect. Until the next known index, the books before and after that response are
    both accepted.
    """

    def __init__(self, tally: Tally) -> None:
        self._tally = tally
        self._indexes: list[int] = [0]
        self._books: list[list[Sides]] = [[((), ())]]
        self._first = 0  # position of the oldest retained book
        self._waiting: deque[tuple[int, Sides]] = deque()

    def rebuilt(self, log_index: int | None, book: Sides) -> None:
        """Record the rebuilt order book after a response. Call this in log order; the last call for an index wins."""
        if log_index is None:
            self._books[-1].append(book)
            return
        if log_index < self._indexes[-1]:
            self._tally.differ(f"log index {log_index}: response arrived after index {self._indexes[-1]}, out of order")
        if log_index <= self._indexes[-1]:
            self._books[-1] = [book]
        else:
            self._indexes.append(log_index)
            self._books.append([book])
            self._compare(upto=log_index)
            if len(self._indexes) - self._first > INDEXES_KEPT_MAX:
                self._books[self._first] = []
                self._first += 1

    def published(self, log_index: int, book: Sides) -> None:
        """Queue an order book that the exchange published at `log_index`, for comparison with the book rebuilt from
        order responses.
        """
        self._tally.published += 1
        if len(self._waiting) >= PUBLISHED_WAITING_MAX:
            self._tally.differ(f"log index {log_index}: too many published books are waiting for responses")
            return
        self._waiting.append((log_index, book))
        self._compare(upto=self._indexes[-1])

    def finish(self) -> None:
        """Compare the published order books that are still queued. Call this after the last order response has
        arrived.
        """
        self._compare(upto=None)

    def _compare(self, upto: int | None) -> None:
        """Compare the order books published before log index `upto` with the rebuilt ones, or all of them if it is
        None.

        Later books must wait, because more responses may still arrive for their indexes.
        """
        waiting = self._waiting
        while waiting and (upto is None or waiting[0][0] < upto):
            log_index, book = waiting.popleft()
            index = bisect_right(self._indexes, log_index) - 1
            if index < self._first:
                self._tally.differ(f"log index {log_index}: the order book was published too late to be compared")
            elif book in self._books[index]:
                self._tally.published_equal += 1
            else:
                self._tally.differ(
                    f"log index {log_index}: published asks {_best(book[0])}, bids {_best(book[1])}; "
                    f"rebuilt asks {_best(self._books[index][0][0])}, bids {_best(self._books[index][0][1])}"
                )


def _best(levels: tuple[Level, ...]) -> str:
    return ", ".join(f"{level.price_ticks} x {level.volume}" for level in levels) or "nothing"
