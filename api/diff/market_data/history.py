"""SQL queries that load a chart's bars from the node's history. No row of theirs spans two trading days."""

from __future__ import annotations

from decimal import Decimal
from typing import Any, Final, NamedTuple

from api.access.limits import request_cost
from api.access.limits.chunking import render_in_chunks
from api.diff.market_data import continuous, index
from api.diff.market_data.bars import HOUR, TRADES, BarWindows, base_of, midnight
from api.diff.market_data.continuous import Continuous, Source
from api.operations.queries.history_pages import rows_of
from api.socket_backend.interface import Backend
from api.socket_backend.queries import (
    BustVersion,
    DayBegan,
    DetailsOf,
    ImportVersion,
    MarketRows,
    PrepareChart,
    TradingDay,
)
from node.exchange.types import MONEY_SCALE
from node.views.candles import CLOCK_PERIODS, DAY, SECOND_NS, Bar

IDS_PER_DAY: Final = 10**7  # more than a series has rows in a day
SPLITS_MAX: Final = 32  # settlements within one bar's interval that a search by time allows for
BATCH_DAYS_MAX: Final = 64  # that one run of a query covers
_BAR_COLUMNS: Final = "trading_day, begun, newest, open, high, low, close, volume, open_interest"
_PART_COLUMNS: Final = "trading_day, place, timestamp, open, high, low, close, volume, open_interest"
_PRICES: Final = {"open": "FIRST", "high": "MAX", "low": "MIN", "close": "LAST"}
_TOTALS: Final = "SUM(volume) AS volume, LAST(open_interest) AS open_interest, MAX(place) AS newest"
_PARTS: Final = ", ".join([*(f"{pick}({name}) AS {name}" for name, pick in _PRICES.items()), _TOTALS])
# Busted trades have no volume, and set prices only in a bar that has nothing else.
_UNBUSTED_PARTS: Final = ", ".join(
    [
        *(
            f"COALESCE({pick}({name}) FILTER (WHERE volume > 0), {pick}({name})) AS {name}"
            for name, pick in _PRICES.items()
        ),
        _TOTALS,
    ]
)


class BarRange(NamedTuple):
    """A range of bars loaded from history, oldest first. The last bar includes only data that is already stored."""

    first_id: int
    bars: list[Bar]
    open_interest: int  # before the first bar
    newest_part: int
    begun_ns: int | None = None  # when the last bar's data begins
    is_settled: bool = False  # the last bar is an intraday bar of an earlier trading day


class Part(NamedTuple):
    """Some rows of a series, oldest first."""

    rows: list[dict[str, Any]]
    total: int  # the rows of the whole series
    id_offset: int  # see `SeriesFeed.id_offset`
    last_pruned_day: int  # or 0


