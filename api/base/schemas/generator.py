"""Request bodies of the routes that control the simulated market. The docstrings appear in OpenAPI."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta

from api.base.schemas.trading import Body
from node.exchange.markets.generator import SEED_MAX
from node.exchange.markets.generator_state import HISTORY_DAYS_MAX
from node.terms.decimals import Exact

ScenarioKind = Literal["trend", "volatility", "limit_up", "limit_down", "none"]


class StartGenerator(Body, frozen=True, kw_only=True):
    """A request to start the simulated market. Without a `seed`, the exchange draws one.

    `history_days` is the number of past trading days to generate for contracts that have never traded.
    """

    # The same seed gives the same prices; by default the exchange draws one.
    seed: Annotated[int, Meta(ge=0, le=SEED_MAX)] | None = None
    # Past trading days to generate for contracts that have never traded.
    history_days: Annotated[int, Meta(ge=0, le=HISTORY_DAYS_MAX)] = 60


class SetScenario(Body, frozen=True, kw_only=True):
    """A scenario for the simulated market, for one `product` (such as cu or SHFE.cu) or for all products.

    `trend` moves the price by the fraction `change`, such as -0.02. `volatility` multiplies volatility by `factor`.
    Both last `minutes`, by default 10. `limit_up` and `limit_down` lock the price at its limit, by default until the
    next settlement. `none` ends the current scenario.
    """

    kind: ScenarioKind  # The scenario. `none` ends the current one.
    product: Annotated[str, Meta(max_length=64)] | None = None  # A product, such as `cu`; by default all.
    change: Exact | None = None  # For `trend`: the price change as a fraction, such as -0.02.
    factor: Exact | None = None  # For `volatility`: the multiple of the usual volatility; by default 5.
    minutes: Exact | None = None  # How long it lasts; by default 10, or until the settlement for a price limit.


class SetGeneratorProfile(Body, frozen=True, kw_only=True):
    """The simulated market's settings for a futures product's nearest contract. Omitted values stay unchanged.

    `volatility` is the standard deviation of one-minute returns, as a fraction of the price. `spread` is the mean in
    ticks, `depth` the median number of lots at the best price, and `volume` the lots per minute. `clustering` sets how
    much activity varies over time; 1 is typical.
    """

    volatility: Exact | None = None  # The standard deviation of one-minute returns, as a fraction of the price.
    spread: Exact | None = None  # The mean spread in ticks.
    depth: Exact | None = None  # The median number of lots at the best price.
    volume: Exact | None = None  # Lots traded per minute.
    clustering: Exact | None = None  # How much activity varies over time, from 0 to 2. 1 is typical.
