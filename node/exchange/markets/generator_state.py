"""The replicated settings of the market simulator. `generator` has the commands that change them."""

from __future__ import annotations

from typing import Final, NamedTuple

TREND: Final = 1
VOLATILITY: Final = 2
LIMIT_UP: Final = 3
LIMIT_DOWN: Final = 4
HISTORY_DAYS_MAX: Final = 250
SCALE: Final = 1_000_000  # profiles and scenario sizes are in millionths


class Scenario(NamedTuple):
    """A market event, such as a trend or a limit-up, that an administrator imposes on a product's generated prices."""

    kind: int
    size: int  # TREND: the relative change of the price; VOLATILITY: the factor
    start_ns: int
    end_ns: int  # 0: it lasts until its trading day is settled
    trading_day: int


class Generator:
    """The settings of the market simulator. They are replicated, so that a new leader can continue the simulation.
    Products are named EXCHANGE.product.
    """

    __slots__ = ("demo_run", "history_days", "is_demo", "profiles", "running", "scenarios", "seed")

    def __init__(self) -> None:
        self.running = False
        self.seed = 0
        self.history_days = 0
        self.is_demo = False  # `qaexchange up` started it, so it stops when that command ends
        self.demo_run = ""  # identifies the last run of `qaexchange up` that started it
        self.profiles: dict[str, list[int]] = {}  # by product: the values of SetGeneratorProfile
        self.scenarios: dict[str, list[int]] = {}  # by product: the last Scenario, which may have ended

    def scenario(self, product: str, time_ns: int, trading_day: int) -> Scenario | None:
        """Return the scenario (such as a price trend) that is currently being simulated for a product, or None."""
        values = self.scenarios.get(product)
        if values is None:
            return None
        scenario = Scenario(values[0], values[1], values[2], values[3], values[4])
        in_progress = time_ns < scenario.end_ns if scenario.end_ns else trading_day == scenario.trading_day
        return scenario if in_progress else None
