"""Generates past K-lines for a contract. The random walk runs backwards in time, so it ends exactly at the reference
price.

Recent days get short bars and older days long ones, so that a chart at any bar interval has several hundred bars.
"""

from __future__ import annotations

import math
import random
import struct
from collections.abc import Generator, Iterator, Sequence
from hashlib import blake2b
from itertools import islice
from statistics import NormalDist
from typing import Final

from node.exchange.trading_day.calendar import (
    CONTINUOUS,
    DAY_SECONDS,
    SECOND_NS,
    Calendar,
    day_number,
    day_of,
    is_weekday,
    moment,
)
from node.prices.generator.book import usual_open_interest
from node.prices.generator.families import Family
from node.prices.generator.price_path import Noise
from node.prices.generator.profile import Profile
from node.prices.generator.term_structure import GAP_VOLATILITY
from node.recordings.bar_paths import merged, snapshots_of
from node.recordings.model import Bar, Snapshot

DAY_END_S: Final = 15 * 3_600 + 30 * 60  # local time at which a day of round-the-clock trading ends
FINEST_S: Final = 1_800  # the last half hour has 3-second bars
STEP_BARS: Final = 100
TICK_BARS: Final = 200  # the last ten minutes also have ticks, from which DIFF builds bars of any length
TIERS: Final = ((60, 2_500 * 60), (900, 600 * 900), (3_600, math.inf))  # period, and the trading seconds that it covers
DISTANCE: Final = 0.07  # typical relative distance of old prices from the final one
TODAY_HOURS: Final = 5  # without trading hours, the first day began at least this long ago
# Short and long components of the logarithm of trading activity: (correlation time in minutes, standard deviation).
ACTIVITIES: Final = ((20, 0.7), (6_000, 0.4))
ACTIVITY_BIAS: Final = sum(size**2 for _, size in ACTIVITIES) / 2  # makes the mean activity 1
BASIS_VOLATILITY: Final = GAP_VOLATILITY / math.sqrt(2)  # of each month's own walk; a gap has two of them
_WORDS: Final = struct.Struct(f"<{len(ACTIVITIES) + 1}I")  # a family's draws for one bar
_NORMAL: Final = NormalDist()

Session = tuple[int, int]  # start and end, in ns
TradingDay = tuple[int, list[Session]]  # YYYYMMDD, and its sessions in order


