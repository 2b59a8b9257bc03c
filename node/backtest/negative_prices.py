"""Finds the days that a backtest lacks because their prices are below zero, as in some adjusted series."""

from __future__ import annotations

from collections.abc import Iterable

from node.backtest.markets import LAST_DAY, Market
from node.host.errors import OperatorError
from node.terms.listings import date_of


def until_end(market: Market, names: Iterable[str]) -> dict[str, list[int]]:
    """Return the contracts' days with negative prices, including those of the history."""
    negative = market.index.negative_days
    if not negative:
        return {}
    wanted = set(names)
    wanted.update([series for name in wanted if (series := name.rstrip("0123456789")) in market.index.bars.series])
    end = market.choice.end or LAST_DAY
    found = {name: [day for day in negative[name] if day <= end] for name in sorted(wanted & negative.keys())}
    return {name: days for name, days in found.items() if days}


def check(market: Market, names: Iterable[str]) -> None:
    """Raise OperatorError if one of the contracts has negative prices on a day that the run covers."""
    for name, days in until_end(market, names).items():
        if days[-1] >= market.choice.start:
            raise OperatorError(
                f"the prices of {name} go below zero between {date_of(days[0])} and {date_of(days[-1])}, as those of "
                "a series that was adjusted by differences do; give a later --start, or use the bars of the single "
                "months, or a series that was adjusted by ratios, with --round"
            )
