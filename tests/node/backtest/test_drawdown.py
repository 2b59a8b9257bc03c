"""On ticks, the drawdown follows the market's prices, and never a settlement price."""

import random
from itertools import accumulate

import pytest

from tests.node.backtest.test_running import play, write

pytestmark = pytest.mark.integration

CASH = 200_000


@pytest.mark.parametrize("seed", range(6))
def test_the_drawdown_of_a_held_position_is_that_of_the_minutes_closes(tmp_path, seed):
    rng = random.Random(seed)
    sign = (1, -1)[seed % 2]
    prices = list(accumulate((5 * sign * rng.randint(-2, 4) for _ in range(59)), initial=14_000))
    path = write(tmp_path / "a.csv", prices[:20], prices[20:40], prices[40:])
    result, _ = play(path, lambda strategy, _: strategy.target("ru", 2 * sign), cash=CASH)

    (fill,) = result.fills.to_dicts()
    equity = [CASH] + [CASH - fill["commission"] + 20 * sign * (close - fill["price"]) for close in prices[1::2]]
    expected = max(1 - value / peak for value, peak in zip(equity, accumulate(equity, max), strict=True))
    assert result.statistics.max_drawdown == result.equity["drawdown"].max() == pytest.approx(expected)
    assert result.equity["equity"][-1] == result.statements["balance"][-1] != pytest.approx(equity[-1])
