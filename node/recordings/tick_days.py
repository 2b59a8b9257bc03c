"""Builds one contract's market snapshots for a trading day from the rows of tick data files."""

from __future__ import annotations

from typing import Final

import msgspec
import polars as pl

from node.exchange.trading_day.calendar import SECOND_NS
from node.recordings import trades
from node.recordings.day_rows import FILE, OUTSIDE, DayRows
from node.recordings.model import LEVELS_MAX, Day, Level, Snapshot
from node.recordings.rows import BOOK_PRICES, TRADED_PRICES, VOLUMES
from node.recordings.tables import LINE

MILLISECOND_NS: Final = 10**6
LATE_NS: Final = 2 * SECOND_NS  # exchanges send a session's last snapshot up to this long after its end
LATE_TRADES_NS: Final = 60 * SECOND_NS  # a later row counts only if it has new volume
OPENING_NS: Final = 60 * SECOND_NS  # a file whose first row is this soon after the opening has all the day's trades
# the night session is missing if the morning's first row has more than this share of the day's volume
NIGHT_SHARE: Final = 0.1
# if more than this share of the volume changes are decreases, the volume is not a running total
FALLS_SHARE: Final = 0.2
LEVEL_STEP_SHARE: Final = 0.1  # open interest usually changes by much less than this share from tick to tick
TURNOVER_SHARE: Final = 0.9  # turnover is used only if it gives a price near the book in this share of the rows
_time: Final = pl.col("time_ns")
_volume: Final = pl.col("volume")


