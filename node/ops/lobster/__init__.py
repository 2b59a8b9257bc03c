"""Conversion of a NASDAQ day in LOBSTER format to steps that can test any price-time priority order book.

LOBSTER publishes two files per day: the messages (every event that affects the visible levels) and the book after each
message. `recording` parses them, and `convert` turns them into the `steps`: actions (`Place`, `Reduce`, `Cancel`) and
expected results (the fills of a `Place`, the levels of a `CheckBook`). A book with correct price-time priority shows no
differences.
"""

from node.ops.lobster.convert import Day, open_day, read_day
from node.ops.lobster.steps import BUY, SELL, Cancel, CheckBook, Fill, Level, LobsterError, Place, Reduce, Step

__all__ = [
    "BUY",
    "SELL",
    "Cancel",
    "CheckBook",
    "Day",
    "Fill",
    "Level",
    "LobsterError",
    "Place",
    "Reduce",
    "Step",
    "open_day",
    "read_day",
]
