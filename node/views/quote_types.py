"""The record types of `node.views.quotes`.

They have their own module because msgspec needs their annotations, which compiling would remove.
"""

from __future__ import annotations

from typing import NamedTuple

Top = tuple[int, int, int, int]  # best bid and its lots, best ask and its lots; ticks, 0 for an empty side
Levels = list[tuple[int, int, int]]  # price in ticks, lots, orders


class Day(NamedTuple):
    """An instrument's statistics for the current day. Prices are in ticks, 0 before the first trade."""

    last: int
    high: int
    low: int
    volume: int
    turnover: int  # ticks times lots
    open_interest: int


class Quote(NamedTuple):
    """The change that one log entry made to one order book: its new best prices, a full snapshot, or both.

    `bids`, `asks` and `day` are set only if a full snapshot of the book was due.
    """

    instrument_id: str
    top: Top | None  # None: the best prices did not change
    bids: Levels | None
    asks: Levels | None
    day: Day | None = None
