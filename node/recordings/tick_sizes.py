"""Finds the tick size and multiplier of a recorded contract, whose exchange may have changed them at some date."""

from __future__ import annotations

from functools import cache
from math import gcd
from typing import NamedTuple

import polars as pl
from msgspec.structs import replace

from node.exchange.trading_day.calendar import day_number
from node.exchange.types import MONEY_SCALE
from node.recordings import contracts
from node.recordings.contracts import Symbol
from node.recordings.model import Contract
from node.recordings.options import ReadOptions
from node.recordings.rows import TRADED_PRICES
from node.recordings.tables import LINE
from node.terms.listings import state_day
from node.terms.products import shipped


@cache
def change_days() -> pl.Series:
    """Return the last days before any change of a tick size, or of how volume is counted, as days since 1970."""
    formers = [product.former for product in shipped().products.values() if product.former is not None]
    changes = [day for former in formers for day in (former.until, former.earlier_until)]
    days = {day_number(state_day(until)) for until in changes if until is not None}
    return pl.Series(sorted({*days, day_number(contracts.SINGLE_COUNTING_DAY) - 1}))


class Misfit(NamedTuple):
    """A price in a file that is not a multiple of the tick size."""

    line: int
    field: str
    price_units: int
    tick_units: int


class TickSizes:
    """The terms that fit all prices of one contract that were read so far.

    If a series spans a change and fits neither tick size, it gets their greatest common divisor. Each of its prices
    must then fit the tick size of its own day.
    """

    def __init__(self, symbol: Symbol, options: ReadOptions) -> None:
        known = contracts.terms(symbol, options)
        self._current, self._former = known[0], known[-1]
        change = symbol.product.former if symbol.product is not None else None
        self._until = day_number(state_day(change.until)) if change is not None and change.until is not None else 0
        self._since = day_number(change.months[0] * 100 + 1) if change is not None and change.months else 0
        self._last_day = 0
        earlier_tick, self._earlier_until = self._former.tick_units, 0
        if change and change.earlier_tick and change.earlier_until and not options.tick:
            earlier_tick = int(change.earlier_tick * MONEY_SCALE)
            self._earlier_until = day_number(state_day(change.earlier_until))
        # Each candidate comes with the tick sizes that prices must fit at first, until the last change, and after it.
        self._daily = earlier_tick, self._former.tick_units, self._current.tick_units
        self._candidates = [(one, (one.tick_units, one.tick_units, one.tick_units)) for one in known]
        if self._former.volume_multiple == self._current.volume_multiple and self._former != self._current:
            self._candidates.append((replace(self._current, tick_units=gcd(*self._daily)), self._daily))

    @property
    def contract(self) -> Contract:
        """The terms with which the contract is read. The former ones come first if they held on its last day."""
        fitting = [contract for contract, _ in self._candidates]
        is_former = self._since <= self._last_day <= self._until
        return self._former if is_former and self._former in fitting else fitting[0]

    def narrow(self, divisors: dict[int, int]) -> bool:
        """Drop the terms that some prices do not fit, given their greatest common divisor on each day. If no terms
        would remain, keep them and return False.
        """
        fitting = [
            (contract, ticks)
            for contract, ticks in self._candidates
            if not any(divisor % ticks[self._era(day)] for day, divisor in divisors.items())
        ]
        self._candidates = fitting or self._candidates
        self._last_day = max(self._last_day, *divisors)
        return bool(fitting)

    def _era(self, day: int) -> int:
        """Return the index of a day's tick size."""
        return (day > self._earlier_until) + (day > self._until)

    def misfit(self, rows: pl.DataFrame) -> Misfit:
        """Return a price to report, from rows for which `narrow` has failed."""
        eras = [self._era(day) for day in rows["day"]]
        found = (
            _first_misfit(rows, pl.lit(pl.Series(ticks).gather(eras)))
            for ticks in (self._daily, self._candidates[0][1])
        )
        return next(filter(None, found))


def _first_misfit(rows: pl.DataFrame, tick: pl.Expr) -> Misfit | None:
    prices = [field for field in TRADED_PRICES if field in rows.columns]
    rows = rows.with_columns(tick_units=tick)
    wrong = rows.filter(pl.any_horizontal(pl.col(prices) % pl.col("tick_units") != 0))
    if not wrong.height:
        return None
    row = wrong.row(0, named=True)
    field = next(field for field in prices if (row[field] or 0) % row["tick_units"])
    return Misfit(row[LINE], field, row[field], row["tick_units"])