async def read_part(backend: Backend, source: Source, sql: str, **request: Any) -> Part:
    """Read a part of a series. The keywords are those of `storage.queries.series.SeriesRequest`. Raises ApiError."""
    if isinstance(source, Continuous) and not source.is_index:
        for month in source.later_months:
            await backend.do(PrepareChart(month))
    charted = source.past_month if isinstance(source, Continuous) else source
    answer = await backend.do(MarketRows(sql, request_cost.payer(), charted, request))
    pruned_days = sum(midnight(last) // (DAY * SECOND_NS) for _, last in answer.pruned.values())
    # Releases before 0.16.0 lack the approximated bars. The later ids must agree, or they would fall at a failover.
    id_offset = pruned_days * IDS_PER_DAY - answer.approximated
    last_pruned_day = max((last for _, last in answer.pruned.values()), default=0)
    return Part(await rows_of(answer), answer.total, id_offset, last_pruned_day)


async def newest(backend: Backend, source: Source, windows: BarWindows, count: int) -> BarRange:
    """Load a chart's most recent `count` bars from the node's history. Raises ApiError."""
    return (await newest_with_offset(backend, source, windows, count))[0]


async def newest_with_offset(backend: Backend, source: Source, windows: BarWindows, count: int) -> tuple[BarRange, int]:
    """Return the result of `newest`, and the offset of its ids. Raises ApiError."""
    today = backend.ask(TradingDay())
    rows, total, id_offset, last_pruned_day = await _read_bars(backend, source, windows, count=count + 1)
    bars = await _bars_of(backend, windows, rows, last_pruned_day)
    if not rows:
        return BarRange(total, [], 0, -1), id_offset
    interest = 0
    if len(bars) > count:  # the extra bar supplies the starting open interest
        interest = bars.pop(0).open_interest
    last = rows[-1]
    is_settled = "day_began" in last and last["trading_day"] < today  # only aggregated intraday bars have it
    return BarRange(total - len(bars), bars, interest, last["newest"], last["begun"], is_settled), id_offset


async def page(backend: Backend, source: Source, windows: BarWindows, first_id: int, count: int) -> BarRange:
    """Load `count` chart bars from the node's history, starting at the bar with id `first_id`. Raises ApiError."""
    before = min(first_id, 1)
    rows, _, _, last_pruned_day = await _read_bars(
        backend, source, windows, first=first_id - before, count=count + before
    )
    bars = await _bars_of(backend, windows, rows, last_pruned_day)
    interest = bars.pop(0).open_interest if before and bars else 0
    return BarRange(first_id, bars, interest, rows[-1]["newest"] if rows else -1)


async def count_until(backend: Backend, source: Source, windows: BarWindows, moment_ns: int) -> int:
    """Count the chart bars in the history database that start at or before `moment_ns`. Raises ApiError.

    The query knows only when each bar's data begins, which may be after the bar's start. It therefore also counts the
    bars around `moment_ns`, which are subtracted again if they start too late.
    """
    part = await _read_bars(backend, source, windows, count=SPLITS_MAX, before_ns=windows.end(moment_ns))
    bars = await _bars_of(backend, windows, part.rows, part.last_pruned_day)
    return part.total - sum(bar.start_ns > moment_ns for bar in bars)


async def _read_bars(backend: Backend, source: Source, windows: BarWindows, **request: Any) -> Part:
    period = base_of(windows.seconds)
    if period:  # a batch has no more rows than one day of the shortest bars
        request["batch_days"] = min(period // CLOCK_PERIODS[0], BATCH_DAYS_MAX)
    if windows.seconds > DAY:
        request["merge_sql"] = (
            f"SELECT MIN(begun) AS begun, {_UNBUSTED_PARTS if backend.ask(BustVersion()) else _PARTS} "
            f"FROM (SELECT *, newest AS place, {_window(windows, 'begun')} AS bar FROM days) AS parts GROUP BY bar"
        )
    if isinstance(source, Continuous) and source.is_index:
        await backend.do(PrepareChart(source.past_month))  # the SQL depends on whether there is imported history
        request["index"] = index.definition(backend, source)
        if period:
            bars = _grouped(windows, index.approximate_bars(backend, source, period), _PARTS)
            request["pruned_sql"] = f"WITH bars AS ({bars}) {_select_bars(source, windows)}"
    if windows.base == windows.seconds:
        request["stored"] = {"rolls": continuous.rolls_of(source), "period": windows.seconds}
    if windows.base == TRADES:
        today = backend.ask(DetailsOf(source if isinstance(source, str) else source.main))
        start_ns = midnight(today.trading_day) if windows.of_days else today.opening_ns
        request["today"] = today.trading_day
        request["today_sql"] = f"{_bars(backend, source, windows, str(start_ns))} {_select_bars(source, windows)}"
    sql = f"{_bars(backend, source, windows)} {_select_bars(source, windows)}"
    return await read_part(backend, source, sql, order=["begun"], **request)


def _select_bars(source: Source, windows: BarWindows) -> str:
    """Return a SELECT of the table `bars`. Aggregated intraday bars also get their day's opening."""
    if windows.of_days or windows.base == windows.seconds:
        return f"SELECT {_BAR_COLUMNS} FROM bars"
    rows = continuous.one_of([source] if isinstance(source, str) else source.product.contracts)
    openings = (
        f"SELECT trading_day, MIN(timestamp) AS day_began FROM klines WHERE {rows} AND period = {HOUR} "
        "GROUP BY trading_day"
    )
    return f"SELECT {_BAR_COLUMNS}, day_began FROM bars LEFT JOIN ({openings}) AS openings USING (trading_day)"


def _window(windows: BarWindows, time: str) -> str:
    return f"{time} - ({time} + {windows.offset_ns}) % {windows.length_ns}"


def _bars(backend: Backend, source: Source, windows: BarWindows, day_start: str = "timestamp") -> str:
    """Return an SQL WITH clause that defines the table `bars`: the chart's K-line bars at the requested interval.

    `day_start` is the start time of a day that has no stored bar.
    """
    klines, before = continuous.rows_of(source, "klines", f"period = {windows.base}"), ""
    if windows.base == windows.seconds:
        return (
            "WITH bars AS (SELECT trading_day, timestamp AS begun, timestamp AS newest, open, high, low, close, "
            f"volume, open_interest FROM {klines})"
        )
    columns = _PARTS
    busted = backend.ask(BustVersion())
    if busted:  # never, on most exchanges
        columns = _UNBUSTED_PARTS
    if windows.base != TRADES:
        parts = f"SELECT *, timestamp AS place FROM {klines} ORDER BY timestamp"
    elif isinstance(source, Continuous) and source.is_index:
        before = f"points AS (SELECT * FROM {index.trades_of(source)}), "
        parts = _trades(source, windows, "points", day_start)
        if (period := base_of(windows.seconds)) and backend.ask(ImportVersion(source.product.contracts)):
            before += f"past AS ({index.imported_bars(backend, source, period)}), present AS ({parts}), "
            both = f"SELECT {_PART_COLUMNS} FROM past UNION ALL SELECT {_PART_COLUMNS} FROM present"
            parts = f"SELECT * FROM ({both}) AS united ORDER BY place, timestamp"  # a union loses its inputs' order
    else:
        own = f"(SELECT * FROM {continuous.rows_of(source, 'trades')}) AS own"
        parts = _trades(source, windows, _without_volume_of_busts(source, own) if busted else own, day_start)
    return f"WITH {before}bars AS ({_grouped(windows, parts, columns)})"


def _grouped(windows: BarWindows, parts: str, columns: str) -> str:
    """Return a SELECT that aggregates `parts`, which are in time order, by trading day and interval."""
    return (
        f"SELECT trading_day, MIN(timestamp) AS begun, {columns} FROM ({parts}) AS parts "
        f"GROUP BY trading_day, {_window(windows, 'timestamp')}"
    )


def _without_volume_of_busts(source: Source, trades: str) -> str:
    """Return a subquery in which each busted trade has no volume and the price of the last trade that counts.

    It is not left out, because that could remove a bar, and TqSdk crashes if the id of a chart's last bar decreases.
    Before the day's first such trade, the price is the previous close.
    """
    names = [source] if isinstance(source, str) else source.product.contracts
    busts = f"""SELECT instrument_id, trade_id, MAX(log_index) AS busted_at,
            LAST(closed) FILTER (WHERE settled_day < trading_day) AS previous
        FROM (SELECT * FROM market_corrections LEFT JOIN (
                SELECT instrument_id, trading_day AS settled_day, close AS closed FROM settlements
                WHERE {continuous.one_of(names)} AND close IS NOT NULL) AS closes USING (instrument_id)
            WHERE kind = 'TRADE_BUST' ORDER BY settled_day) AS dated
        GROUP BY instrument_id, trade_id"""
    return f"""(SELECT trading_day, log_index, seq, timestamp, open_interest, volume,
            COALESCE(MAX(valid_price) OVER (PARTITION BY valid_count), previous, price) AS price
        FROM (SELECT *, SUM(CASE WHEN volume > 0 THEN 1 ELSE 0 END) OVER (ORDER BY log_index, seq) AS valid_count
            FROM (SELECT trading_day, log_index, seq, timestamp, open_interest, price, previous,
                    CASE WHEN busted_at IS NULL THEN volume ELSE 0 END AS volume,
                    CASE WHEN busted_at IS NULL THEN price END AS valid_price
                FROM {trades} LEFT JOIN ({busts}) AS busts USING (instrument_id, trade_id)
                ORDER BY log_index, seq) AS marked) AS counted) AS own"""


def _trades(source: Source, windows: BarWindows, trades: str, day_start: str) -> str:
    """Return a SELECT that turns each row of `trades` into a one-trade bar, to be aggregated into longer bars.

    Times match those of the stored bars (the table `klines`): opening auction trades belong to the first bar of
    continuous trading, and a daily bar starts at midnight of its trading day.
    """
    rows = continuous.one_of([source] if isinstance(source, str) else source.product.contracts)
    if windows.of_days:
        period, moment = DAY, f"COALESCE(opened, {day_start})"
    else:
        period, moment = CLOCK_PERIODS[0], f"GREATEST(timestamp, COALESCE(opened, {day_start}))"
    opened = (
        f"SELECT trading_day AS day, MIN(timestamp) AS opened FROM klines WHERE {rows} AND period = {period} "
        "GROUP BY trading_day"
    )
    return (
        f"SELECT trading_day, log_index AS place, {moment} AS timestamp, price AS open, price AS high, "
        f"price AS low, price AS close, volume, open_interest FROM {trades} LEFT JOIN ({opened}) AS days "
        "ON trading_day = day ORDER BY log_index, seq"
    )


async def select(backend: Backend, sql: str, source: Source = "") -> list[dict[str, Any]]:
    """Run a SELECT after this node's history has caught up, and return the rows. `source` is that of the chart that
    they are for. Raises ApiError.
    """
    charted = source.past_month if isinstance(source, Continuous) else source
    return await rows_of(await backend.do(MarketRows(sql, request_cost.payer(), charted)))


async def _bars_of(
    backend: Backend, windows: BarWindows, rows: list[dict[str, Any]], last_pruned_day: int
) -> list[Bar]:
    """Convert consecutive rows to bars. The first one's start is exact only if it is the first of its interval."""
    today_ns = backend.ask(DayBegan())  # today's first hourly bar may not be stored yet
    first_kept = None
    if last_pruned_day and base_of(windows.seconds) == TRADES:
        first_kept = next((row for row in rows if row["trading_day"] > last_pruned_day), None)

    def convert(number: int) -> Bar:
        row = rows[number]
        previous_ns = rows[number - 1]["begun"] if number else None
        opened_ns = row.get("day_began") or 0
        if today_ns <= row["begun"]:
            opened_ns = max(opened_ns, today_ns)
        if row is first_kept and opened_ns % (HOUR * SECOND_NS):
            previous_ns = opened_ns - 1  # a pruned bar may have had the start of this interval
        return _bar(windows, row, windows.start_after(previous_ns, row["begun"], opened_ns))

    return await render_in_chunks(range(len(rows)), convert)


def _bar(windows: BarWindows, row: dict[str, Any], start_ns: int) -> Bar:
    return Bar(
        "",  # a chart does not name the instrument of a bar
        windows.seconds,
        start_ns,
        _units(row["open"]),
        _units(row["high"]),
        _units(row["low"]),
        _units(row["close"]),
        row["volume"],
        turnover=0,  # DIFF shows neither turnover nor trade count
        trades=0,
        open_interest=row["open_interest"],
    )


def _units(price: int | Decimal) -> int:
    return int(price * MONEY_SCALE)
