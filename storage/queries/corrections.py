"""Applies trade busts and removals of imports to the market data that queries read. Stored rows never change."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

import polars as pl

from storage import history
from storage.queries.jobs import Removal
from storage.schema import Table

BAR: Final = ("trading_day", "instrument_id", "period", "timestamp")
PRICES: Final = ("open", "high", "low", "close")
TOTALS: Final = ("volume", "turnover", "trades")


def correct_bars(bars: pl.LazyFrame, corrections: pl.DataFrame) -> pl.LazyFrame:
    """Subtract the busted trades from each bar, and give it the prices of its latest correction."""
    by_bar = (
        corrections.with_columns(timestamp=pl.col("bar_start"), trades=pl.lit(1, pl.Int64))
        .sort("log_index", "seq")
        .group_by(BAR)
        .agg(pl.col(PRICES).last().name.prefix("new_"), pl.col(TOTALS).sum().name.prefix("busted_"))
    )
    schema = bars.collect_schema()
    return (
        bars.join(by_bar.lazy(), on=BAR, how="left", maintain_order="left")
        .with_columns(
            *(pl.coalesce(f"new_{name}", name).alias(name) for name in PRICES),
            *((pl.col(name) - pl.col(f"busted_{name}").fill_null(0)).cast(schema[name]) for name in TOTALS),
        )
        .select(schema.names())
    )


def drop_busted(trades: pl.LazyFrame, corrections: pl.DataFrame) -> pl.LazyFrame:
    """Leave out the busted trades. Corrected settlement prices have no trade id, so they match nothing."""
    key = ("trading_day", "instrument_id", "trade_id")
    return trades.join(corrections.lazy().select(key), on=key, how="anti", maintain_order="left")


def drop_removed(rows: pl.LazyFrame, removals: Sequence[Removal]) -> pl.LazyFrame:
    """Leave out the removed instruments and days. `rows` must come from import parts that the removals cover."""
    by_days: dict[tuple[int, int], list[str]] = {}
    for instrument_id, first_day, last_day, _ in removals:
        by_days.setdefault((first_day, last_day), []).append(instrument_id)
    removed = [
        pl.col("trading_day").is_between(*days) & pl.col("instrument_id").is_in(names)
        for days, names in by_days.items()
    ]
    return rows.filter(~pl.any_horizontal(removed)) if removed else rows


# (the name in the query, a table that it reads) -> the table of corrections, and how to apply them
CORRECTED: Final[dict[tuple[str, str], tuple[Table, Callable[[pl.LazyFrame, pl.DataFrame], pl.LazyFrame]]]] = {
    ("klines", "klines"): (history.KLINE_CORRECTIONS, correct_bars),
    ("ticks", "trades"): (history.MARKET_CORRECTIONS, drop_busted),
}
