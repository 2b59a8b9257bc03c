"""Reads a part of a chart's series of bars or ticks, and counts the whole series.

A chart numbers its rows from the first one, so even its newest rows need the count of all. No row depends on another
trading day. Each day therefore has its own result, which is cached until the day changes. A day with ticks or trades is
computed alone, to limit memory. Days of long bars are computed in batches, because planning the SQL costs more than
their few rows.
"""

from __future__ import annotations

import sys
import time
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Callable, Hashable, Sequence
from functools import cached_property, partial
from itertools import takewhile
from typing import Final, NamedTuple

import msgspec
import polars as pl

from storage import row_counts
from storage.archive import File
from storage.history import MARKET_CORRECTIONS, TRADES
from storage.queries.dataframes import HistoryFrames, TableScan, tables_of
from storage.queries.index_bars import index_bars
from storage.queries.index_points import TRADE_COLUMNS, Index, Weights, main_on, undo_busts
from storage.queries.query import BadQuery, Scope, Statement
from storage.queries.segments import ANY, DAY, EMPTY, Segment, Span, within
from storage.schema import is_import_part

CUMULATIVE: Final = "settlements"  # a day also sees this table's rows of all earlier days
DAY_S: Final = 86_400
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
    pruned_sql: str = ""  # replaces `sql` on the days whose trades are pruned, which otherwise have no rows
    batch_days: int = 1  # days of bars that one run may cover; above 1, the SQL must select `trading_day`


class Unfinished(Exception):
    """The request has used up its turn."""


class _Part(NamedTuple):
    rows: pl.DataFrame
    total: int  # the rows of the whole series
    approximated: int  # those of them that exist only through `pruned_sql`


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
        read = _merged if request.merge_sql else _sliced
        rows, total, history.omissions.approximated = read(request, days)
        return rows, total
    except (msgspec.MsgspecError, pl.exceptions.PolarsError) as error:
        raise BadQuery(str(error).strip().partition("\n")[0]) from None


def _first_row(request: SeriesRequest, total: int) -> int:
    return max(0, total - request.count) if request.first is None else request.first


def _merged(request: SeriesRequest, days: _Days) -> _Part:
    for day in days.spans:
        days.count(day)  # in turns

    def merge(parts: pl.DataFrame) -> pl.DataFrame:
        rows = pl.SQLContext(days=parts).execute(request.merge_sql).collect(engine="in-memory")
        return rows.filter(pl.col(request.order[0]) < request.before_ns).sort(request.order)

    parts = pl.concat([days.result(day) for day in days.spans], how="vertical_relaxed")
    rows = merge(parts)
    approximated = 0
    if days.approximated:
        approximated = rows.height - merge(parts.filter(~pl.col(DAY).is_in(days.approximated))).height
    return _Part(rows.slice(_first_row(request, rows.height), request.count), rows.height, approximated)


def _sliced(request: SeriesRequest, days: _Days) -> _Part:
    counts = {day: days.count(day) for day in days.spans}
    total = sum(counts.values())
    first = _first_row(request, total)
    slices = {}
    for day, count in counts.items():
        start = max(0, first)
        end = min(count, first + request.count)
        if start < end:
            slices[day] = start, end - start
        first -= count
    days.needed = list(slices)
    frames = [days.rows(day, start, count) for day, (start, count) in slices.items()]
    rows = pl.concat(frames, how="vertical_relaxed") if frames else pl.DataFrame()
    return _Part(rows, total, sum(counts[day] for day in days.approximated))


