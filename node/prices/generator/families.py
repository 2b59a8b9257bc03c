"""Makes related products move together (`[families]` in the product table).

A family has one series of random shocks. Each product mixes them with its own, so it keeps its volatility, and the gap
between two products is a random walk. Busy periods and the times of jumps are the same for the whole family.
"""

from __future__ import annotations

import math
import random
from collections import deque
from typing import Final, NamedTuple

from node.prices.generator.price_path import FAST_STEPS, Draw, PricePath
from node.prices.generator.profile import STEPS_PER_MINUTE, Profile

_UNIT: Final = Profile(volatility=1, spread=1, depth=1, volume=1)


class Family(NamedTuple):
    """The seed of a family's shocks, and one product's correlation with them."""

    seed: str
    correlation: float


class FamilyPath(PricePath):
    """The common factor of a family. Its `log_return` is in standard deviations of a minute."""

    def __init__(self, rng: random.Random, *, busy: bool = False) -> None:
        super().__init__(rng, busy=busy)
        self.recent: deque[Draw] = deque(maxlen=FAST_STEPS)

    def step(self) -> None:
        self.advance(_UNIT)

    def _draw(self) -> Draw:
        self.recent.append(super()._draw())
        return self.recent[-1]


class MemberPath(PricePath):
    """The price of one product of a family. Step the family first, and then advance this by as many steps as have
    passed. Fewer steps leave out the earliest, as after closed hours.
    """

    def __init__(self, rng: random.Random, family: FamilyPath, correlation: float) -> None:
        super().__init__(rng)
        self._family = family
        self._shared = correlation
        self._own = math.sqrt(1 - correlation**2)
        self._seen = family.log_return
        self._due: list[Draw] = []

    def advance(self, profile: Profile, *, drift: float = 0.0, volatility_factor: float = 1.0, steps: int = 1) -> None:
        family = self._family
        self._due = [family.recent[-back] for back in range(1, min(steps, len(family.recent)) + 1)]
        steps = steps if steps > FAST_STEPS else len(self._due)
        super().advance(profile, drift=drift, volatility_factor=volatility_factor, steps=steps)
        self._seen = family.log_return

    def _draw(self) -> Draw:
        jump, level, normal = self._due.pop()
        return self._mixed(jump) if jump else 0.0, level, self._mixed(normal)

    def _leap(self, steps: int) -> float:
        return self._mixed((self._family.log_return - self._seen) / math.sqrt(steps / STEPS_PER_MINUTE))

    def _mixed(self, shock: float) -> float:
        return self._shared * shock + self._own * self._rng.gauss()
