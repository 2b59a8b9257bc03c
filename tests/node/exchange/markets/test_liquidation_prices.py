"""A gap in a played market does not worsen the price of a liquidation (RULES.md, liquidation)."""

import pytest

from node.exchange import commands
from node.exchange.events import TradeExecuted
from node.exchange.markets.snapshot_orders import next_number
from tests.node.exchange.driver import BUY, Driver, copper, of

CU = copper().instrument_id


class Gap(Driver):
    """An account with eight lots that has been in liquidation for 30 seconds of a market without prices."""

    def __init__(self):
        super().__init__(copper())
        self.begin_day()
        self.trader = self.account()
        self.play([(6_998, 5)], [(7_002, 8)], [(7_000, 1, BUY)])
        self.place(self.trader, BUY, 8, 7_002)
        self.play([], [])
        self.do(commands.ForceLiquidate(self.trader, "test"))
        for _ in range(30):
            self.let_pass(1)

    def play(self, bids, asks, trades=()):
        return self.do(commands.PlaySnapshot(CU, next_number(self.machine, CU), bids, asks, list(trades)))

    def resting(self):
        return [(order.price_ticks, order.left) for order in self.machine.accounts[self.trader].live.values()]


@pytest.fixture
def gap():
    return Gap()


def test_the_returning_market_fills_it_at_the_last_price(gap):
    events = gap.play([(7_002, 8)], [(7_004, 8)])
    assert [(one.price_ticks, one.volume) for one in of(TradeExecuted, events)] == [(7_002, 8)]


def test_its_rest_waits_five_steps_behind_the_market(gap):
    gap.play([(6_900, 5)], [(6_904, 5)])
    gap.let_pass(1)
    assert gap.resting() == [(6_890, 3)]


def test_it_joins_the_queue_when_the_market_returns_locked(gap):
    lower = gap.machine.instruments[CU].lower_limit_ticks
    gap.play([], [(lower, 900)])
    gap.let_pass(1)
    assert gap.resting() == [(lower, 8)]
