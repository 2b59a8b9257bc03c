"""The steps that replay a recorded trading day: orders, cancels, reductions and order book checks. They do not depend
on the matching engine or the file format.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple

BUY: Final = 1
SELL: Final = -1


class LobsterError(ValueError):
    """The LOBSTER data is missing, malformed or inconsistent. The message names the file, the row and column (counted
    from 0), and the value.
    """


class Level(NamedTuple):
    price_ticks: int
    volume: int


class Fill(NamedTuple):
    """An expected execution against a specific resting order."""

    order: int
    price_ticks: int
    volume: int


@dataclass(frozen=True, slots=True)
class Place:
    """A replay step that places a limit order. `fills` lists, in order, all trades that it must make on entry.

    If `immediate` is set, it is an IOC order that fills completely. Otherwise its remainder must rest in the book.
    """

    row: int
    order: int  # sequential order number, from 1, never reused
    recorded_id: int  # NASDAQ's order id; 0 if the order is anonymous or has no recorded id
    direction: int
    price_ticks: int
    volume: int
    immediate: bool = False
    fills: tuple[Fill, ...] = ()


@dataclass(frozen=True, slots=True)
class Reduce:
    """A replay step that reduces a resting order's volume. The order keeps its time priority."""

    row: int
    order: int
    volume: int  # new total volume, including filled lots
    left: int  # expected remaining volume afterwards


@dataclass(frozen=True, slots=True)
class Cancel:
    row: int
    order: int
    left: int  # expected remaining volume before the cancel


@dataclass(frozen=True, slots=True)
class CheckBook:
    """A replay step that checks the order book: it must have exactly these price levels, best first."""

    row: int
    asks: tuple[Level, ...]
    bids: tuple[Level, ...]


Step = Place | Reduce | Cancel | CheckBook
