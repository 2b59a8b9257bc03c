"""Pagination of history lists, such as orders and trades: newest first, with the exact total count.

A page is found in two steps: first the keys of its rows, from as few segments as possible, then the rows themselves. (A
segment holds rows of one table and one trading day.) Counts and key ranges of immutable segments are cached, so after
the first request with a given filter the total costs one lookup per segment. Segments are counted by account, so one
cached count serves every account filter.
"""

from __future__ import annotations

import sys
from array import array
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Sequence
from functools import partial
from typing import Final, Literal, NamedTuple

import msgspec
import polars as pl

from storage.history import FILLS, ORDERS
from storage.queries.dataframes import ENDED, HistoryFrames, TableScan
from storage.queries.query import BadQuery, Scope, table_scan
from storage.queries.segments import ANY, EMPTY, RANGED, Segment, Span, within

LOG_ORDER: Final = ("log_index", "seq")
ORDER_ID: Final = ("order_id",)
ALIVE: Final = ("ACCEPTED", "PARTIALLY_FILLED")
COMPARED_MAX: Final = 8  # a filter with more values looks them up in a set
_OPEN_COLUMNS: Final = ("order_id", "account_id", "instrument_id", "client_order_id", "state", *LOG_ORDER)
_ORDER_COLUMNS: Final = (
    "account_id", "instrument_id", "client_order_id", "direction", "offset", "price_type", "order_price",
    "order_volume", "volume_left", "time_condition", "volume_condition", "source", "state", "reason",
)  # fmt: skip


class Match(msgspec.Struct, frozen=True):
    """A filter for a history list: a row matches if any of `columns` has any of `values`."""

    columns: tuple[str, ...]
    values: tuple[str | int, ...]
    negated: bool = False
    lowercase: bool = False  # compare the columns in lower case
    unless: tuple[str, str] | None = None  # a column and a text: a row whose column contains it does not match
    # A column and a pattern with one group: the text that it captures there counts as a further column.
    extracted: tuple[tuple[str, str], ...] = ()

    def expression(self) -> pl.Expr:
        columns = [pl.col(name).str.to_lowercase() if self.lowercase else pl.col(name) for name in self.columns]
        columns += [pl.col(name).str.extract(pattern).fill_null("") for name, pattern in self.extracted]
        if len(self.values) > COMPARED_MAX:
            found = pl.any_horizontal(column.is_in(list(self.values)) for column in columns)
        else:
            found = pl.any_horizontal(column == value for column in columns for value in self.values)
        if self.unless is not None:
            name, text = self.unless
            found &= ~pl.col(name).str.contains(text, literal=True)
        return ~found if self.negated else found


