"""Request bodies of the routes that control the simulated market. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta

from api.schemas.trading import Body
from node.exchange.markets.generator import SEED_MAX
from node.exchange.markets.generator_state import HISTORY_DAYS_MAX
from node.terms.decimals import Exact

ScenarioKind = Literal["trend", "volatility", "limit_up", "limit_down", "none"]


class StartGenerator(Body, frozen=True, kw_only=True):
    """A request to start the simulated market. Without a `seed`, the exchange draws one.

    `history_days` is the number of past trading days to generate for contracts that have never traded.
    """

    seed: Annotated[int, Meta(ge=0, le=SEED_MAX)] | None = None
    history_days: Annotated[int, Meta(ge=0, le=HISTORY_DAYS_MAX)] = 60


class SetScenario(Body, frozen=True, kw_only=True):
    """A scenario for the simulated market, for one `product` (such as cu or SHFE.cu) or for all products.

    `trend` moves the price by the fraction `change`, such as -0.02. `volatility` multiplies volatility by `factor`.
    Both last `minutes`, by default 10. `limit_up` and `limit_down` lock the price at its limit, by default until the
    next settlement. `none` ends the current scenario.
    """

    kind: ScenarioKind
    product: Annotated[str, Meta(max_length=64)] | None = None
    change: Exact | None = None
    factor: Exact | None = None
    minutes: Exact | None = None


class SetGeneratorProfile(Body, frozen=True, kw_only=True):
    """The simulated market's settings for a futures product's nearest contract. Omitted values stay unchanged.

    `volatility` is the standard deviation of one-minute returns, as a fraction of the price. `spread` is the mean in
    ticks, `depth` the median number of lots at the best price, and `volume` the lots per minute. `clustering` sets how
    much activity varies over time; 1 is typical.
    """

    volatility: Exact | None = None
    spread: Exact | None = None
    depth: Exact | None = None
    volume: Exact | None = None
    clustering: Exact | None = None