class _Days:
    """Computes a series' rows for each trading day. Days that were imported together count as one."""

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
        self._imported: list[tuple[Statement, Segment, Span]] = []
        pruned = history.pruned_days("trades") if _reads_trades(self._full) else frozenset()
        self._find_segments(self._full, lambda day: day not in pruned)
        self._pruned = self._full
        if pruned and request.pruned_sql:
            self._pruned = Statement(request.pruned_sql, history, scope)
            self._find_segments(self._pruned, lambda day: day in pruned)
        self.approximated = pruned.intersection(self._segments)
        self.spans = _spans(sorted(self._segments), [span for _, _, span in self._imported])
        self.needed = list(self.spans)  # a batch covers no other days
        for day, span in self.spans.items():
            reader = self._pruned if day in self.approximated else self._full
            self._segments[day] += [
                segment for statement, segment, days in self._imported if statement is reader and days.meets(span)
            ]
        exact_days = [day for day in self.spans if day not in self.approximated]
        self._weights = {} if request.index is None else self._weights_of(request.index, exact_days)

    def _find_segments(self, statement: Statement, runs_on: Callable[[int], bool]) -> None:
        history = self._history
        index = self._request.index
        last_day = ANY.high if index is None else index.today  # later weights are unknown
        for scan in statement.scans:
            if scan.name == CUMULATIVE:
                self._cumulative = history.frames([scan._replace(ordered=False)])[0].collect()
                continue
            corrections = history.corrections(tables_of(scan.name)[0], scan)
            if index is not None and scan.name == "trades":
                corrections = history.corrections(TRADES, scan._replace(name="ticks"))  # the busts of its contracts
            for segment in (*history.segments(scan), *corrections):
                if is_import_part(segment.day):
                    days = self._imported_days(scan, segment)
                    if days != EMPTY:
                        self._imported.append((statement, segment, days))
                elif runs_on(segment.day) and segment.day <= last_day:
                    self._segments[segment.day].append(segment)

    @cached_property
    def _settlements(self) -> tuple[TableScan, Sequence[Segment]]:
        assert self._request.index is not None
        scan = TableScan("settlements", frozenset(self._request.index.contracts))
        return scan, self._history.segments(scan)

    def _weights_of(self, index: Index, days: Sequence[int]) -> dict[int, Weights]:
        """Return the weights of some days. Only their settlements and the previous ones are read, because a contract
        with open interest has a row at every settlement.
        """
        scan, segments = self._settlements
        settled = sorted({segment.day for segment in segments})
        wanted = {*days, *(settled[place - 1] for day in days if (place := bisect_left(settled, day)))}
        (frame,) = self._history.read([(scan, [segment for segment in segments if segment.day in wanted])])
        columns = frame.select(DAY, "instrument_id", "open_interest", "settlement_price")
        settlements = columns.collect().sort(DAY).to_dicts()
        return {day: index.weights(settlements, day) for day in days}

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
        if stored.period == DAY_S and self._request.count >= len(self.spans):
            return None  # every file will be read anyway
        table = self._full.scans[0].name
        segments = [segment for segment in self._segments[day] if segment.table.name == table]  # busts remove no row
        if len(segments) != 1 or segments[0].day != day:
            return None
        file = segments[0].id
        return row_counts.read(file.path, stored.name_on(day)) if isinstance(file, File) else None

    def _statement_on(self, day: int) -> Statement:
        if day in self.approximated:
            return self._pruned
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
        result = self._cached(day)
        if result is not None:
            return result
        batch = self._batch_from(day)
        if len(batch) > 1:
            results = self._run_batch(batch)
        else:
            results = {day: self._run(self._statement_on(day), day, ANY)}
        for computed, rows in results.items():
            if self._may_change(computed):
                self._results[computed] = rows
            else:
                self._history.cache.put(self._key(computed), rows)
        return results[day]

    def _cached(self, day: int) -> pl.DataFrame | None:
        if self._may_change(day):
            return self._results.get(day)
        return self._history.cache.get(self._key(day))

    def _may_change(self, day: int) -> bool:
        return any(segment.id is None for segment in self._segments[day])

    def _key(self, day: int) -> Hashable:
        return self._inputs(day), *[segment.id for segment in self._segments[day]]

    def _batch_from(self, first: int) -> list[int]:
        """Return the days from `first` on that one run can compute. An import may hold years, so it runs alone."""
        statement = self._statement_on(first)
        if _reads_trades(statement):
            return []

        def fits(day: int) -> bool:
            is_imported = any(is_import_part(segment.day) for segment in self._segments[day])
            return not is_imported and self._statement_on(day) is statement and self._cached(day) is None

        start = bisect_left(self.needed, first)
        return list(takewhile(fits, self.needed[start : start + self._request.batch_days]))

    def _run_batch(self, days: Sequence[int]) -> dict[int, pl.DataFrame]:
        statement = self._statement_on(days[0])
        (scan,) = statement.scans
        segments = [segment for day in days for segment in self._segments[day] if segment.table.name == scan.name]
        (frame,) = self._history.read([(scan._replace(ordered=False), segments)])  # the SQL sorts bars by their time
        # The SQL may name the table twice, and would then read each file twice.
        bars = frame.filter(True, *(pl.col(name).is_in(values) for name, values in scan.keys.items())).collect()
        frame = self._combined(bars.rechunk().lazy(), days)
        rows = statement.run([frame]).sort(self._request.order).collect(engine="in-memory")
        by_day = rows.partition_by(DAY, as_dict=True)
        empty = rows.clear()
        return {day: by_day.get((day,), empty) for day in days}

    def _combined(self, bars: pl.LazyFrame, days: Sequence[int]) -> pl.LazyFrame:
        """Turn the months' bars into those of the index, if the days are approximated."""
        index = self._request.index
        if index is None or days[0] not in self.approximated:
            return bars
        return index_bars(index, bars, self._weights_of(index, days))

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
                trades = self._index_trades(scan, own, day, wanted)
                frames.append(self._request.index.points(trades, self._weights[day]))
            else:
                (frame,) = self._history.read([(scan, own)])
                frames.append(self._combined(frame.filter(wanted), [day]))
        rows = statement.run(frames).collect()
        order = [name for name in self._request.order if name in rows]
        is_sorted = rows[order[0]].diff().gt(0).all()
        return rows if is_sorted else rows.sort(order)

    def _index_trades(self, scan: TableScan, segments: Sequence[Segment], day: int, wanted: pl.Expr) -> pl.LazyFrame:
        """Read the trades from which a day of an index is computed."""
        busts = [segment for segment in self._segments[day] if segment.table is MARKET_CORRECTIONS]
        columns = TRADE_COLUMNS | {"trade_id"} if busts else TRADE_COLUMNS
        by_contract = scan._replace(columns=columns, ordered=True, grouped_by=frozenset(["instrument_id"]))
        (trades,) = self._history.read([(by_contract, segments)])
        if not busts:
            return trades.filter(wanted)
        (corrections,) = self._history.read([(TableScan(MARKET_CORRECTIONS.name), busts)])
        return undo_busts(trades.filter(wanted), corrections.collect(), self._weights[day])


def _reads_trades(statement: Statement) -> bool:
    return any(scan.name == "trades" for scan in statement.scans)


def _spans(own: Sequence[int], imported: Sequence[Span]) -> dict[int, Span]:
    """Divide all days into ranges, by their last day. Each ends with an own day or with an import."""
    spans = {}
    first = 0
    for last in sorted({*own, *(span.high for span in imported)}) or [0]:
        spans[last] = Span(first, last)
        first = last + 1
    return spans
