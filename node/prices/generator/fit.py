"""Calibrates the simulated market to recorded market data, by adjusting its parameters until a simulated day has the
same statistics.
"""

from __future__ import annotations

import math
import random
from collections.abc import Iterator
from statistics import median_low
from typing import Final

from msgspec.structs import astuple

from node.exchange.markets.generator import PROFILE_RANGES
from node.exchange.markets.generator_state import SCALE
from node.prices.generator.book import GeneratedBook, usual_open_interest
from node.prices.generator.families import Family, FamilyPath, MemberPath
from node.prices.generator.price_path import PricePath
from node.prices.generator.profile import STEP_NS, STEPS_PER_MINUTE, Profile
from node.prices.generator.statistics import Statistics, measure
from node.recordings.model import Snapshot

ROUNDS: Final = 4
MINUTES: Final = 480  # simulated per round
CLUSTERING_RANGE: Final = (0.5, 1.3)


def simulate(
    profile: Profile, price_ticks: float, minutes: int, seed: int | str, family: Family | None = None
) -> Iterator[Snapshot]:
    """Yield simulated market snapshots of one contract, ignoring daily price limits."""
    rng = random.Random(seed)  # noqa: S311 (a seeded simulation)
    path, common = PricePath(rng), None
    if family is not None:
        common = FamilyPath(random.Random(family.seed))  # noqa: S311
        path = MemberPath(rng, common, family.correlation)
    book = GeneratedBook(rng, price_ticks, usual_open_interest(profile), unbiased=False)
    for step in range(minutes * STEPS_PER_MINUTE + 1):
        if common is not None:
            common.step()
        path.advance(profile)
        price = price_ticks * math.exp(path.log_return)
        yield book.snapshot(step * STEP_NS, price, path.activity, profile, (1, 2**62))


def fit(real: Statistics) -> Profile:
    """Return the simulation parameters with which the simulated market best matches the statistics of recorded market
    data.
    """
    profile = Profile(volatility=real.volatility / real.price, spread=real.spread, depth=real.depth, volume=real.volume)
    for number in range(ROUNDS):
        seen = measure(simulate(_allowed(profile), real.price, MINUTES, seed=number))
        weight = 1 / (number + 1)  # averages out the noise of the single simulations
        clustering = profile.clustering + weight * (real.clustering - seen.clustering)
        profile = Profile(
            volatility=_corrected(profile.volatility, real.volatility, seen.volatility, weight),
            spread=1 + _corrected(profile.spread - 1, real.spread - 1, seen.spread - 1, weight),
            depth=max(1.0, _corrected(profile.depth, real.depth, seen.depth, weight)),
            volume=_corrected(profile.volume, real.volume, seen.volume, weight),
            clustering=min(max(clustering, CLUSTERING_RANGE[0]), CLUSTERING_RANGE[1]),
        )
    return _allowed(profile)


def typical_statistics(profile: Profile, price_ticks: float, days: int = 3, minutes: int = 345) -> Statistics:
    """Return the median of each market statistic over several simulated days. The random seeds differ from those that
    `fit` uses.
    """
    measured = [astuple(measure(simulate(profile, price_ticks, minutes, ROUNDS + day))) for day in range(days)]
    return Statistics(
        **dict(zip(Statistics.__struct_fields__, map(median_low, zip(*measured, strict=True)), strict=True))
    )


def _allowed(profile: Profile) -> Profile:
    """Clamp each market simulation parameter to the range that the exchange accepts."""
    ranges = zip(PROFILE_RANGES, astuple(profile), strict=True)
    return Profile(**{name: min(max(value, least / SCALE), most / SCALE) for (name, least, most), value in ranges})


def _corrected(value: float, wanted: float, seen: float, weight: float) -> float:
    return value * (wanted / seen) ** weight if wanted > 0 and seen > 0 else value
