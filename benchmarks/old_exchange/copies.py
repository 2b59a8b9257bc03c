"""Fills a trading day's history with copies of a few simulated minutes."""

from __future__ import annotations

import itertools
import math
import struct
from collections.abc import Iterator
from itertools import groupby, islice
from operator import itemgetter
from typing import Final, NamedTuple

import msgspec
import polars as pl

from benchmarks.growth import ACCOUNT
from node.exchange.trading_day.calendar import day_number, moment
from node.views.candles import CLOCK_PERIODS, DAY, SECOND_NS
from storage import keys
from storage.history import BOOKS, KLINES, TRADES
from storage.parquet import GROUP_ROWS
from storage.row_blocks import Block
from storage.schema import COMMON, SCALE, Access, Kind, Table

_UNSHUFFLED: Final = (*(column.name for column in COMMON), "instrument_id", "trade_id")
_BAR_SEQUENCE: Final = 1_000_000  # above the sequence numbers of an entry's real rows


class Steps(NamedTuple):
    """What each copy adds to the columns of these names."""

    timestamp: int
    log_index: int
    order_id: int
    trade_id: int


def repeated(table: Table, real: pl.DataFrame, first_index: int, steps: Steps, count: int) -> Iterator[pl.DataFrame]:
    """Yield a day's `real` rows in key order, with `count` - 1 copies of the sample that follows entry `first_index`.

    Each copy has a contract's prices and sizes in another order, or it would compress to almost nothing. Of the
    accounts' rows, only the demo trader's are copied, so that the class's money adds up.
    """
    index = pl.col("log_index")
    sampled = index.is_between(first_index, first_index + steps.log_index, closed="right")
    if table.access is Access.ACCOUNT:
        sampled &= pl.col("account_id") == ACCOUNT
    runs = real.with_row_index("row").group_by(*table.key, sampled.rle_id().alias("run"), maintain_order=True)
    sizes = runs.agg(start=pl.col("row").first(), size=pl.len(), copies=1 + sampled.first() * (count - 1))
    places = sizes.select("start", "size", place=pl.int_ranges(pl.col("size") * pl.col("copies"))).explode("place")
    copy = pl.col("place") // pl.col("size")
    offset = pl.col("place") % pl.col("size")
    stride = pl.lit(pl.Series([1, *islice(_primes(), count)])).gather(copy)
    places = places.select(
        copy=copy, row=pl.col("start") + offset, shuffled=pl.col("start") + offset * stride % pl.col("size")
    )
    totals = ["volume", "turnover"] if table is BOOKS else []
    kept = [*_UNSHUFFLED, *totals, "high", "low"] if table.access is Access.MARKET else table.names
    fixed = real.select(*(name for name in kept if name in real))
    fixed = fixed.with_columns(
        pl.col(name).filter(sampled).max().over(table.key).alias(f"all_{name}") for name in totals
    )
    varied = real.drop(kept, strict=False).to_arrow()  # Arrow gathers lists much faster
    for chunk in places.iter_slices(GROUP_ROWS):
        frame = fixed[chunk["row"]]
        if varied.num_columns:
            frame = frame.hstack(pl.DataFrame(varied.take(chunk["shuffled"].to_arrow())))
        added = {name: pl.lit(step) for name, step in steps._asdict().items() if name in frame}
        added |= {name: pl.col(f"all_{name}").fill_null(0) for name in totals}
        shifted = [(pl.col(name) + step * chunk["copy"]).cast(frame[name].dtype) for name, step in added.items()]
        yield frame.with_columns(shifted).select(table.names)


def _primes() -> Iterator[int]:
    """Yield primes above a sample's rows of one contract. Stepping through the rows by one of them visits each once."""
    for number in itertools.count(100_003):
        if all(number % divisor for divisor in range(2, math.isqrt(number) + 1)):
            yield number


def bars_of(trades: pl.DataFrame, day: int, opened_ns: int, now_ns: int | None) -> pl.DataFrame:
    """Return the bars of a day's trades that have closed by `now_ns`, or all if the day is settled (None)."""
    time = pl.col("timestamp")
    prices = dict.fromkeys(("open", "high", "low", "close"), "price")
    parts = trades.with_columns(**prices, trades=pl.lit(1, pl.Int64), log_index=pl.col("log_index") + 1)
    frames = []
    for period in CLOCK_PERIODS if now_ns else (*CLOCK_PERIODS, DAY):
        length = period * SECOND_NS
        start = time * 0 + moment(day_number(day), 0) if period == DAY else time - time % length
        parts = parts.group_by("instrument_id", start.alias("start"), maintain_order=True).agg(
            pl.col("timestamp", "open").first(),
            pl.col("trading_day", "log_index", "close", "open_interest", "imported").last(),
            pl.col("volume", "turnover", "trades").sum(),
            pl.col("high").max(),
            pl.col("low").min(),
        )
        bars = parts.with_columns(
            period=pl.lit(period, pl.Int64),
            seq=pl.lit(_BAR_SEQUENCE + period, pl.Int64),
            timestamp=pl.col("start").clip(0 if period == DAY else opened_ns),
            closed_at=pl.col("start") + length,
        )
        frames.append(bars.filter(pl.col("closed_at") <= now_ns) if now_ns else bars)
    return pl.concat(frames).select(KLINES.names).sort("instrument_id", maintain_order=True)


def stored_rows(table: Table, frame: pl.DataFrame) -> Iterator[tuple[bytes, bytes]]:
    """Yield the keys and values of one day's rows. Trades become row blocks, as on a node."""
    prices = [column.name for column in table.columns if column.kind is Kind.PRICES]
    units = (pl.element() * SCALE).round().cast(pl.Int64)
    frame = frame.with_columns(pl.col(name).list.eval(units) for name in prices)
    record = struct.Struct("<iqqqqbq")
    key_columns = slice(len(COMMON), len(COMMON) + len(table.key))
    for key, group in groupby(frame.iter_rows(), itemgetter(key_columns)):
        prefix = table.prefix(frame["trading_day"][0], *key)
        if table is not TRADES:
            yield from ((prefix + keys.tail(row[1], row[2]), table.encode(row)) for row in group)
            continue
        for _, of_entry in groupby(group, itemgetter(1)):
            rows = list(of_entry)
            day, index, sequence, time_ns, name = rows[0][:5]
            records = b"".join([record.pack(row[2], *row[5:11]) for row in rows])
            block = Block(day, index, time_ns, name, records, [], [], [])
            yield prefix + keys.tail(index, sequence), msgspec.msgpack.encode(block)
