"""Remembers which month a continuous series names on each day, after its rows were split into those months."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from typing import Final

import polars as pl

from node.exchange.trading_day.calendar import day_of

IN_SERIES: Final = "in_series"  # a column: the row comes from a series that names its month
PRODUCT: Final = pl.col("contract").str.strip_chars_end("0123456789")  # EXCHANGE.product
_DAY: Final = ("product", "day")


class SeriesDays:
    """The months that series name. Contracts are ids with the decade, and products are EXCHANGE.product."""

    def __init__(self) -> None:
        self._spans: list[pl.DataFrame] = []  # the first and last time of each month on each day
        self._with_other_rows: set[str] = set()
        self.months = defaultdict[str, dict[int, str]](dict)  # by product and trading day
        self.alone: set[str] = set()  # the products whose only data is such a series

    def add(self, chunk: pl.DataFrame) -> None:
        others = chunk.filter(~pl.col(IN_SERIES)).select(pl.col("contract").unique())
        self._with_other_rows.update(others.select(PRODUCT).to_series())
        named = chunk.filter(IN_SERIES)
        if named.height:
            self._spans.append(named.group_by("contract", "day").agg(first=pl.min("time_ns"), last=pl.max("time_ns")))

    def finish(self) -> Iterator[tuple[int, str, str]]:
        """Fill `months` and `alone`. If a series changes its month within a trading day, as one that was joined by
        calendar dates does at midnight, the last month gets the whole day: yield that day with both months.
        """
        if not self._spans:
            return
        spans = pl.concat(self._spans).group_by("contract", "day").agg(pl.min("first"), pl.max("last"))
        spans = spans.with_columns(product=PRODUCT).sort(*_DAY, "first")
        # Two series of one product, such as those of the main and the nearest month, name no single sequence.
        overlapping = spans.filter(pl.col("first") <= pl.col("last").shift().over(_DAY))
        spans = spans.filter(~pl.col("product").is_in(overlapping["product"].implode()))
        self.alone = set(spans["product"].unique()) - self._with_other_rows
        spans = spans.select(*_DAY, "contract", main=pl.col("contract").last().over(_DAY))
        for product, number, month, main in spans.iter_rows():
            self.months[product][day_of(number)] = main
            if month != main and product in self.alone:
                yield day_of(number), month, main
