"""Chooses the one month whose generated past a product's index and main series show.

Months get their pasts at different times and from different seeds. A series that mixed them would change whenever
somebody charted another month. The choice uses only replicated facts that later days and charts do not alter.
"""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from node.exchange.contracts.instruments import Instrument, Roll
from node.exchange.state import State
from node.exchange.trading_day.calendar import DAY_MAX


def first_traded_day(state: State, contracts: Sequence[Instrument]) -> int:
    """Return the first settled day on which one of the contracts traded here, or DAY_MAX."""
    records = [state.imports.contracts.get(one.instrument_id) for one in contracts]
    return min((record.first_day for record in records if record and record.first_day), default=DAY_MAX)


def past_month(state: State, rolls: Sequence[Roll], first_day: int) -> str:
    """Return the main contract of the product's first traded day, or an earlier one that got its past in its time."""
    for (_, month), (last_day, _) in pairwise(rolls):
        if first_day <= last_day:
            return month
        record = state.imports.contracts.get(month)
        if record and record.periods and max(record.periods) <= last_day:
            return month
    return rolls[-1][1]
