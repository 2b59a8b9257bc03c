"""Generates one contract's five-level order book and trades from a simulated fair price.

The best bid and ask enclose the fair price. The closer it comes to one of them, the shorter that queue gets, so an
unbalanced book predicts the next move, as on a real exchange. When the price passes a level, that level trades.

Quotes move only once the fair price has passed them by `STICKINESS`. A queue stops shrinking when the fair price comes
equally close, so the sizes never show that a quote is already worth taking.
"""

from __future__ import annotations

import math
import random
from typing import Final

from node.prices.generator.profile import STEPS_PER_MINUTE, Profile
from node.recordings.model import BUY, LEVELS_MAX, SELL, Level, Snapshot, Trade

STICKINESS: Final = 0.15  # in ticks: how far the fair price must pass a quote before the quotes move
QUEUE_DEVIATION: Final = 0.4  # of the logarithm of a queue's length
BEST_CHANGE: Final = 0.7  # probability that the best queue changes in a snapshot
DEEPER_CHANGE: Final = 0.12  # the same for the queues behind it
DEEPER_SIZE: Final = 1.8  # their length relative to the best queue
SWEEP_SIZE: Final = 7  # the volume that clears a level, relative to the mean volume of a snapshot
STEADY_SHARE: Final = 0.6  # the share of volume that trades without moving the quotes
BOUNCE: Final = 0.15  # in ticks: this close to the middle between two ticks, that volume trades at either
SWEPT_MAX: Final = 6  # prices that trade when the quotes jump
LOCKED_SIZE: Final = 40  # the queue at a locked price limit, relative to a normal one
OPEN_INTEREST_MINUTES: Final = 300  # open interest is about the volume of this many minutes
ROLL_FACTOR: Final = 1.5  # random changes keep the open interest within this factor of its usual level
LOTS_MAX: Final = 100_000  # per level or trade


def usual_open_interest(profile: Profile) -> int:
    return round(profile.volume * OPEN_INTEREST_MINUTES)


