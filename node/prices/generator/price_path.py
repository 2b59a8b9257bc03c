"""A product's simulated fair price: a random walk with occasional jumps, which moves faster when trading is busy."""

from __future__ import annotations

import math
import random
from typing import Final, Protocol

from node.prices.generator.profile import STEPS_PER_MINUTE, Profile

SLOW_STEPS: Final = 2_400  # busy and quiet periods last about 20 minutes
SLOW_DEVIATION: Final = 0.75
FAST_STEPS: Final = 80  # bursts last about 40 seconds
FAST_DEVIATION: Final = 1.1
JUMP_STEPS: Final = 2_400  # mean interval between jumps
JUMP_SIZE: Final = 1.8  # in standard deviations of a minute
JUMP_SHARE: Final = JUMP_SIZE**2 * STEPS_PER_MINUTE / JUMP_STEPS  # of the variance
MOMENTUM_STEPS: Final = 50  # a price move attracts volume for about 25 seconds
MOMENTUM_SHARE: Final = 0.6  # of the volume
ACTIVITY_MAX: Final = 60.0

Draw = tuple[float, float, float]  # a step's jump (mostly 0), level of activity and ordinary shock


class Gaussian(Protocol):
    def gauss(self) -> float: ...


class Noise:
    """Autocorrelated Gaussian noise (an AR(1) process) with a mean of 0. The correlation decays over about `memory`
    steps.
    """

    def __init__(self, rng: Gaussian, memory: float, deviation: float) -> None:
        self._rng = rng
        self._memory = memory
        self._deviation = deviation
        self.value = 0.0

    def advance(self, steps: float = 1) -> float:
        kept = math.exp(-steps / self._memory)
        self.value = kept * self.value + self._deviation * math.sqrt(1 - kept * kept) * self._rng.gauss()
        return self.value


class PricePath:
    """The simulated price movement and trading activity that all contract months of a product share."""

    def __init__(self, rng: random.Random, *, busy: bool = False) -> None:
        """Start a simulated price path. With `busy`, it starts with high trading activity, like a real market at the
        open.
        """
        self._rng = rng
        self._slow = Noise(rng, SLOW_STEPS, SLOW_DEVIATION)
        self._slow.value = 1.5 * SLOW_DEVIATION if busy else 0.0
        self._fast = Noise(rng, FAST_STEPS, FAST_DEVIATION)
        self.log_return = 0.0  # since the path began
        self.activity = 1.0  # trading volume, relative to the average
        self._momentum = 0.0  # the recent return, in standard deviations

    def advance(self, profile: Profile, *, drift: float = 0.0, volatility_factor: float = 1.0, steps: int = 1) -> None:
        """Advance the simulated price by `steps` half seconds. `drift` is added to the log return, and
        `volatility_factor` scales the random part.
        """
        deviation = profile.volatility * volatility_factor
        if steps > FAST_STEPS:  # bursts and jumps average out
            self.log_return += drift + deviation * math.sqrt(steps / STEPS_PER_MINUTE) * self._leap(steps)
            self.activity = volatility_factor
            return
        for _ in range(steps):
            self._step(deviation, profile.clustering, volatility_factor)
        self.log_return += drift

    def _leap(self, steps: int) -> float:
        """Return the shock of many steps together, in standard deviations."""
        self._slow.advance(steps)
        return self._rng.gauss()

    def _draw(self) -> Draw:
        rng = self._rng
        jump = 0.0
        if rng.random() * JUMP_STEPS < 1:
            jump = rng.gauss()
            self._fast.value += abs(jump)  # news is followed by a burst of trading
        return jump, self._slow.advance() + self._fast.advance(), rng.gauss()

    def _step(self, deviation: float, clustering: float, volatility_factor: float) -> None:
        jump, level, normal = self._draw()
        mean = clustering**2 * (SLOW_DEVIATION**2 + FAST_DEVIATION**2) / 2
        activity = min(ACTIVITY_MAX, math.exp(clustering * level - mean))
        diffusion = math.sqrt(activity * (1 - JUMP_SHARE) / STEPS_PER_MINUTE) * normal
        shock = diffusion + JUMP_SIZE * jump
        self.log_return += deviation * shock
        self._momentum += shock * math.sqrt(2 * STEPS_PER_MINUTE / MOMENTUM_STEPS) - self._momentum / MOMENTUM_STEPS
        attracted = min(ACTIVITY_MAX, self._momentum**2)
        self.activity = volatility_factor * (activity + MOMENTUM_SHARE * (attracted - activity))
