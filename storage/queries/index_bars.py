"""Computes a product's index from the bars of its months, for the days whose trades are pruned.

The weights are those of `index_points`, and a month without a bar keeps its last price. Each close is therefore exact.
The open, high and low assume that the months reached theirs at the same moment.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import polars as pl

from storage.queries.decoding import display_column
from storage.queries.index_points import Index, Weights
from storage.queries.segments import DAY
from storage.schema import SCALE, Column, Kind

_PRICES: Final = ("open", "high", "low", "close")
_SERIES: Final = (DAY, "period")
_MONTH: Final = "instrument_id"


def index_bars(index: Index, klines: pl.LazyFrame, weights: Mapping[int, Weights]) -> pl.LazyFrame:
    """Replace the exchange's own rows of `klines` with one row for each time. `weights` has an entry for each day."""
    klines = klines.filter(pl.col(_MONTH).is_in(index.contracts))
    klines = klines.with_columns(pl.col(_MONTH).cast(pl.String)).collect().lazy()
    months, days = _day_starts(weights, klines.collect_schema()[DAY])
    bars = klines.filter(pl.col("imported").is_null()).with_columns((pl.col(_PRICES) * SCALE).round().cast(pl.Int64))
    bars = bars.join(months, on=[DAY, _MONTH], how="left").join(days, on=DAY)
    bars = bars.filter((pl.col("held") > 0) | pl.col("weight").is_not_null()).sort("timestamp")

    def previous(name: str, start: str) -> pl.Expr:
        return pl.coalesce(pl.col(name).shift(1).over(*_SERIES, _MONTH), start, 0)

    moves = bars.with_columns(
        (pl.col(_PRICES) - previous("close", "start_units")) * pl.col("weight").fill_null(0),
        pl.col("open_interest") - previous("open_interest", "start_lots"),
    )
    sums = moves.group_by(*_SERIES, "timestamp", maintain_order=True).agg(
        pl.col(*_PRICES, "volume", "open_interest").sum(), pl.col(_MONTH, "held", "base").first()
    )
    before = pl.col("base") + pl.col("close").cum_sum().over(_SERIES) - pl.col("close")
    step = pl.col("held").clip(lower_bound=1) * index.tick_units
    combined = sums.with_columns(
        ((pl.col(_PRICES) + before) * 2 + step) // (2 * step) * index.tick_units,
        pl.col("open_interest").cum_sum().over(_SERIES) + pl.col("held"),
    )
    combined = combined.with_columns(display_column(Column(name, Kind.PRICE)) for name in _PRICES)
    imported = klines.filter(pl.col("imported").is_not_null())
    both = pl.concat([imported, combined.drop("held", "base")], how="diagonal_relaxed")
    return both.collect(engine="in-memory").lazy()  # the SQL may read it twice


def _day_starts(weights: Mapping[int, Weights], day_type: pl.DataType) -> tuple[pl.LazyFrame, pl.LazyFrame]:
    """Return each month's values at the start of each day, and each day's totals."""
    rows = []
    for day, own in weights.items():
        held = [(day, name, lots, lots, units) for name, lots, units in own.months if lots]
        rows += held or [(day, own.main, 1, 0, 0)]  # without open interest, the index is the main contract
    numbers = dict.fromkeys(("weight", "start_lots", "start_units"), pl.Int64())
    months = pl.LazyFrame(rows, {DAY: day_type, _MONTH: pl.String(), **numbers}, orient="row")
    value = pl.col("start_lots") * pl.col("start_units")
    return months, months.group_by(DAY).agg(held=pl.col("start_lots").sum(), base=value.sum())
