"""Continuous futures series: `KQ.m@SHFE.cu` follows a product's main (most active) contract, and `KQ.i@SHFE.cu` is an
index over all its contracts. This module resolves those names and builds the SQL that selects their history.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from api.operations.queries.history_pages import text
from api.socket_backend.interface import Backend
from api.socket_backend.queries import ProductOf
from api.socket_backend.values import Product

MAIN_PREFIX: Final = "KQ.m@"
INDEX_PREFIX: Final = "KQ.i@"


class Continuous(NamedTuple):
    """The current definition of a continuous futures series, which either follows a product's main (most active)
    contract or is an index over all its contracts.

    Quotes and charts built from it are valid only while `edition` stays the same.
    """

    name: str
    product: Product

    @property
    def is_index(self) -> bool:
        return self.name.startswith(INDEX_PREFIX)

    @property
    def main(self) -> str:
        """The instrument id of the product's current main (most active) contract, which supplies today's bars."""
        return self.product.rolls[-1][1]

    @property
    def past_month(self) -> str:
        """The contract whose generated past the series begins with."""
        return self.product.past_month or self.product.rolls[0][1]

    @property
    def later_months(self) -> list[str]:
        """The listed contracts that became the main one after `past_month`.

        If the exchange was off at such a roll, the new month's generated past may fill the skipped days of the main
        series. It must exist before the series is read, or a later chart of that month would insert bars.
        """
        months = [name for _, name in self.product.rolls]
        later = months[months.index(self.past_month) + 1 :]
        return [name for name in later if name in self.product.listed]

    @property
    def instrument_ids(self) -> list[str]:
        """The contracts that this continuous series is computed from today: the main contract or, for an index, all
        listed contracts of the product.
        """
        return list(dict.fromkeys((self.main, *self.product.listed))) if self.is_index else [self.main]

    @property
    def edition(self) -> str:
        """A version key for this continuous series, which changes when the product rolls to a new main contract. For an
        index, it also changes when the weights or the listed contracts change.
        """
        product = self.product
        if self.is_index:
            return f"{self.name} {product.trading_day} {len(product.contracts)} {len(product.listed)}"
        return f"{self.name} {len(product.rolls)} {product.rolls[-1][1]}"  # the last roll can be replaced


Source = str | Continuous  # the data source of a series; a string is an instrument id


def resolve(backend: Backend, names: Iterable[str]) -> dict[str, Continuous]:
    """Look up the continuous series names (`KQ.m@...`, `KQ.i@...`) among `names`, and return their definitions. Other
    names, and products that are not listed, are skipped.
    """
    products = {
        name: backend.ask(ProductOf(name.partition("@")[2]))
        for name in names
        if name.startswith((MAIN_PREFIX, INDEX_PREFIX))
    }
    return {name: Continuous(name, product) for name, product in products.items() if product is not None}


def one_of(instrument_ids: Iterable[str]) -> str:
    """Return an SQL condition, `instrument_id IN (...)`, for the given instruments."""
    return f"instrument_id IN ({', '.join(map(text, dict.fromkeys(instrument_ids)))})"


def main_of_day(source: Continuous) -> str:
    """Return an SQL expression that maps a history table's `trading_day` to the product's main contract that day."""
    (_, first), *later = source.product.rolls
    cases = " ".join(f"WHEN trading_day > {day} THEN {text(name)}" for day, name in reversed(later))
    return f"CASE {cases} ELSE {text(first)} END" if later else text(first)


def _main_of_row(source: Continuous) -> str:
    """Return an SQL expression like `main_of_day`, which also takes the generated rows of all earlier days from
    `past_month`. The two differ only for a product that rolled before its first trade.
    """
    roll_day = next(day for day, name in source.product.rolls if name == source.past_month)
    if not roll_day:
        return main_of_day(source)
    is_earlier = f"imported = 'SIMULATED' AND trading_day <= {roll_day}"
    return f"CASE WHEN {is_earlier} THEN {text(source.past_month)} ELSE {main_of_day(source)} END"


def rolls_of(source: Source) -> list[tuple[int, str]]:
    """Return the contracts whose rows `rows_of` selects, each with the day after which it takes over."""
    return [(0, source)] if isinstance(source, str) else list(source.product.rolls)


def rows_of(source: Source, table: str, condition: str = "") -> str:
    """Return the FROM and WHERE parts of an SQL query that selects the rows of one instrument or continuous series from
    a history table.

    If `source` is a continuous series, each trading day's rows come from the product's dominant contract on that day.
    """
    also = f" AND {condition}" if condition else ""
    if isinstance(source, str):
        return f"{table} WHERE instrument_id = {text(source)}{also}"
    # The CASE is selected as a column, so that the table's filter stays simple enough for the query to skip files.
    mains = one_of(name for _, name in source.product.rolls)
    return (
        f"(SELECT *, {_main_of_row(source)} AS main FROM {table} WHERE {mains}{also}) AS spliced "  # noqa: S608
        "WHERE instrument_id = main"
    )