class GeneratedBook:
    """The simulated order book of one contract."""

    def __init__(self, rng: random.Random, price: float, open_interest: int, *, unbiased: bool = True) -> None:
        """Create a simulated order book whose best bid and ask enclose `price`, which is in ticks.

        Seeded backtests turn `unbiased` off, to keep their results. Their queues shrink until the quotes move, and
        their first trade is at the ask.
        """
        self._rng = rng
        self._unbiased = unbiased
        self._floor = math.floor(price)  # the fair price is between this tick and the next
        self._gap = (0, 0)  # empty ticks below and above those two
        self._bid, self._ask = self._floor, self._floor + 1
        self._noise: dict[tuple[int, int], float] = {}  # by side and price
        self._lots: dict[tuple[int, int], int] = {}
        self._opening = 0.0  # the share of volume that currently opens positions, minus the share that closes them
        self._open_interest = open_interest
        self.must_trade = True  # the next snapshot has a trade, so that the contract has a current last price

    def snapshot(
        self, time_ns: int, price: float, activity: float, profile: Profile, limits: tuple[int, int], steps: int = 1
    ) -> Snapshot:
        """Return the order book around the simulated fair `price`, with the trades of the last `steps` half seconds.

        `limits` are the lowest and highest allowed price. At a limit, the book is locked and one side is empty.
        """
        lower, upper = limits
        old_bid, old_ask = self._bid, self._ask
        price = min(max(price, lower - 0.5), upper + 0.5)
        lean = self._move(price, activity, profile, limits)
        bids = self._side(BUY, self._bid, lean, profile, limits)
        asks = self._side(SELL, self._ask, 1 - lean, profile, limits)
        trades = self._trades(old_bid, old_ask, price, activity, profile, steps)
        if self.must_trade and not trades:
            buys = bool(asks)
            if bids and asks and self._unbiased:  # a restart may continue from this price
                buys = self._rng.uniform(self._bid, self._ask) < price
            trades = [(self._ask, 1, BUY) if buys else (self._bid, 1, SELL)]
        self.must_trade = False
        trades = [trade for trade in trades if lower <= trade[0] <= upper]
        self._change_open_interest(sum(lots for _, lots, _ in trades), profile, steps)
        return Snapshot(time_ns, bids, asks, trades, self._open_interest)

    def roll_open_interest(self, profile: Profile) -> None:
        """Move the open interest to a profile's usual size, unless it is near that. Positions move with the volume."""
        usual = usual_open_interest(profile)
        if not usual / ROLL_FACTOR <= self._open_interest <= usual * ROLL_FACTOR:
            self._open_interest = usual

    def _move(self, price: float, activity: float, profile: Profile, limits: tuple[int, int]) -> float:
        """Move the best bid and ask so that they enclose `price`. Return its position between them, from 0 at the bid
        to 1 at the ask.
        """
        rng = self._rng
        moved = not self._floor - STICKINESS <= price < self._floor + 1 + STICKINESS
        if moved:
            self._floor = math.floor(price)
        extra = profile.spread - 1
        if moved or rng.random() < (0.6 if extra < 0.1 else 0.15):
            ticks = _poisson(rng, extra * activity**0.25 * (4 if moved and extra < 0.1 else 1))
            below = sum(rng.random() < 0.5 for _ in range(ticks))
            self._gap = (below, ticks - below)
        below, above = self._gap if limits[0] <= self._floor < limits[1] else (0, 0)
        self._bid = max(self._floor - below, min(self._floor, limits[0]))
        self._ask = min(self._floor + 1 + above, max(self._floor + 1, limits[1]))
        if self._unbiased:
            price = min(max(price, self._bid + STICKINESS), self._ask - STICKINESS)
        return min(0.95, max(0.05, (price - self._bid + STICKINESS) / (self._ask - self._bid + 2 * STICKINESS)))

    def _side(self, side: int, best: int, lean: float, profile: Profile, limits: tuple[int, int]) -> list[Level]:
        """Return the price levels of the bids or the asks. Most levels keep their volume from one snapshot to the
        next.
        """
        rng, noise, lots = self._rng, self._noise, self._lots
        locked = best == limits[side == BUY]
        prices = [price for n in range(LEVELS_MAX) if limits[0] <= (price := best - side * n) <= limits[1]]
        for key in [key for key in lots if key[0] == side and key[1] not in prices]:
            del lots[key], noise[key]
        for price in prices:
            key = (side, price)
            if key not in lots:
                noise[key] = rng.gauss(0, QUEUE_DEVIATION)
            elif rng.random() < (BEST_CHANGE if price == best else DEEPER_CHANGE):
                noise[key] = 0.97 * noise[key] + 0.243 * rng.gauss(0, QUEUE_DEVIATION)
            else:
                continue
            size = DEEPER_SIZE if price != best else LOCKED_SIZE if locked else 2.2 * lean
            lots[key] = min(LOTS_MAX, max(1, round(profile.depth * size * math.exp(noise[key]))))
        return [(price, lots[side, price]) for price in prices]

    def _trades(
        self, old_bid: int, old_ask: int, fair: float, activity: float, profile: Profile, steps: int
    ) -> list[Trade]:
        rng, mean = self._rng, profile.volume / STEPS_PER_MINUTE
        trades: list[Trade] = []
        swept = [(price, BUY) for price in range(max(old_ask, self._bid - SWEPT_MAX + 1), self._bid + 1)]
        swept += [(price, SELL) for price in range(min(old_bid, self._ask + SWEPT_MAX - 1), self._ask - 1, -1)]
        sweep = min(SWEEP_SIZE * mean, profile.depth) * activity**0.3
        for price, direction in swept:
            if lots := _poisson(rng, sweep * rng.gammavariate(2, 0.5)):
                trades.append((price, lots, direction))
        lots = _poisson(rng, STEADY_SHARE * mean * activity * rng.gammavariate(0.5 * steps, 2))
        # These lots trade at the tick that is nearest to the fair price. Any further away, they would pay a user who
        # improves on a wide spread, or who waits at the front of a queue.
        buys = fair + BOUNCE * (rng.random() - rng.random()) > self._floor + 0.5
        if lots:
            trades.append((self._floor + 1, lots, BUY) if buys else (self._floor, lots, SELL))
        return trades

    def _change_open_interest(self, volume: int, profile: Profile, steps: int) -> None:
        """Update the simulated open interest after `volume` lots have traded. It changes randomly, but stays near its
        usual size.
        """
        rng, usual = self._rng, usual_open_interest(profile)
        self._opening = 0.998 * self._opening + 0.01 * rng.gauss()
        share = self._opening + 0.3 * rng.gauss() / math.sqrt(steps) + (usual - self._open_interest) / max(1, usual)
        self._open_interest = max(0, self._open_interest + round(volume * max(-1.0, min(1.0, share))))


def _poisson(rng: random.Random, mean: float) -> int:
    """Draw from a Poisson distribution, or from its normal approximation if the mean is large."""
    if mean > 30:
        return min(LOTS_MAX, max(0, round(rng.gauss(mean, math.sqrt(mean)))))
    count, product, bound = 0, rng.random(), math.exp(-mean)
    while product > bound:
        count += 1
        product *= rng.random()
    return count
