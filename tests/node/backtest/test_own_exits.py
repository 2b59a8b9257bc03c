"""An entry trades once: neither a stop nor a target repeats it behind the strategy's back."""

import random

import pytest

from qaexchange import Strategy
from qaexchange.backtest import backtest
from tests.node.backtest.test_rolls import months, trades
from tests.node.backtest.test_running import write


def sides(result):
    return result.fills.select("direction", "volume").rows()


@pytest.mark.parametrize("latency", [0, 0.01, 100])
def test_a_stop_that_is_renewed_while_flat_enters_once_and_no_tick_is_lost(tmp_path, latency):
    prices = list(range(14_000, 14_100, 5))
    seen = []

    class Breakout(Strategy):
        def on_tick(self, tick):
            seen.append(tick.time_ns)
            self.cancel_all()
            if not self.position("ru"):
                self.submit_stop("ru", "BUY", "OPEN", 1, 14_030)

    result = backtest(Breakout, write(tmp_path / "a.csv", prices), latency=latency)
    assert sides(result) == [("BUY", 1)]
    assert seen == sorted(set(seen))
    assert len(seen) == len(prices)


@pytest.mark.parametrize("seed", range(12))
def test_a_target_never_undoes_the_strategys_own_close(tmp_path, seed):
    """The oracle: the position ends at the target only if the close has moved it towards that target."""
    dice = random.Random(seed)
    sign = dice.choice([1, -1])
    held = dice.randint(1, 3)
    closed = dice.randint(1, held)
    later_target = dice.choice([held, held, 0, -1])
    positions = []

    class Once(Strategy):
        def on_start(self):
            self.target("ru", sign * held)

        def on_tick(self, tick):
            positions.append(self.position("ru"))
            if len(positions) == 3:
                self.submit("ru", "SELL" if sign > 0 else "BUY", "CLOSETODAY", closed)
                self.target("ru", sign * later_target)

    backtest(Once, write(tmp_path / "a.csv", [14_000] * 10))
    assert positions[2] == sign * held
    assert positions[-1] == sign * min(held - closed, later_target)


def test_a_repeated_target_buys_a_take_profit_back(tmp_path):
    class Again(Strategy):
        has_exit = False

        def on_tick(self, tick):
            self.target("ru", 1)

        def on_fill(self, fill):
            if not self.has_exit:
                self.has_exit = True
                self.submit("ru", "SELL", "CLOSETODAY", 1, fill.price + 20)

    result = backtest(Again, write(tmp_path / "a.csv", list(range(14_000, 14_100, 10))))
    assert sides(result) == [("BUY", 1), ("SELL", 1), ("BUY", 1)]


@pytest.mark.parametrize("closed", [1, 2])
def test_a_target_does_not_buy_back_in_the_new_month_what_an_exit_has_closed_during_the_roll(closed):
    class Leaving(Strategy):
        instruments = ("rb",)
        period = "1d"

        def on_start(self):
            self.target("rb", 2)

        def on_bar(self, bar):
            if bar.time.day == 10:
                self.submit("rb", "SELL", "CLOSE", closed)

    fills = trades(backtest(Leaving, months()))
    assert fills[1] == (10, "2405", -closed, 3500)
    assert sum(lots for _, month, lots, _ in fills if month == "2410") == 2 - closed


@pytest.mark.parametrize(("again", "expected"), [(None, 2), (1, 1)])
def test_only_a_later_target_undoes_the_strategys_own_entry(tmp_path, again, expected):
    positions = []

    class Adding(Strategy):
        def on_start(self):
            self.target("ru", 1)

        def on_tick(self, tick):
            positions.append(self.position("ru"))
            if len(positions) == 3:
                self.submit("ru", "BUY", "OPEN", 1)

        def on_fill(self, fill):
            if again:
                self.target("ru", again)

    backtest(Adding, write(tmp_path / "a.csv", [14_000] * 10))
    assert positions[-1] == expected
