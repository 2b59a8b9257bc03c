"""The price differences between a product's generated contract months.

The curve starts in contango or backwardation, and the gap between two neighbouring months is then a random walk. It has
no mean to return to, so a calendar spread is as much a bet as a single month.
"""

from __future__ import annotations

import math
import random
from collections.abc import Iterator, Sequence
from typing import Final

from node.exchange.contracts.instruments import Instrument

SLOPE_MAX: Final = 0.008  # the first gap between the two nearest months, as a fraction of the price
FLATTENING: Final = 0.8  # each further gap, and its moves, relative to the one before
GAP_VOLATILITY: Final = 0.15  # of the nearest gap, relative to that of the price


def opening_ticks(seed: int, product: str, months: Sequence[Instrument], rank: int, busiest: int = 0) -> int:
    """Return the price at which a month that has never traded starts. `months` are sorted by expiry, and `rank` and
    `busiest` are places in that list.

    A month with a reference price of its own starts there. Of those that share one, the busiest or else the nearest
    does. The others start on the curve, at most halfway to a price limit.
    """
    month = months[rank]
    reference = month.pre_settlement_ticks
    anchor = next(place for place in (busiest, *range(len(months))) if months[place].pre_settlement_ticks == reference)
    slope = random.Random(f"{seed}/{product}/slope").uniform(-SLOPE_MAX, SLOPE_MAX)  # noqa: S311 (a seeded simulation)
    price = round(reference * math.exp(slope * (FLATTENING**anchor - FLATTENING**rank) / (1 - FLATTENING)))
    return min(max(price, (reference + month.lower_limit_ticks + 1) // 2), (reference + month.upper_limit_ticks) // 2)


def shifts(rng: random.Random, deviation: float) -> Iterator[float]:
    """Yield one step of each month's log price relative to the nearest month's, nearest first. `deviation` is that of
    the product's price in the same time.
    """
    shift, size = 0.0, GAP_VOLATILITY * deviation
    while True:
        yield shift
        shift += size * rng.gauss()
        size *= FLATTENING
