"""Computes one trading day of a product's price index, as `api.diff.market_data.index.points` defines it in SQL.

A chart needs every day that is kept, and that SQL takes several times as long. It also does not know of busts.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

import msgspec
import polars as pl

from storage.queries.decoding import display_column
from storage.schema import SCALE, Column, Kind

TRADE_COLUMNS: Final = frozenset(
    ("instrument_id", "log_index", "timestamp", "price", "volume", "turnover", "open_interest", "imported")
)


class Weights(NamedTuple):
    """All that a day's index depends on, other than its trades."""

    months: tuple[tuple[str, int, int], ...]  # contract, open interest and price in units at the previous settlement
    main: str
    tick_units: int


class Index(msgspec.Struct, frozen=True):
    contracts: list[str]
    listed: list[str]  # today
    today: int
    rolls: list[tuple[int, str]]  # the main contract after each of these days
    tick_units: int
    running_totals: bool = False  # a point's volume and turnover are those of the day so far

    def weights(self, settlements: list[dict[str, Any]], day: int) -> Weights:
        """Return the weights of a day. `settlements` has the contracts' rows, oldest first."""
        previous = {row["instrument_id"]: row for row in settlements if row["trading_day"] < day}
        settled = [row["instrument_id"] for row in settlements if row["trading_day"] == day]
        names = sorted(previous.keys() & (self.listed if day == self.today else settled))
        months = [
            (name, previous[name]["open_interest"], round(previous[name]["settlement_price"] * SCALE)) for name in names
        ]
        return Weights(tuple(months), main_on(self.rolls, day), self.tick_units)

    def points(self, trades: pl.LazyFrame, weights: Weights) -> pl.LazyFrame:
        """Return one row like a trade for each log entry of a day that has trades. Each contract's must be in order."""
        held = sum(lots for _, lots, _ in weights.months)
        trades = trades.filter(pl.col("instrument_id").is_in(self.contracts if held else [weights.main]))
        units = (pl.col("price") * SCALE).round().cast(pl.Int64)
        rows = trades.filter(pl.col("imported").is_null()).with_columns(price=units).drop("imported").collect()
        starts = {name: (lots, price) for name, lots, price in weights.months if held}
        moves = []
        for (name,), own in (rows.partition_by("instrument_id", as_dict=True) or {("",): rows}).items():
            lots, price = starts.get(str(name), (0, 0))
            moved = _change("price", price) * (lots if held else 1)
            moves.append(own.drop("instrument_id").with_columns(moved, _change("open_interest", lots)))
        index = pl.col("log_index")
        totals = pl.col("price", "open_interest", "volume", "turnover").cum_sum()
        points = pl.concat(moves).sort(index).with_columns(totals).filter(index.ne_missing(index.shift(-1)))
        base = sum(lots * price for _, lots, price in weights.months)
        step = max(held, 1) * weights.tick_units
        points = points.with_columns(
            price=(2 * (pl.col("price") + base) + step) // (2 * step) * weights.tick_units,
            open_interest=pl.col("open_interest") + held,
            instrument_id=pl.lit(weights.main),
            seq=pl.lit(0, pl.Int64),
        ).lazy()
        if not self.running_totals:
            points = points.with_columns(_change("volume", 0), _change("turnover", 0))
        return points.with_columns(display_column(Column("price", Kind.PRICE)))


def undo_busts(trades: pl.LazyFrame, corrections: pl.DataFrame, weights: Weights) -> pl.LazyFrame:
    """Give each busted trade of a day no volume, and the price and open interest of the last trade that counts.

    The row stays, because TqSdk crashes if the id of a chart's last bar decreases.
    """
    name = pl.col("instrument_id").cast(pl.String)
    busts = corrections.lazy().select(name, "trade_id", is_busted=True)
    schema = {"instrument_id": pl.String(), "start_lots": pl.Int64(), "start_price": pl.Int64()}
    starts = pl.LazyFrame(list(weights.months), schema, orient="row")
    starts = starts.with_columns(display_column(Column("start_price", Kind.PRICE)))
    rows = trades.with_columns(name).join(busts, on=["instrument_id", "trade_id"], how="left", maintain_order="left")
    rows = rows.join(starts, on="instrument_id", how="left", maintain_order="left")
    counts = pl.col("is_busted").is_null()

    def last(column: str) -> pl.Expr:
        return pl.when(counts).then(column).forward_fill().over("instrument_id")

    return rows.with_columns(
        price=pl.coalesce(last("price"), "start_price", "price"),
        open_interest=pl.coalesce(last("open_interest"), "start_lots", 0),
        volume=pl.when(counts).then("volume").otherwise(0),
        turnover=pl.when(counts).then("turnover").otherwise(0),
    ).drop("trade_id", "is_busted", "start_lots", "start_price")


def main_on(rolls: list[tuple[int, str]], day: int) -> str:
    """Return a day's main contract. `rolls` has the main contract after each of some days."""
    return next((name for after, name in reversed(rolls) if day > after), rolls[0][1])


def _change(name: str, start: int) -> pl.Expr:
    return pl.col(name) - pl.col(name).shift(1, fill_value=start)