def sessions_so_far(calendar: Calendar | None, open_day: int, now_ns: int) -> list[Session]:
    """Return the part of the open day's sessions that lies before the current minute."""
    end_ns = now_ns - now_ns % (60 * SECOND_NS)
    if calendar is not None:
        return _sessions(calendar, open_day, end_ns)
    hour_ns = 3_600 * SECOND_NS
    return [((end_ns // hour_ns - TODAY_HOURS) * hour_ns, end_ns)]


def _sessions(calendar: Calendar, day: int, end_ns: int) -> list[Session]:
    changes = calendar.timetable(day)
    return [
        (start_ns, min(end_ns, changes[index + 1][0]))
        for index, (start_ns, phase) in enumerate(changes)
        if phase == CONTINUOUS and start_ns < end_ns
    ]


def past_days(calendar: Calendar | None, open_day: int, now_ns: int, count: int) -> list[TradingDay]:
    """Return the `count` trading days before `open_day` with their sessions, newest first.

    Without a trading calendar, each day lasts 24 hours and the newest ends at `now_ns`, so that the open day's
    bars follow without a gap.
    """
    days: list[TradingDay] = []
    number, end_ns = day_number(open_day), now_ns - now_ns % (60 * SECOND_NS)
    while len(days) < count:
        number -= 1
        if calendar is not None:
            if calendar.trades_on(number):
                days.append((day_of(number), _sessions(calendar, day_of(number), end_ns)))
        elif is_weekday(number):
            end_ns = min(end_ns, moment(number, DAY_END_S)) if days else end_ns
            start_ns = end_ns - DAY_SECONDS * SECOND_NS
            if days:  # whole hours, because the bars of two days must not start at the same time
                end_ns, start_ns = (ns - ns % (3_600 * SECOND_NS) for ns in (end_ns, start_ns))
            days.append((day_of(number), [(start_ns, end_ns)]))
            end_ns = start_ns
    return [day for day in days if day[1]]


def generate(
    days: Sequence[TradingDay],
    profile: Profile,
    price_ticks: int,
    *,
    seed: str,
    month: str,
    family: Family | None = None,
) -> Iterator[tuple[int, int, list[Bar]]]:
    """Generate a simulated price history for a contract. Yield (bar length in seconds, trading day, bars) for each of
    `days`, and then the 3-second bars of the last half hour.

    Contracts with the same `seed` and days get the same prices, apart from a small difference that depends on `month`.
    """
    return filter(None, steps(days, profile, price_ticks, seed=seed, month=month, family=family))


def steps(
    days: Sequence[TradingDay],
    profile: Profile,
    price_ticks: int,
    *,
    seed: str,
    month: str,
    family: Family | None = None,
) -> Iterator[tuple[int, int, list[Bar]] | None]:
    """Yield the same as `generate`, and None after every few milliseconds of work."""
    walk = _BackwardWalk(profile, price_ticks, seed, month, family)
    finest: list[Bar] = []
    covered_s = 0
    for age, (day, sessions) in enumerate(days):
        period = next(period for period, seconds in TIERS if covered_s < seconds)
        covered_s += sum(end - start for start, end in sessions) // SECOND_NS
        if age == 0:
            start_ns, end_ns = sessions[-1]
            cut_ns = max(start_ns, end_ns - FINEST_S * SECOND_NS)
            finest = yield from _oldest_first(walk.bars([(cut_ns, end_ns)], 3))
            earlier = yield from _oldest_first(walk.bars([*sessions[:-1], (start_ns, cut_ns)], period))
            yield period, day, earlier + merged(finest, period, day)
        else:
            yield period, day, (yield from _oldest_first(walk.bars(sessions, period)))
    if days:
        yield 3, days[0][0], finest


def _oldest_first(bars: Iterator[Bar]) -> Generator[None, None, list[Bar]]:
    made: list[Bar] = []
    while some := list(islice(bars, STEP_BARS)):
        made += some
        yield None
    return made[::-1]


def day_so_far(
    sessions: Sequence[Session],
    profile: Profile,
    price_ticks: int,
    *,
    seed: str,
    month: str,
    family: Family | None = None,
) -> list[Bar]:
    """Generate the open day's one-minute bars. They start at `price_ticks`, where the day before ended, and return to
    it, because the live market starts there.
    """
    walk = _BackwardWalk(profile, price_ticks, f"{seed}/today", month, family)
    return list(walk.bars(sessions, 60, returns=True))[::-1]


def ticks(day: Sequence[Bar], finest: Sequence[Bar]) -> list[Snapshot]:
    """Return generated market snapshots (ticks) for the last minutes of a trading day. `day` holds all of the day's
    K-line bars, and `finest` its last 3-second bars.
    """
    recent = finest[-TICK_BARS:]
    earlier = [bar for bar in day if bar.start_ns < recent[0].start_ns]
    snapshots = [one for one in snapshots_of(recent, 3) if one.bids or one.asks]
    volume, turnover = sum(bar.volume for bar in earlier), sum(bar.turnover for bar in earlier)
    high, low = max((bar.high for bar in earlier), default=0), min((bar.low for bar in earlier), default=recent[0].open)
    for snapshot in snapshots:  # its statistics must count from the start of the day
        turnover += sum(price * lots for price, lots, _ in snapshot.trades)
        snapshot.volume, snapshot.turnover = volume + snapshot.volume, turnover
        snapshot.high, snapshot.low = max(high, snapshot.high), min(low, snapshot.low)
    return snapshots


class _FamilyDraws:
    """A family's random numbers for each bar. They depend on the bar's time, so its products need no common start."""

    def __init__(self, seed: str) -> None:
        self._hash = blake2b(seed.encode(), digest_size=_WORDS.size)
        self._words: list[int] = []

    def begin_bar(self, start_ns: int) -> None:
        digest = self._hash.copy()
        digest.update(b"%d" % start_ns)
        self._words = list(_WORDS.unpack(digest.digest()))

    def gauss(self) -> float:
        return _NORMAL.inv_cdf((self._words.pop() + 0.5) / 2**32)


class _BackwardWalk:
    def __init__(self, profile: Profile, price_ticks: int, seed: str, month: str, family: Family | None) -> None:
        self._profile = profile
        self._final = price_ticks
        self._shared = shared = random.Random(seed)  # noqa: S311 (a seeded simulation)
        self._own = own = random.Random(f"{seed}/{month}")  # noqa: S311
        self._family = None if family is None else _FamilyDraws(family.seed)
        self._correlation = 0.0 if family is None else family.correlation
        self._activities = [
            Noise(self._family or shared, minutes, size * profile.clustering) for minutes, size in ACTIVITIES
        ]
        self._basis = 0.0  # of this month, in addition to `_log_price`
        self._interest = Noise(own, 20_000, 0.15)
        self._log_price = 0.0  # relative to the final price
        self._close = float(price_ticks)

    def bars(self, sessions: Sequence[Session], period: int, *, returns: bool = False) -> Iterator[Bar]:
        """Generate the bars of the given trading sessions, newest first. Prices are generated backwards in time, so
        request later sessions before earlier ones. With `returns`, the oldest bar opens at the final price.
        """
        length = period * SECOND_NS
        minutes: dict[int, float] = {}  # of trading, by the start of the bar
        for start_ns, end_ns in sessions:
            for bar_ns in range(start_ns - start_ns % length, end_ns, length):
                traded_ns = min(end_ns, bar_ns + length) - max(start_ns, bar_ns)
                minutes[bar_ns] = minutes.get(bar_ns, 0) + traded_ns / (60 * SECOND_NS)
        starts = [bar_ns for bar_ns in minutes if minutes[bar_ns]]
        pulls = [1 / place if returns else 0.0 for place in range(1, len(starts) + 1)]  # makes a Brownian bridge
        return (self._bar(ns, minutes[ns], pull) for ns, pull in zip(starts[::-1], pulls[::-1], strict=True))

    def _bar(self, start_ns: int, minutes: float, pull: float) -> Bar:
        profile, shared, own = self._profile, self._shared, self._own
        if self._family is not None:
            self._family.begin_bar(start_ns)
        activity = math.exp(
            sum(noise.advance(minutes) for noise in self._activities) - ACTIVITY_BIAS * profile.clustering**2
        )
        deviation, shock = profile.volatility * math.sqrt(activity * minutes), shared.gauss()
        if self._family is not None:
            shock = self._correlation * self._family.gauss() + math.sqrt(1 - self._correlation**2) * shock
        self._log_price *= math.exp(-(deviation**2) / (2 * DISTANCE**2))
        self._log_price = (1 - pull) * (self._log_price + deviation * shock)
        self._basis = (1 - pull) * (self._basis + BASIS_VOLATILITY * deviation * own.gauss())
        close, first = self._close, self._final * math.exp(self._log_price + self._basis)
        self._close = first
        # The highest and lowest point of a random walk between two known prices.
        above, below = (
            math.sqrt((close - first) ** 2 + 2 * (deviation * close) ** 2 * shared.expovariate(1)) for _ in range(2)
        )
        bounce = min(1.0, profile.spread / 2)  # trades alternate between the bid and the ask
        opening, high, low, closing = (
            max(1, round(price))
            for price in (
                first,
                (first + close + above) / 2 + bounce * own.random(),
                (first + close - below) / 2 - bounce * own.random(),
                close,
            )
        )
        lots = profile.volume * minutes * activity * (0.6 + 0.5 * abs(shock)) * own.gammavariate(8, 1 / 8)
        volume = max(1, round(lots))
        interest = round(usual_open_interest(profile) * math.exp(self._interest.value))
        self._interest.advance(minutes)
        turnover = volume * (opening + high + low + closing) // 4
        return Bar(start_ns, opening, high, low, closing, volume, turnover, interest)
