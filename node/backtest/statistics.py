"""The figures of a backtest. docs/backtest-reference.md defines them."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from statistics import fmean, median_low
from typing import Final, NamedTuple

import msgspec

from node.terms.listings import date_of
from qaexchange.strategy.records import Fill

DAYS_PER_YEAR: Final = 252
CALENDAR_DAYS_PER_YEAR: Final = 365.25


class RoundTrip(NamedTuple):
    """The fills from one flat position to the next."""

    instrument_id: str
    side: str  # LONG or SHORT
    opened_ns: int
    closed_ns: int
    volume: int  # the lots that were opened
    entry_price: float  # average
    exit_price: float
    commission: float
    profit: float  # after the commission


class Statistics(msgspec.Struct, frozen=True, kw_only=True):
    """A backtest's figures. Returns and shares are fractions, and None means that there is too little data."""

    days: int
    profit: float  # after fees; open positions count at the last settlement price
    total_return: float
    annual_return: float | None
    annual_volatility: float | None
    sharpe: float | None
    sortino: float | None
    max_drawdown: float  # of the equity at the end of each minute
    max_margin: float
    round_trips: int
    win_rate: float | None
    profit_factor: float | None
    fees: float
    volume: int
    volume_share: float  # of the market's volume in the contracts that the strategy traded
    minute_share: float  # the same, in the minutes in which it traded
    slippage_cost: float = 0.0  # the part of `fees` that is slippage
    ambiguous_bars: int = 0  # those that left the order of two fills open
    # A roll ends none of these round trips. All four figures are None in a result of 0.12.0.
    product_round_trips: int | None = None
    product_win_rate: float | None = None
    rolled_volume: int | None = None
    roll_cost: float | None = None  # the part of `fees` that rolls paid


def weeks_apart(days: Sequence[int]) -> bool:
    """Return True if most of these trading days are a week or more apart, as those of weekly or monthly bars are."""
    gaps = [(after - before).days for before, after in pairwise(map(date_of, days))]
    return len(gaps) > 1 and median_low(gaps) >= 7  # a single gap may be a holiday


def bars_per_year(days: Sequence[int]) -> float:
    """Return how many of these trading days make a year, by their dates. There must be two or more."""
    return CALENDAR_DAYS_PER_YEAR * (len(days) - 1) / (date_of(days[-1]) - date_of(days[0])).days


def daily_figures(
    balances: Sequence[float], days: Sequence[int], days_per_year: float | None = None
) -> dict[str, float | None]:
    """Return the annual figures for an account's first balance, followed by its equity at the close of each of `days`.

    Without `days_per_year`, the return counts by dates, and the other figures take the customary 252 days.
    """
    figures: dict[str, float | None] = dict.fromkeys(("annual_return", "annual_volatility", "sharpe", "sortino"))
    if len(balances) < 3 or min(balances) <= 0:
        return figures
    returns = [after / before - 1 for before, after in pairwise(balances)]
    mean = fmean(returns)
    root = math.sqrt(days_per_year or DAYS_PER_YEAR)
    deviation = math.sqrt(math.fsum((one - mean) ** 2 for one in returns) / (len(returns) - 1))
    downside = math.sqrt(fmean(min(one, 0) ** 2 for one in returns))
    years = len(returns) / (days_per_year or bars_per_year(days))
    return {
        "annual_return": (balances[-1] / balances[0]) ** (1 / years) - 1,
        "annual_volatility": deviation * root,
        "sharpe": mean / deviation * root if deviation else None,
        "sortino": mean / downside * root if downside else None,
    }


def round_trips(fills: Iterable[Fill], multipliers: Mapping[str, int]) -> Iterator[RoundTrip]:
    """Yield the finished round trips. A fill that reverses the net position is split between two."""
    legs: dict[str, list[tuple[Fill, int]]] = {}  # each contract's fills since it was flat, with signed lots
    positions = dict.fromkeys(multipliers, 0)
    for fill in fills:
        name, lots = fill.instrument_id, fill.volume if fill.direction == "BUY" else -fill.volume
        held = positions[name]
        for part in (-held, held + lots) if held * (held + lots) < 0 else (lots,):
            legs.setdefault(name, []).append((fill, part))
            positions[name] += part
            if not positions[name]:
                yield _round_trip(legs.pop(name), multipliers[name])


def _round_trip(legs: Sequence[tuple[Fill, int]], multiplier: int) -> RoundTrip:
    (first, opening), (last, _) = legs[0], legs[-1]
    sign = 1 if opening > 0 else -1
    volume, paid, got, fees = 0, 0.0, 0.0, 0.0
    for fill, lots in legs:
        fees += fill.commission * abs(lots) / fill.volume
        if lots * sign > 0:
            volume, paid = volume + abs(lots), paid + fill.price * abs(lots)
        else:
            got += fill.price * abs(lots)
    fees = round(fees, 4)
    profit = round(sign * (got - paid) * multiplier - fees, 4)
    side = "LONG" if sign > 0 else "SHORT"
    return RoundTrip(
        first.instrument_id, side, first.time_ns, last.time_ns, volume, paid / volume, got / volume, fees, profit
    )
