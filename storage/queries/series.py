"""Reads a part of a chart's series of bars or ticks, and counts the whole series.

A chart numbers its rows from the first one, so even its newest rows need the count of all. No row depends on another
trading day. The chart's SQL therefore runs on one day at a time, and the results of unchanged days are cached.
"""

from __future__ import annotations

import sys
import time
from collections import defaultdict
from collections.abc import Hashable, Sequence
from functools import partial
from typing import Final, NamedTuple

import msgspec
import polars as pl

from storage import row_counts
from storage.archive import File
from storage.queries.dataframes import HistoryFrames, TableScan, tables_of
from storage.queries.index_points import TRADE_COLUMNS, Index, Weights, main_on
from storage.queries.query import BadQuery, Scope, Statement
from storage.queries.segments import ANY, DAY, EMPTY, Segment, Span, within
from storage.schema import is_import_part

CUMULATIVE: Final = "settlements"  # a day also sees this table's rows of all earlier days
TURN_S: Final = 4.0  # a request that has counted for this long must be repeated, and then goes on from there


class Stored(msgspec.Struct, frozen=True):
    """The key of a series that has exactly the stored rows of one contract on each day."""

    rolls: list[tuple[int, str]]  # the contract after each of these days
    period: int | None = None

    def name_on(self, day: int) -> str:
        contract = main_on(self.rolls, day)
        return row_counts.name_of(contract) if self.period is None else row_counts.name_of(contract, self.period)


class SeriesRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request for `count` rows of a series. The API builds these requests, never a client."""

    sql: str  # selects the rows, in any order
    order: tuple[str, ...]  # the columns that sort them; the first is their time
    count: int
    first: int | None = None  # the number of rows to skip; None for the newest rows
    before_ns: int = ANY.high  # ends the series before this time
    times_sql: str = ""  # if the rows are stored ones: selects only their `timestamp`, which is cheaper to read
    merge_sql: str = ""  # for rows of several days: computes them from the table `days`, which has the rows of `sql`
    index: Index | None = None  # if set, the table `trades` has the points of this index instead
    stored: Stored | None = None  # if set, archived days are counted without running the SQL
    today: int = 0
    today_sql: str = ""  # replaces `sql` from `today` on, so that `sql` and its cached results outlast a settlement


class Unfinished(Exception):
    """The request has used up its turn."""


class _Summary(NamedTuple):
    rows: int
    times: Span


_decode: Final = msgspec.json.Decoder(SeriesRequest).decode


def read_series(body: bytes, history: HistoryFrames, scope: Scope) -> tuple[pl.DataFrame, int]:
    """Return the rows that a JSON-encoded `SeriesRequest` asks for, and the length of the series. Raises BadQuery,
    TooLarge, Unfinished.
    """
    try:
        request = _decode(body)
        days = _Days(request, history, scope)
        return _merged(request, days) if request.merge_sql else _sliced(request, days)
    except (msgspec.MsgspecError, pl.exceptions.PolarsError) as error:
        raise BadQuery(str(error).strip().partition("\n")[0]) from None


def _first_row(request: SeriesRequest, total: int) -> int:
    return max(0, total - request.count) if request.first is None else request.first


def _merged(request: SeriesRequest, days: _Days) -> tuple[pl.DataFrame, int]:
    for day in days.spans:
        days.count(day)  # in turns
    parts = pl.concat([days.result(day) for day in days.spans], how="vertical_relaxed")
    rows = pl.SQLContext(days=parts).execute(request.merge_sql).collect(engine="in-memory")
    rows = rows.filter(pl.col(request.order[0]) < request.before_ns).sort(request.order)
    return rows.slice(_first_row(request, rows.height), request.count), rows.height


def _sliced(request: SeriesRequest, days: _Days) -> tuple[pl.DataFrame, int]:
    counts = {day: days.count(day) for day in days.spans}
    total = sum(counts.values())
    first = _first_row(request, total)
    frames = []
    for day, count in counts.items():
        start = max(0, first)
        end = min(count, first + request.count)
        if start < end:
            frames.append(days.rows(day, start, end - start))
        first -= count
    return pl.concat(frames, how="vertical_relaxed") if frames else pl.DataFrame(), total


class _Days:
    """Runs a series' statement on single trading days. Days that were imported together count as one."""

    def __init__(self, request: SeriesRequest, history: HistoryFrames, scope: Scope) -> None:
        self._request = request
        self._history = history
        self._deadline = time.monotonic() + TURN_S
        self._progressed = False
        self._full = Statement(request.sql, history, scope)
        self._statement = Statement(request.times_sql, history, scope) if request.times_sql else self._full
        self._today = Statement(request.today_sql, history, scope) if request.today_sql else self._statement
        self._results: dict[int, pl.DataFrame] = {}  # of the days that may still change
        self._segments: defaultdict[int, list[Segment]] = defaultdict(list)
        self._cumulative: pl.DataFrame | None = None
        imported: list[tuple[Segment, Span]] = []
        for scan in self._full.scans:
            if scan.name == CUMULATIVE:
                self._cumulative = history.frames([scan._replace(ordered=False)])[0].collect()
                continue
            for segment in (*history.segments(scan), *history.corrections(tables_of(scan.name)[0], scan)):
                if is_import_part(segment.day):
                    imported.append((segment, self._imported_days(scan, segment)))
                elif request.index is None or segment.day <= request.index.today:  # later weights are unknown
                    self._segments[segment.day].append(segment)
        self.spans = _spans(sorted(self._segments), [span for _, span in imported if span != EMPTY])
        for day, span in self.spans.items():
            self._segments[day] += [segment for segment, days in imported if days.meets(span)]
        self._weights = {} if request.index is None else self._weights_of(request.index)

    def _weights_of(self, index: Index) -> dict[int, Weights]:
        (frame,) = self._history.frames([TableScan("settlements", frozenset(index.contracts))])
        columns = frame.select(DAY, "instrument_id", "open_interest", "settlement_price")
        settlements = columns.collect().sort(DAY).to_dicts()
        return {day: index.weights(settlements, day) for day in self.spans}

    def _imported_days(self, scan: TableScan, segment: Segment) -> Span:
        def compute() -> Span:
            only = TableScan(scan.name, scan.narrows(segment.table), columns=frozenset())
            (frame,) = self._history.read([(only, [segment])])
            low, high = frame.select(low=pl.col(DAY).min(), high=pl.col(DAY).max()).collect().row(0)
            return EMPTY if low is None else Span(low, high)

        return self._history.remember((segment,), ("imported days", scan.narrows(segment.table)), compute)

    def count(self, day: int) -> int:
        """Count a day's rows before the end of the series."""
        before_ns = self._request.before_ns
        summary = self._history.remember(self._segments[day], self._inputs(day), partial(self._summarize, day))
        if summary.times.high < before_ns:
            return summary.rows
        if summary.times.low >= before_ns:
            return 0
        return self.result(day)[self._request.order[0]].search_sorted(before_ns, "left")

    def _summarize(self, day: int) -> _Summary:
        count = self._archived_count(day)
        if count is not None:
            return _Summary(count.rows, Span(count.first_ns, count.last_ns))
        if self._progressed and time.monotonic() > self._deadline:
            raise Unfinished
        times = self.result(day)[self._request.order[0]]
        self._progressed |= day not in self._results
        return _Summary(len(times), Span(times[0], times[-1]) if len(times) else EMPTY)

    def _archived_count(self, day: int) -> row_counts.Count | None:
        stored = self._request.stored
        if stored is None:
            return None
        table = self._full.scans[0].name
        segments = [segment for segment in self._segments[day] if segment.table.name == table]  # busts remove no row
        if len(segments) != 1 or segments[0].day != day:
            return None
        file = segments[0].id
        counts = row_counts.read(file.path) if isinstance(file, File) else None
        return None if counts is None else counts.get(stored.name_on(day), row_counts.Count())

    def _statement_on(self, day: int) -> Statement:
        return self._statement if day < self._request.today else self._today

    def rows(self, day: int, start: int, count: int) -> pl.DataFrame:
        result = self.result(day)
        if self._statement is self._full:
            return result.slice(start, count)
        times = result["timestamp"]
        wanted = Span(times[start], times[start + count - 1])
        skipped = times.search_sorted(wanted.low, "left")
        return self._run(self._full, day, wanted).slice(start - skipped, count)

    def result(self, day: int) -> pl.DataFrame:
        """Return all rows of a day, or only their times if the request has `times_sql`."""
        cache = self._history.cache
        key = (self._inputs(day), *[segment.id for segment in self._segments[day]])
        result = self._results.get(day) if None in key else cache.get(key)
        if result is None:
            result = self._run(self._statement_on(day), day, ANY)
            if None in key:
                self._results[day] = result
            else:
                cache.put(key, result)
        return result

    def _inputs(self, day: int) -> Hashable:
        """Identify all that a day's result depends on, other than its segments."""
        earlier = None if self._cumulative is None else self._until(day).hash_rows().sum()
        removals = frozenset(map(self._history.removals, self._segments[day]))
        return sys.intern(self._statement_on(day).text), self.spans[day], earlier, removals, self._weights.get(day)

    def _until(self, day: int) -> pl.DataFrame:
        assert self._cumulative is not None
        return self._cumulative.filter(pl.col(DAY) <= day)

    def _run(self, statement: Statement, day: int, times: Span) -> pl.DataFrame:
        segments = self._segments[day]
        wanted = pl.col(DAY).is_between(*self.spans[day])
        if times != ANY:
            segments = within(segments, {"timestamp": times})
            wanted &= pl.col("timestamp").is_between(*times)
        frames = []
        for scan in statement.scans:
            own = [segment for segment in segments if segment.table.name == scan.name]
            if scan.name == CUMULATIVE:
                frames.append(self._until(day).lazy())
            elif scan.name == "trades" and self._request.index is not None:
                by_contract = scan._replace(
                    columns=TRADE_COLUMNS, ordered=True, grouped_by=frozenset(["instrument_id"])
                )
                (trades,) = self._history.read([(by_contract, own)])
                frames.append(self._request.index.points(trades.filter(wanted), self._weights[day]))
            else:
                frames.append(self._history.read([(scan, own)])[0].filter(wanted))
        rows = statement.run(frames).collect()
        order = [name for name in self._request.order if name in rows]
        is_sorted = rows[order[0]].diff().gt(0).all()
        return rows if is_sorted else rows.sort(order)


def _spans(own: Sequence[int], imported: Sequence[Span]) -> dict[int, Span]:
    """Divide all days into ranges, by their last day. Each ends with an own day or with an import."""
    spans = {}
    first = 0
    for last in sorted({*own, *(span.high for span in imported)}) or [0]:
        spans[last] = Span(first, last)
        first = last + 1
    return spans
