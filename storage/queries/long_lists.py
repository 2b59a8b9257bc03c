"""Reads the first rows of a table for an export, with little more memory than the result takes.

Polars would hold all rows of the days that it reads, and a second copy while it sorts them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

import polars as pl

from storage.queries.dataframes import HistoryFrames, TableScan
from storage.queries.frame_cache import size_of
from storage.queries.segments import ANY, Segment, Span, Top, within

ROWS_MIN: Final = 50_000  # a list with a lower limit is left to polars
CROWDED_BYTES: Final = 64 * 1024 * 1024  # a larger result gets the memory of the cache


class SortKey(NamedTuple):
    column: str
    descending: bool
    nulls_last: bool


def read_sorted(
    history: HistoryFrames,
    scan: TableScan,
    top: Top,
    matching: Callable[[pl.LazyFrame], pl.LazyFrame],
    order: Sequence[SortKey],
) -> pl.LazyFrame:
    """Return at least the `top` rows that pass the filter `matching`, sorted by `order`, which begins with the column
    of `top`. Raises the errors of `HistoryFrames.frames`.
    """
    column = order[0].column

    def read(asked: TableScan, segments: Sequence[Segment]) -> pl.LazyFrame:
        return matching(history.read([(asked, segments)])[0])

    segments = history.leading(scan, top, matching)
    values = read(scan.for_choosing(top), segments).select(column).collect().to_series()
    wanted = ANY
    if len(values) > top.rows:
        edge = values.sort(descending=top.descending)[top.rows - 1]
        wanted = Span(low=edge) if top.descending else Span(high=edge)
    del values
    rows = read(scan, []).collect()
    for segment in within(segments, {column: wanted}):
        if size_of(rows) > CROWDED_BYTES:
            history.cache.clear()
        rows = rows.vstack(read(scan, [segment]).filter(pl.col(column).is_between(*wanted)).collect())
    columns, descending, nulls_last = zip(*order, strict=True)
    by = pl.arg_sort_by(columns, descending=descending, nulls_last=nulls_last, maintain_order=True)
    places = rows.select(by).to_series()
    return pl.DataFrame([rows.drop_in_place(name).rechunk().gather(places) for name in rows.columns]).lazy()
