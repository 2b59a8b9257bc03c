"""Backtests with the rules of an earlier release."""

import pytest

from node.exchange.levels.rules import NEWEST
from qaexchange import Strategy
from qaexchange.backtest import backtest, sweep
from qaexchange.strategy import StrategyError
from tests.node.backtest.test_rolls import months
from tests.node.backtest.test_running import RISING, write

pytestmark = pytest.mark.integration


class Bidder(Strategy):
    """Bids for more lots than the market has, so the rest waits at the limit or at the price bound."""

    lots = 100

    def on_tick(self, tick):
        if not self.position("ru"):
            self.submit("ru", "BUY", "OPEN", self.lots, 15_000)


def test_the_price_bound_starts_at_level_12(tmp_path):
    path = write(tmp_path / "a.csv", RISING, lots=1)
    profits = set()
    for level in (11, 12):
        result = backtest(Bidder, path, cash=10**7, rules_level=level)
        table = sweep(Bidder, {"lots": [100]}, path, cash=10**7, rules_level=level)
        assert table["profit"].item() == result.statistics.profit
        profits.add(result.statistics.profit)
    assert len(profits) == 2


@pytest.mark.parametrize(("chosen", "level"), [(11, 11), (None, NEWEST.level)])
def test_bars_and_ticks_get_the_level(tmp_path, chosen, level):
    seen = []

    class Probe(Strategy):
        def on_stop(self):
            seen.append(self._trader.host.machine.rules.level)

    for data in (months(), write(tmp_path / "a.csv", RISING)):
        backtest(Probe, data, rules_level=chosen)
    assert seen == [level, level]


@pytest.mark.parametrize("level", [0, 10, NEWEST.level + 1, "12", 11.5])
def test_a_bad_level_is_rejected(level):
    with pytest.raises(StrategyError, match=f"rules_level is {level!r}; .* from 11 to {NEWEST.level}"):
        backtest(Bidder, rules_level=level)
