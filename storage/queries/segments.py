"""Chooses the parts of the history that a query has to read.

A **segment** holds rows of one table and one trading day: an archived file, or a key range of an SSTable or of the
memtables. This module knows a segment only by its day and the value ranges of its columns, not by its format.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable, Mapping, Sequence
from typing import Any, Final, NamedTuple, Protocol

import polars as pl

from storage.schema import Table, is_import_part

DAY: Final = "trading_day"
SORTABLE: Final = (DAY, "log_index", "timestamp")  # never null, in any table
RANGED: Final = (*SORTABLE, "order_id", "trade_id")  # the columns whose ranges segments report


class Span(NamedTuple):
    """A range of integers, both ends included."""

    low: int = -(2**63)
    high: int = 2**63 - 1

    def meets(self, other: Span) -> bool:
        return max(self.low, other.low) <= min(self.high, other.high)

    def __and__(self, other: Span) -> Span:
        return Span(max(self.low, other.low), min(self.high, other.high))

    def __or__(self, other: Span) -> Span:
        """Return the smallest range that covers both."""
        return Span(min(self.low, other.low), max(self.high, other.high))

    def covers(self, other: Span) -> bool:
        return self.low <= other.low and other.high <= self.high

    def narrowed(self, op: str, values: Sequence[int]) -> Span:
        """Narrow this range to the integers that can pass a query filter. `op` is the filter's operator, such as "Gte",
        and `values` are its operands.
        """
        low, high = self
        if values and op in ("Eq", "In", "Gte", "Gt"):
            low = max(low, min(values) + (op == "Gt"))
        if values and op in ("Eq", "In", "Lte", "Lt"):
            high = min(high, max(values) - (op == "Lt"))
        return Span(low, high)


ANY: Final = Span()
EMPTY: Final = Span(ANY.high, ANY.low)
Bounds = Mapping[str, Span]  # column -> the range that holds every wanted row's value
UNBOUNDED: Final[Bounds] = {}
KEYED: Final = {"account_id": str, "instrument_id": str, "period": int}  # the columns that tables are sorted by
Keys = Mapping[str, frozenset[Any]]  # a column of `KEYED` -> the values that wanted rows can have
ALL_KEYS: Final[Keys] = {}


class Segment(Protocol):
    """A unit of history that a query reads or skips as a whole: rows of one table from one trading day, or from one
    batch of imported history.
    """

    table: Table
    day: int

    @property
    def id(self) -> Hashable | None:
        """A cache key that identifies the segment's content, or None if its rows may still change."""

    def span(self, column: str) -> Span:
        """Return a range that contains all values that a day, time or id column (`RANGED`) has in these rows. It may be
        wider than necessary.
        """
        ...

    def frame(self) -> pl.LazyFrame: ...


class Top(NamedTuple):
    """A hint that a query needs only its first `rows` rows, sorted by `column`, or in stored order if `column` is
    None.
    """

    rows: int
    column: str | None = None
    descending: bool = False
    filtered_by: frozenset[str] | None = None  # the columns that the query's filter reads, if they are known


def span_of(segment: Segment, column: str) -> Span:
    if column == DAY and not is_import_part(segment.day):
        return Span(segment.day, segment.day)
    return segment.span(column)


def within(segments: Sequence[Segment], bounds: Bounds) -> list[Segment]:
    """Return the history segments (one table and trading day each) whose value ranges overlap a query's `bounds`. The
    day is checked first, so that files of other days are not opened.
    """
    found = list(segments)
    for column in sorted(bounds, key=lambda column: column != DAY):
        found = [segment for segment in found if span_of(segment, column).meets(bounds[column])]
    return found


def leading(segments: Sequence[Segment], top: Top, matching: Callable[[list[Segment]], pl.LazyFrame]) -> list[Segment]:
    """For a query with ORDER BY and LIMIT, return only the history segments (one table and trading day each) that can
    hold its result rows, in their given order.

    `matching` returns the rows of some segments that pass the query's filter. Segments are tried best first, in batches
    that double, until no other can contribute a row.
    """
    if len(segments) < 2:
        return list(segments)
    column, sign = top.column, -1 if top.descending else 1
    if column is None:
        ranks = [sign * index for index in range(len(segments))]
    else:
        spans = [span_of(segment, column) for segment in segments]
        ranks = [-span.high if top.descending else span.low for span in spans]
    order = sorted(range(len(segments)), key=ranks.__getitem__)
    best = pl.Series(dtype=pl.Int64)
    tried = 0
    while 2 * tried + 1 < len(order):
        rows = matching([segments[index] for index in order[tried : 2 * tried + 1]])
        tried = 2 * tried + 1
        if column is None:
            best = pl.concat([best, rows.select(DAY).head(top.rows).collect().to_series()])
        else:
            values = rows.select((pl.col(column) * sign).bottom_k(top.rows)).collect().to_series()
            best = pl.concat([best, values]).sort().head(top.rows)
        if len(best) >= top.rows and (column is None or not top.rows or best[-1] < ranks[order[tried]]):
            return [segments[index] for index in sorted(order[:tried])]
    return list(segments)
