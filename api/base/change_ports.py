"""The interface through which the API server reads the change feed. `node.history.change_feed` implements it."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final, NamedTuple, Protocol

from api.base.ports import Requester

TABLES: Final = (
    "orders",
    "fills",
    "funds",
    "order_fees",
    "positions",
    "statements",
    "settlements",
    "corrections",
    "market_corrections",
    "accounts",
    "users",
    "conditionals",
    "notices",
)
Cursor = tuple[int, int]  # the index and time of a log entry that has a change
START: Final[Cursor] = (0, 0)
Selection = Mapping[str, list[str] | None]  # table -> the accounts whose rows are wanted, or None for all rows


@dataclass(frozen=True, slots=True)
class ChangeQuery:
    requester: Requester
    limit: int  # a page ends with the log entry that brings it to this many rows
    wait_s: float = 0.0
    skips_pruned: bool = False
    skips_missing: bool = False


class Changes(NamedTuple):
    """A page of the change feed."""

    pieces: list[bytes]  # JSON objects with commas between them, but none between the pieces
    row_count: int
    last: Cursor  # the next page begins after it
    has_more: bool


class CursorDiverged(Exception):
    """The exchange's history has no entry with the cursor's index and time."""


class ChangesPruned(Exception):
    """A trading day at or after the cursor was pruned from a table."""

    def __init__(self, table: str, trading_day: int) -> None:
        self.table = table
        self.trading_day = trading_day


class ChangesMissing(Exception):
    """This node lacks rows of the log entries `first` to `last`."""

    def __init__(self, first: int, last: int) -> None:
        self.first = first
        self.last = last


class ChangesPort(Protocol):
    async def newest(self, query: ChangeQuery) -> Cursor: ...

    async def read(self, cursor: Cursor, query: ChangeQuery, select: Callable[[], Selection]) -> Changes: ...