class PageRequest(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request for one page of a history table. These requests are built by the API routes, never by clients.

    The view "orders" (of the table `order_states`) has each order's latest state, and "trades" (of `fills`) has both
    sides of each trade. If a user traded with the simulated or recorded market, the `taker_` columns always hold the
    user's side.
    """

    table: str
    view: Literal["rows", "orders", "trades"] = "rows"
    matches: tuple[Match, ...] = ()
    states: tuple[str, ...] = ()  # of orders; empty for all
    time: Span = ANY  # when the row was written, or the order was placed
    before: tuple[int, ...] = ()  # only rows with a smaller key, which does not change the total
    skip: int = 0
    limit: int
    # Ids of orders that the caller has itself. They take their places in the list, and their other columns may be null.
    extra_orders: tuple[int, ...] = ()


class _OnePerTrade(Match, frozen=True):
    """A filter that keeps one fill per trade: the taker's, or the user's if the counterparty is the simulated or
    recorded market, which has no fill rows.
    """

    def expression(self) -> pl.Expr:
        return (pl.col("role") == "TAKER") | pl.col("counterparty").is_not_null()


_decode: Final = msgspec.json.Decoder(PageRequest).decode
_PLACED: Final = Match(("event",), ("ACCEPTED",))
_TRADE: Final = _OnePerTrade(("role", "counterparty"), ())


class _Extent(NamedTuple):
    """Summarizes the rows that one table and trading day contribute to a paginated list: their count, and the ranges of
    their sort keys and timestamps.
    """

    rows: int
    keys: Span
    time: Span


class _Part(NamedTuple):
    """The rows that one history segment (one table and trading day) contributes to a paginated list. Their data frame
    is built only if the requested page needs it.
    """

    rows: int
    keys: Span
    day: int
    frame: partial[pl.LazyFrame]


def read_page(body: bytes, history: HistoryFrames, scope: Scope) -> tuple[pl.DataFrame, int]:
    """Read one page of a history list, as described by a JSON-encoded `PageRequest`. Return the page's rows and the
    total number of rows on all pages. Raises BadQuery, Forbidden, TooLarge.
    """
    try:
        request = _decode(body)
    except msgspec.MsgspecError as error:
        raise BadQuery(str(error)) from None
    scan = table_scan(scope, "table", request.table)
    if scan.settled is not None:
        raise BadQuery(
            "scope: a paginated list needs access to all of an account's rows, but the caller may see only settled days"
        )
    try:
        reader = _Reader(history, scan, request)
        return reader.orders() if request.view == "orders" else reader.rows()
    except pl.exceptions.PolarsError as error:
        raise BadQuery(str(error).strip().partition("\n")[0]) from None


class _Reader:
    """Reads one page of a history list, such as orders or trades."""

    def __init__(self, history: HistoryFrames, scan: TableScan, request: PageRequest) -> None:
        self._history = history
        self._scan = scan
        self._request = request
        self._key = ORDER_ID if request.view == "orders" else LOG_ORDER
        self._segments = history.segments(scan)

    def rows(self) -> tuple[pl.DataFrame, int]:
        """Return one page of a history table or of the trade list, and the total number of rows on all pages."""
        request = self._request
        parts = self._parts(self._segments, _TRADE if request.view == "trades" else None, request.matches, request.time)
        keys = self._keys(parts)
        indexes = keys["log_index"].unique().sort().to_list()
        days = set(keys["day"])
        entries = self._rows_with([one for one in self._segments if one.day in days], "log_index", indexes)
        found = keys.drop("day").join(entries, on=LOG_ORDER)
        if request.view == "trades":
            makers = entries.filter((pl.col("role") == "MAKER") & pl.col("counterparty").is_null()).select(
                "log_index", "trade_id", "instrument_id", maker_account="account_id", maker_order="order_id"
            )
            found = found.rename({"account_id": "taker_account", "order_id": "taker_order"})
            found = found.join(makers, on=("log_index", "trade_id", "instrument_id"), how="left")
        return found.sort(LOG_ORDER, descending=True), sum(part.rows for part in parts)

    def orders(self) -> tuple[pl.DataFrame, int]:
        """Return one page of the order history, newest order first, and the total number of matching orders. Orders are
        found by their acceptance rows or, if the request filters by state, by the rows that record their end.
        """
        request = self._request
        placed = [segment for segment in self._segments if segment.table is ORDERS]
        if not request.states:
            parts = self._parts(placed, _PLACED, request.matches, request.time)
        else:
            ids = self._ids_placed(placed)
            parts = []
            for table, endings in ((ORDERS, ("CANCELLED", "EXPIRED")), (FILLS, ("FILLED",))):
                if states := tuple(state for state in endings if state in request.states):
                    segments = [segment for segment in self._segments if segment.table is table]
                    parts += self._parts(segments, Match(("state",), states), request.matches, ANY, ids)
            if any(state in ALIVE for state in request.states):
                parts.append(self._open_orders(ids))
        if extra := request.extra_orders:
            frame = partial(pl.LazyFrame, {"order_id": extra})
            parts.append(_Part(len(extra), Span(min(extra), max(extra)), 0, frame))
        keys = self._keys(parts)
        if not parts and not request.states and [match.columns for match in request.matches] == [ORDER_ID]:
            found = self._latest([int(request.matches[0].values[0])], set())  # its first day may have been pruned
            return found, found.height
        stored = keys.filter(~pl.col("order_id").is_in(list(extra))) if extra else keys
        found = self._latest(stored["order_id"].sort().to_list(), set(stored["day"]))
        if extra:
            found = keys.drop("day").join(found, on="order_id", how="left").sort("order_id", descending=True)
        return found, sum(part.rows for part in parts)

    def _parts(
        self, segments: Sequence[Segment], kind: Match | None, matches: tuple[Match, ...], time: Span, keys: Span = ANY
    ) -> list[_Part]:
        """Count the rows in each history segment (one table and trading day) that pass the filters and lie in the time
        and key ranges. Return the segments that have any, with their counts.
        """
        bounds = {} if time == ANY else {"timestamp": time}
        for match in matches:
            if len(match.columns) == 1 and match.columns[0] in RANGED and not match.negated:
                bounds[match.columns[0]] = ANY.narrowed("In", [int(value) for value in match.values])
        remember, accounts, parts = self._history.remember, self._scan.only, []
        for segment in within(segments, bounds):
            extent = remember((segment,), ("extent", kind, self._key), partial(self._extent, segment, kind))
            if not (extent.keys.meets(keys) and extent.time.meets(time)):
                continue
            rows = extent.rows
            if accounts is not None:
                names, counts = remember((segment,), ("accounts", kind), partial(_by_account, segment, kind))
                places = ((bisect_left(names, account), account) for account in accounts)
                rows = sum(counts[place] for place, account in places if names[place : place + 1] == (account,))
            # A range that covers the segment is left out, so that requests with different ranges share a count.
            ranges: tuple[tuple[str, Span], ...] = ()
            if not time.covers(extent.time):
                ranges += (("timestamp", time),)
            if not keys.covers(extent.keys):
                ranges += ((self._key[0], keys),)
            frame = partial(self._matching, segment, kind, matches, ranges)
            if rows and (matches or ranges):
                rows = remember((segment,), ("count", kind, accounts, matches, ranges), partial(_count, frame))
            if rows:
                parts.append(_Part(rows, extent.keys, segment.day, frame))
        return parts

    def _extent(self, segment: Segment, kind: Match | None) -> _Extent:
        key, time = pl.col(self._key[0]), pl.col("timestamp")
        summary = _of_kind(segment, kind).select(pl.len(), a=key.min(), b=key.max(), c=time.min(), d=time.max())
        rows, low, high, first, last = summary.collect().row(0)
        return _Extent(rows, Span(low, high), Span(first, last)) if rows else _Extent(0, EMPTY, EMPTY)

    def _matching(
        self, segment: Segment, kind: Match | None, matches: tuple[Match, ...], ranges: tuple[tuple[str, Span], ...]
    ) -> pl.LazyFrame:
        conditions = [match.expression() for match in matches]
        conditions += [pl.col(column).is_between(*span) for column, span in ranges]
        if self._scan.only is not None:
            conditions.append(pl.col("account_id").is_in(list(self._scan.only)))
        frame = _of_kind(segment, kind)
        return frame.filter(conditions) if conditions else frame

    def _keys(self, parts: Sequence[_Part]) -> pl.DataFrame:
        """Return the sort key and the trading day of each row on the requested page."""
        request, key = self._request, self._key
        parts = [part for part in parts if not request.before or part.keys.low <= request.before[0]]
        parts.sort(key=lambda part: -part.keys.high)
        first, skip = (0, request.skip) if request.before else _skipped(parts, request.skip)
        wanted = skip + request.limit
        found = pl.DataFrame(schema=dict.fromkeys((*key, "day"), pl.Int64))
        for part in parts[first:]:
            if found.height == wanted and part.keys.high < found[key[0]][-1]:
                break
            frame = part.frame().select(key)
            if request.before:
                frame = frame.filter(_before(key, request.before))
            keys = frame.top_k(min(wanted, part.rows), by=key).with_columns(day=pl.lit(part.day, pl.Int64)).collect()
            found = pl.concat([found, keys]).sort(key, descending=True).head(wanted)
        return found.slice(skip)

    def _rows_with(self, segments: Sequence[Segment], column: str, values: Sequence[int]) -> pl.DataFrame:
        """Read the history rows whose `column` has one of the sorted `values`, skipping files that cannot contain
        them.
        """
        frames = []
        for segment in segments if values else ():
            low, high = segment.span(column)
            if inside := values[bisect_left(values, low) : bisect_left(values, high + 1)]:
                frame = segment.frame().filter(pl.col(column).is_in(list(inside)))
                if self._scan.only is not None:
                    frame = frame.filter(pl.col("account_id").is_in(list(self._scan.only)))
                frames.append(frame.collect())
        return pl.concat([pl.DataFrame(schema=self._scan.schema), *frames], how="diagonal")

    def _ids_placed(self, segments: Sequence[Segment]) -> Span:
        """Return the range of ids of the orders placed within the request's time range. Later orders have higher
        ids.
        """
        if self._request.time == ANY:
            return ANY
        parts = self._parts(segments, _PLACED, (), self._request.time)
        if not parts:
            return EMPTY
        # The ids of segments may interleave, so every segment that could hold an end of the range is read.
        low, high, ids = min(part.keys.high for part in parts), max(part.keys.low for part in parts), pl.col("order_id")
        ends = [
            part.frame().select(low=ids.min(), high=ids.max()).collect().row(0)
            for part in parts
            if part.keys.low <= low or part.keys.high >= high
        ]
        return Span(min(end[0] for end in ends), max(end[1] for end in ends))

    def _open_orders(self, ids: Span) -> _Part:
        """Return the orders that match the request's filters and are still open."""
        days: defaultdict[int, list[Segment]] = defaultdict(list)
        for segment in self._segments:
            days[segment.day].append(segment)
        carried = [self._history.remember(day, "carried", partial(_multi_day_orders, day)) for day in days.values()]
        if not (carried := [frame for frame in carried if frame.height]):
            return _Part(0, EMPTY, 0, partial(pl.LazyFrame, schema={"order_id": pl.Int64}))
        conditions = [match.expression() for match in self._request.matches]
        if self._scan.only is not None:
            conditions.append(pl.col("account_id").is_in(list(self._scan.only)))
        latest = pl.concat(carried).filter(pl.col("order_id").is_between(*ids), *conditions).sort(LOG_ORDER)
        states = [state for state in self._request.states if state in ALIVE]
        found = latest.unique("order_id", keep="last").filter(pl.col("state").is_in(states))
        return _Part(found.height, Span(*_ends(found["order_id"])), 0, partial(found.lazy))

    def _latest(self, ids: Sequence[int], days: set[int]) -> pl.DataFrame:
        """Return the latest state of each of the given orders. Trading days outside `days` are read only for orders
        that were not both placed and ended within `days`.
        """
        steps = self._rows_with([one for one in self._segments if one.day in days], "order_id", ids)
        placed = set(steps.filter(_PLACED.expression())["order_id"])
        complete = placed & set(steps.filter(pl.col("state").is_in(ENDED))["order_id"])
        if others := [number for number in ids if number not in complete]:
            more = self._rows_with([one for one in self._segments if one.day not in days], "order_id", others)
            steps = pl.concat([steps, more])
        time = pl.col("timestamp")
        orders = steps.lazy().sort(LOG_ORDER).group_by("order_id")
        latest = orders.agg(
            pl.col(_ORDER_COLUMNS).last(), filled=pl.col("volume").sum(),
            cost=(pl.col("volume") * pl.col("price")).sum(), inserted=time.first(), updated=time.last(),
        )  # fmt: skip
        return latest.sort("order_id", descending=True).collect()


def _ends(values: pl.Series) -> tuple[int, int]:
    ordered = values.sort()
    return (ordered[0], ordered[-1]) if len(ordered) else EMPTY


def _of_kind(segment: Segment, kind: Match | None) -> pl.LazyFrame:
    return segment.frame() if kind is None else segment.frame().filter(kind.expression())


def _count(frame: partial[pl.LazyFrame]) -> int:
    return int(frame().select(pl.len()).collect().item())


def _by_account(segment: Segment, kind: Match | None) -> tuple[tuple[str, ...], array[int]]:
    """Count the rows of one history segment per account. Return the sorted account ids and their counts. The ids are
    interned, so that cached results share them.
    """
    counted = _of_kind(segment, kind).group_by("account_id").len().sort("account_id").collect()
    return tuple(map(sys.intern, counted["account_id"].to_list())), array("I", counted["len"].to_list())


def _multi_day_orders(day: Sequence[Segment]) -> pl.DataFrame:
    """Find the orders that span more than one trading day, and return the last history row of each on the given day.
    These orders were placed on an earlier day or are still open at the end of this one.
    """
    frames = [
        segment.frame()
        .filter(pl.col("order_id").is_not_null())
        .select(*_OPEN_COLUMNS, placed=_PLACED.expression() if segment.table is ORDERS else pl.lit(False))
        .collect()
        for segment in day
    ]
    steps, number = pl.concat(frames), pl.col("order_id")
    ended = steps.filter(pl.col("state").is_in(ENDED)).select(number)
    complete = steps.filter("placed").select(number).join(ended, on="order_id", how="semi")
    rest = steps.join(complete, on="order_id", how="anti").sort(LOG_ORDER)
    return rest.unique("order_id", keep="last").select(_OPEN_COLUMNS)


def _skipped(parts: Sequence[_Part], skip: int) -> tuple[int, int]:
    """Work out where a page starts in a list that is stored as several sorted chunks. Return how many chunks its row
    offset skips entirely, and how many rows remain to be skipped.
    """
    found, rows, low = (0, skip), 0, ANY.high
    for place, part in enumerate(parts, start=1):
        rows, low = rows + part.rows, min(low, part.keys.low)
        if rows > skip:
            break
        if place == len(parts) or parts[place].keys.high < low:
            found = place, skip - rows
    return found


def _before(key: Sequence[str], values: Sequence[int]) -> pl.Expr:
    """Return a polars condition for cursor pagination: a row's sort key, compared column by column, is less than
    `values`.
    """
    smaller = pl.col(key[0]) < values[0]
    return smaller if len(key) == 1 else smaller | ((pl.col(key[0]) == values[0]) & _before(key[1:], values[1:]))
