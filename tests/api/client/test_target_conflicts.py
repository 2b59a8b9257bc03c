"""Two live runs in one account. The test gives each its turn, so the order of their trades is seeded."""

import random

import pytest

from qaexchange import NewOrder, Strategy
from qaexchange.strategy import live
from qaexchange.testing import Exchange

pytestmark = pytest.mark.integration


@pytest.fixture(scope="module")
def exchange():
    with Exchange() as running:
        yield running


@pytest.fixture
def trader(exchange, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("HOME", str(tmp_path))
    exchange.quote("rb", 3000)
    return exchange.trader()


class Run(Strategy):
    """Repeats its target at each tick."""

    instruments = ("rb",)

    def __init__(self, exchange, trader, lots):
        self.exchange = exchange
        self.lots = lots
        self.lines = []
        self.host = live.Live(self, trader.client, trader.account_id)
        self._trader.print_line = self.lines.append
        self.host._begin()

    def on_tick(self, tick):
        self.target("rb", self.lots)

    def turn(self):
        name = self.exchange.quote("rb", 3000)
        self.host._advance([self.host._tick(name)], True)

    def warnings(self):
        return sum("undoing each other's targets in SHFE.rb" in line for line in self.lines)


def position(trader):
    return sum(held.volume_long - held.volume_short for held in trader.positions())


@pytest.mark.parametrize("seed", range(4))
def test_both_runs_give_up_their_targets_but_not_their_orders_and_stops(exchange, trader, seed):
    rng = random.Random(seed)
    first_lots = rng.randint(1, 4)
    difference = rng.randint(1, 7)
    first = Run(exchange, trader, first_lots)
    if seed % 2:
        first.turn()  # the second run starts after this trade
    runs = [first, Run(exchange, trader, first_lots - difference)]
    for run in runs * 4:
        for _ in range(rng.randint(1, 2)):
            run.turn()
    last_close = min(first_lots, difference)  # the third reversal opens nothing
    assert sum(trade.volume for trade in trader.trades()) == first_lots + 2 * difference + last_close
    assert [run.warnings() for run in runs] == [1, 1]

    before = position(trader)
    for run in runs:
        run.lots = 20
        run.submit("rb", "BUY", "OPEN", 1)
        run.submit_stop("rb", "BUY", "OPEN", 1, 2900)
        run.turn()
    assert position(trader) == runs[1].position("rb") == before + 4


def test_a_target_buys_back_after_manual_closes_and_explicit_orders(exchange, trader):
    run = Run(exchange, trader, 2)
    other = Run(exchange, trader, None)
    run.turn()
    for _ in range(3):
        trader.client.submit(NewOrder(trader.account_id, "rb", "SELL", "CLOSETODAY", 2, 2990))
        run.turn()
        other.submit("rb", "SELL", "CLOSETODAY", 2)
        other.turn()
        assert position(trader) == 0
        run.turn()
    assert (position(trader), run.warnings()) == (2, 0)


def test_runs_that_end_their_targets_may_take_turns(exchange, trader):
    for run in [Run(exchange, trader, 2), Run(exchange, trader, 0)] * 3:
        run.turn()
        run.target("rb", None)
        assert (position(trader), run.warnings()) == (run.lots, 0)


def test_a_rare_reversal_is_forgotten(exchange, trader):
    run = Run(exchange, trader, 2)
    other = Run(exchange, trader, 0)
    run.turn()
    for _ in range(3):
        other.turn()
        other.target("rb", None)
        run.turn()
        exchange.advance(minutes=15)
    assert (position(trader), run.warnings()) == (2, 0)
