"""Ignores settlement prices that do not belong to their bars, as in a series whose other prices were adjusted.

A settlement price is an average of the day's trades, so it lies within their range. A previous settlement price may lie
outside its own row's bar after a gap, or outside the bar before it after a series' roll, but not outside both.
"""

from __future__ import annotations

from typing import Final

import polars as pl

from node.exchange.trading_day.calendar import day_number, is_weekday
from node.recordings.model import Day

FAR_SHARE: Final = 0.02  # allows for a last trading day, whose price follows other rules
IGNORED: Final = f"a settlement price lay more than {FAR_SHARE:.0%} outside its day's high and low, and was ignored"
WAS_FAR: Final = "was_far"  # a column


def without_far_prices(rows: pl.DataFrame) -> pl.DataFrame:
    """Clear such prices in daily bars that are sorted by contract and day, and mark their rows in `WAS_FAR`."""
    date = pl.col("day").cast(pl.Date)
    same_contract = pl.col("contract") == pl.col("contract").shift()
    follows = same_contract & (pl.business_day_count(date.shift(), date) == 1)
    far = _lies_outside("settlement")
    far_from_yesterday = follows.fill_null(False) & _lies_outside("pre_settlement", rows_back=1)
    previous_far = _lies_outside("pre_settlement") & (far | far_from_yesterday)
    return rows.with_columns(
        (far | previous_far).alias(WAS_FAR),
        settlement=pl.when(~far).then("settlement"),
        pre_settlement=pl.when(~previous_far).then("pre_settlement"),
    )


def _lies_outside(column: str, rows_back: int = 0) -> pl.Expr:
    low, high, volume = (pl.col(name).shift(rows_back) for name in ("low", "high", "volume"))
    is_near = pl.col(column).is_between(low * (1 - FAR_SHARE), high * (1 + FAR_SHARE))
    return ((volume > 0) & ~is_near).fill_null(False)


def has_far_pre_settlement(day: Day, earlier: Day) -> bool:
    """Apply the same rule to a day of intraday bars. `earlier` is its contract's last day before it."""
    if not (day.pre_settlement and day.volume and earlier.volume):
        return False
    if any(map(is_weekday, range(day_number(earlier.trading_day) + 1, day_number(day.trading_day)))):
        return False
    price = day.pre_settlement
    return not any(bar.low * (1 - FAR_SHARE) <= price <= bar.high * (1 + FAR_SHARE) for bar in (day, earlier))