class TickDay:
    """One contract's tick data for a trading day, in time order. Prices are multiples of the tick size, and volume is
    cumulative.
    """

    def __init__(self, source: DayRows) -> None:
        self._source = source
        self._hours = source.hours
        rows = self._in_hours(self._normalized(source.rows))
        self._prices = source.day_prices(rows)
        if self._hours is not None and "settlement" in rows.columns:  # it is published after the close
            closed = source.day_prices(source.rows.filter(_time >= self._hours.trading[-1][1]).select("settlement"))
            self._prices |= closed
        self._rows = self._consistent(rows) if rows.height else rows

    def _normalized(self, rows: pl.DataFrame) -> pl.DataFrame:
        """Sort the rows of tick data, add any missing columns, and convert per-row volume, turnover and open interest
        to running totals.
        """
        source = self._source
        field = next((field for field in VOLUMES if field in rows.columns), None)
        rows = rows.with_columns(
            volume=pl.coalesce(*(one for one in VOLUMES if one in rows.columns), pl.lit(0, pl.Int64))
        )
        absent = [
            name
            for name in ("last", "open", "high", "low", "bid1", "ask1", "open_interest")
            if name not in rows.columns
        ]
        rows = rows.with_columns(pl.lit(None, pl.Int64).alias(name) for name in absent)
        if "turnover" not in rows.columns:
            rows = rows.with_columns(turnover=pl.lit(None, pl.Float64))
        newest_first = rows.select((_time.diff() < 0).sum() > (_time.diff() > 0).sum()).item()
        rows = rows.sort(_time, FILE, LINE, descending=[False, False, newest_first])
        changes = rows.select(change=_volume.diff().over(FILE))["change"]
        falls = int((changes < 0).sum())
        meaning = source.options.volume or {"total_volume": "total", "new_volume": "new"}.get(field or "")
        self._lists_trades = meaning == "new" or (
            not meaning and falls > 1 and falls > FALLS_SHARE * int((changes != 0).sum())
        )
        if self._lists_trades:
            if not meaning:
                source.note("the volume is that of each row, not a running total")
            rows = rows.with_columns(_volume.cum_sum(), pl.col("turnover").cum_sum())
        return rows.with_columns(self._open_interest(rows["open_interest"]))

    def _open_interest(self, given: pl.Series) -> pl.Series:
        """Return the open interest after each row. Negative values mean either that the column holds changes, or that a
        value is missing. In the second case, the other values are much larger than the steps between them.
        """
        known = given.filter(given >= 0)
        if 0 < len(known) < given.count():
            step, level = (pl.select(pl.lit(one).median().fill_null(0)).item() for one in (known.diff().abs(), known))
            if step >= LEVEL_STEP_SHARE * level:
                self._source.note("open interest is given as changes from the first row")
                return given.fill_null(0).cum_sum().clip(0)
            self._source.note("a negative open interest is taken as missing")
        return given.set(given < 0, None).forward_fill().backward_fill()

    def _in_hours(self, rows: pl.DataFrame) -> pl.DataFrame:
        """Drop the rows outside trading sessions and auctions. A row that arrives just after a session's end is kept,
        and its time is moved to just before the end.
        """
        if self._hours is None:
            return rows.with_columns(auction=False)
        times, auction = [], pl.lit(False)
        for start, end in self._hours.trading:
            traded = _volume > _volume.filter(_time < end).last()
            news = traded & (_volume.diff() > 0)
            late = (_time < end + LATE_NS) | ((_time < end + LATE_TRADES_NS) & news)
            times.append(pl.when((_time >= start) & late).then(_time.clip(upper_bound=end - MILLISECOND_NS)))
        for start, end in self._hours.auctions:
            inside = _time.is_between(start, end, closed="left")
            result = inside & ~inside.shift(-1, fill_value=False)
            times.append(pl.when(result).then(pl.lit(start - MILLISECOND_NS, pl.Int64)))
            auction |= result
        rows = rows.with_columns(time_ns=pl.coalesce(times), auction=auction)
        return self._source.keep(rows, _time.is_not_null(), OUTSIDE)

    def _consistent(self, rows: pl.DataFrame) -> pl.DataFrame:
        """Drop the rows of tick data that contradict the others, convert their units, and make their timestamps
        unique.
        """
        source, contract = self._source, self._source.day.contract
        rows = rows.sort(_time, _volume, maintain_order=True)
        rising = rows.select(forward=_volume >= _volume.cum_max(), backward=_volume <= _volume.cum_min(reverse=True))
        best = max(rising.get_columns(), key=lambda kept: kept.sum())  # one stale row must not hide all later ones
        rows = source.keep(rows, best, "the day's cumulative volume decreases")
        sides = [
            (price, price.replace(price[:3], f"{price[:3]}_volume"))
            for price in BOOK_PRICES
            if price in source.rows.columns
        ]
        rows = rows.with_columns(pl.when(pl.col(size) > 0).then(price).alias(price) for price, size in sides)
        rows = source.keep(rows, (pl.col("bid1") < pl.col("ask1")).fill_null(True), "the bid is not below the ask")
        rows = source.keep(rows, pl.col("last").is_not_null() | (_volume == 0), "a volume without a price")
        content = pl.struct("time_ns", "volume", "last", *(name for side in sides for name in side))
        repeated = (content == content.shift()).fill_null(False)
        if _files_overlap(rows):
            repeated |= pl.col(FILE) != pl.col(FILE).first().over(content)
        rows = source.keep(rows, ~repeated, "repeats of another row")
        step = pl.int_range(pl.len()) * 1_000
        return rows.with_columns(
            *((pl.col(name) // contract.tick_units).fill_null(0) for name in TRADED_PRICES if name in rows.columns),
            time_ns=(_time - step).cum_max() + step,  # rows with the same time follow one another by a microsecond
            volume=_volume // source.counted,
            open_interest=pl.col("open_interest").fill_null(0) // source.counted,
            turnover=(pl.col("turnover") * (10_000 / source.counted / contract.tick_units / contract.volume_multiple))
            .round()
            .cast(pl.Int64, strict=False),
        )

    def _earlier_volume(self) -> int:
        """Return the lots that traded before the first row, if the file begins in the middle of the trading day."""
        time_ns, volume = self._rows.select("time_ns", "volume").row(0)
        hours, calendar = self._hours, self._source.day.calendar
        if self._lists_trades:
            return 0
        if hours is None or calendar is None:
            return int(volume)
        opening = hours.trading[0][0]
        if calendar.night and time_ns > hours.trading[0][1] and volume <= NIGHT_SHARE * self._rows["volume"][-1]:
            opening = hours.trading[1][0]  # there is no night session after a holiday
        return 0 if time_ns < opening + OPENING_NS else int(volume)

    def _has_exact_turnover(self) -> bool:
        """Return True if the turnover column can be used to infer trade prices: the prices that it implies must be near
        the quotes. CZCE's data, for example, fails this check.
        """
        quotes = [pl.when(pl.col(name) > 0).then(name) for name in ("last", "bid1", "ask1")]
        quotes += [quote.shift() for quote in quotes]
        price = (pl.col("turnover").diff() / _volume.diff()).fill_null(0)
        near = price.is_between(pl.min_horizontal(quotes) - 1, pl.max_horizontal(quotes) + 1)
        share = self._rows.select(near.filter(_volume.diff() > 0).mean()).item()
        return share is not None and share >= TURNOVER_SHARE

    def summary(self) -> Day | None:
        """Return a summary of the trading day (open, high, low, close, volume), or None if it has no usable row."""
        rows, source = self._rows, self._source
        if not rows.height:
            return None
        earlier, last = self._earlier_volume(), rows.row(-1, named=True)
        if earlier:
            source.note("a day begins in mid-session, so the volume of its first row is not counted as trades")
        if not last["volume"]:
            if "volume" not in source.rows.columns:
                source.note("there is no volume, so there are quotes but no trades")
        elif rows["turnover"].count() and rows.height > 2 and not self._has_exact_turnover():
            source.note("the turnover does not match the prices, so trades are placed at the last price")
        if not self._depth():
            source.note("there is no order book, so one is made up around the last price")
        priced = rows.filter(pl.col("last") > 0, (_volume > 0) | (not last["volume"]))
        prices = priced["last"] if priced.height else pl.Series([0])
        return msgspec.structs.replace(
            source.day,
            **self._prices,
            depth=max(self._depth(), 1),
            rows=rows.height,
            first_ns=rows["time_ns"][0],
            last_ns=last["time_ns"],
            open=last["open"] or prices[0],
            high=last["high"] or prices.max(),
            low=last["low"] or prices.min(),
            close=prices[-1],
            volume=last["volume"] - earlier,
            open_interest=last["open_interest"],
        )

    def _depth(self) -> int:
        """Return the depth of the recorded order book: 0 if there is none, 1 if only the best quotes are filled in, or
        else the number of levels that have columns.
        """
        columns = [name for name in BOOK_PRICES if name in self._source.rows.columns]
        if not any((self._rows[name] > 0).any() for name in columns if name[-1] != "1"):
            return min(len(columns), 1)
        return max(int(name[-1]) for name in columns)

    def _side(self, side: str, depth: int) -> list[list[Level]]:
        """Return the bids or the asks of each row's order book, down to the first price level that is empty or out of
        order.
        """
        names = [(f"{side}{n}", f"{side}_volume{n}") for n in range(1, min(depth, LEVELS_MAX) + 1)]
        columns = [
            zip(self._rows[price].to_list(), self._rows[size].to_list(), strict=True)
            for price, size in names
            if size in self._rows.columns
        ]
        if len(columns) == 1:
            return [[level] if level[0] else [] for level in columns[0]]
        sign = 1 if side == "ask" else -1
        books = []
        for levels in zip(*columns, strict=True):
            book: list[Level] = []
            for level in levels:
                if not level[0] or (book and sign * level[0] <= sign * book[-1][0]):
                    break
                book.append(level)
            books.append(book)
        return books or [[] for _ in range(self._rows.height)]

    def snapshots(self) -> list[Snapshot]:
        """Return the trading day's market snapshots, each with the trades since the previous snapshot."""
        rows, depth, earlier = self._rows, self._depth(), self._earlier_volume()
        first = rows.row(0, named=True)
        turnover = pl.col("turnover") - ((first["turnover"] or 0) if earlier else 0)
        rows = rows.with_columns(
            volume=_volume - earlier,
            turnover=turnover if self._has_exact_turnover() else pl.lit(None, pl.Int64),
            untraded=_volume == 0,
        )
        statistics = ("open_interest", "auction", "last", "high", "low", "volume")
        snapshots = list(
            map(
                Snapshot,
                rows["time_ns"].to_list(),
                self._side("bid", depth),
                self._side("ask", depth),
                [[] for _ in range(rows.height)],
                *(rows[name].to_list() for name in statistics),
                rows["turnover"].fill_null(0).to_list(),
            )
        )
        _add_trades(snapshots, rows, (first["high"], first["low"]) if earlier else None, has_book=depth > 0)
        if earlier or not rows["high"][-1]:
            _set_extremes(snapshots)
        return snapshots


def _add_trades(
    snapshots: list[Snapshot], rows: pl.DataFrame, extremes: tuple[int, int] | None, *, has_book: bool
) -> None:
    """Infer the trades of each snapshot, and make up its book if the file has none. `extremes` are the high and low
    before the first row, if the file begins in mid-session.
    """
    turnover, untraded = pl.col("turnover"), pl.col("untraded")
    steps = rows.select(
        lots=_volume - _volume.shift(fill_value=0),
        money=turnover - turnover.fill_null(pl.when(untraded).then(0)).shift(fill_value=0),
        opening=pl.when(_volume.shift(fill_value=0) == 0, extremes is None).then("open").otherwise(0),
    )
    usual_lots = max(1, int(rows.select(_volume.diff().filter(_volume.diff() > 0).median()).item() or 1))
    high, low = extremes or (0, 0)  # the prices that trades have reached
    before = Snapshot(0, [], [], [])
    for now, lots, money, opening in zip(snapshots, *(column.to_list() for column in steps), strict=True):
        if lots > 0:
            last = now.last
            inside = not opening and now.high == high >= last >= low == now.low
            if inside and (found := trades.at_one_or_two_prices(before, now, lots, money)):
                now.trades = found
            else:
                touched = [price for price, old in ((now.high, high), (now.low, low)) if price and price != old]
                now.trades = trades.infer(before, now, lots, money, touched, opening)
                high, low = max(high, max(now.trades)[0]), min(low or last, min(now.trades)[0])
        if not has_book:
            now.bids, now.asks = (
                trades.book_around(now.last, now.trades[-1][2], usual_lots) if lots > 0 else (before.bids, before.asks)
            )
        before = now


def _files_overlap(rows: pl.DataFrame) -> bool:
    """Return True if two files have rows with the same time. The rows must be sorted by time."""
    return bool(rows.select(((_time.diff() == 0) & (pl.col(FILE).diff() != 0)).any()).item())


def _set_extremes(snapshots: list[Snapshot]) -> None:
    """Set each market snapshot's daily high and low to the highest and lowest trade price up to that snapshot."""
    high = low = 0
    for snapshot in snapshots:
        for price, _, _ in snapshot.trades:
            high, low = max(high, price), min(low or price, price)
        snapshot.high, snapshot.low = high, low
