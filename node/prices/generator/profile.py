"""The parameters that control how the simulated market trades one product."""

from __future__ import annotations

import math
import secrets
from collections.abc import Sequence
from typing import Final

import msgspec

from node.exchange.codes import CONTINUOUS
from node.exchange.contracts.instruments import Instrument
from node.exchange.markets.generator_state import SCALE
from node.exchange.state import State
from node.exchange.types import MONEY_SCALE, RATE_SCALE

STEP_NS: Final = 500_000_000  # Chinese exchanges publish two snapshots per second
STEPS_PER_MINUTE: Final = 120
DAILY_VOLATILITY: Final = 0.015
LIMIT_SHARE: Final = 0.3  # the most daily volatility, relative to the price limit; treasury futures have narrow ones
DAY_MINUTES: Final = 1_440
LOT_VALUE: Final = 125_000  # in yuan; a contract of this size trades VOLUME lots per minute
VOLUME: Final = 600
TIGHT_TICKS: Final = 3.5  # a price that moves less than this per minute has a spread of one tick


class Profile(msgspec.Struct, frozen=True, kw_only=True):
    """The market simulator's parameters for a product's most active contract: volatility, spread, depth, volume and
    volatility clustering.
    """

    volatility: float  # standard deviation of one-minute returns, as a fraction of the price
    spread: float  # mean, in ticks
    depth: float  # median number of lots at the best price
    volume: float  # mean number of lots per minute
    clustering: float = 1.0  # how much activity varies over time; 0: it is constant


def draw_seed() -> int:
    """Return a seed that nobody can guess. JavaScript still reads it exactly."""
    return secrets.randbits(53)


def typical(price_ticks: int, tick_value: float, day_minutes: int = DAY_MINUTES, limit: float = 0.0) -> Profile:
    """Return plausible simulation parameters for a contract, given its price in ticks, the value of a tick per lot in
    yuan, its trading minutes per day, and its daily price limit as a fraction.

    Small contracts trade more lots. If the tick is large compared to the price's moves, the spread is one tick and the
    queues are long; if it is small, the spread is wide and the queues are short.
    """
    volatility = min(DAILY_VOLATILITY, LIMIT_SHARE * (limit or 1)) / math.sqrt(max(60, day_minutes))
    ticks_per_minute = volatility * price_ticks
    volume = min(10_000.0, max(30.0, VOLUME * (LOT_VALUE / (price_ticks * tick_value)) ** 0.7))
    return Profile(
        volatility=volatility,
        spread=min(50.0, 1.01 + 0.4 * max(0.0, ticks_per_minute - TIGHT_TICKS)),
        depth=max(3.0, 0.29 * volume / max(1.0, ticks_per_minute) ** 1.3),
        volume=volume,
    )


def by_expiry(instruments: Sequence[Instrument]) -> list[Instrument]:
    """Sort a product's contracts by expiry, nearest first."""
    return sorted(instruments, key=lambda instrument: instrument.terms.expiry_day or math.inf)


def of_product(state: State, product: str, nearest: Instrument) -> Profile:
    """Return the market simulation parameters that an administrator set for a product, or else typical ones for its
    nearest contract.
    """
    values = state.generator.profiles.get(product)
    if values is None:
        calendar = state.calendars.get(nearest.terms.calendar)
        phases = [] if calendar is None else calendar.day + calendar.night
        minutes = sum(end - start for start, end, phase in phases if phase == CONTINUOUS) // 60 or DAY_MINUTES
        limit = nearest.terms.limit_up_rate / RATE_SCALE
        return typical(max(1, nearest.pre_settlement_ticks), nearest.tick_value / MONEY_SCALE, minutes, limit)
    return Profile(**{name: value / SCALE for name, value in zip(Profile.__struct_fields__, values, strict=True)})


def of_month(profile: Profile, rank: int) -> Profile:
    """Adjust a product's market simulation parameters for one contract month. `rank` is 0 for the busiest; the other
    months get less volume and depth, and a wider spread. A spread of one tick stays, because an order in a gap there
    would be first in a long queue, and earn without risk.
    """
    if not rank:
        return profile
    share = max(0.05, 0.35**rank)
    return msgspec.structs.replace(
        profile,
        spread=1 + (profile.spread - 1) * (1 + 0.1 * min(rank, 10)),
        depth=max(1.0, profile.depth * share**0.5),
        volume=profile.volume * share,
    )
