"""A liquidation does not wait for a contract that is locked at a price limit (RULES.md, liquidation)."""

import pytest

from node.exchange import commands
from node.exchange.levels.rules import ELEVEN, NEWEST
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.types import MarginRule
from tests.node.exchange.driver import BUY, SELL, YUAN, Driver, copper, risk_parameters

LOCKED, SAME_PRODUCT, OTHER_PRODUCT = "SHFE.cu2701", "SHFE.cu2705", "SHFE.al2705"


class Trapped(Driver):
    """Ada is long 100 lots of a contract that locks, and has 60 of another. She can then afford 99 lots."""

    def __init__(self, other, side=BUY, level=NEWEST.level, other_lots=500):
        terms = {"margin_rule": int(MarginRule.LARGER_SIDE), "volume_max": 20}
        super().__init__(copper(**terms), copper(other, product=other[5:7], **terms), level=level)
        self.begin_day()
        self.do(risk_parameters(liquidation_retries_max=3))
        self.ada = self.machine.accounts[self.account(7_870_000 if side == BUY else 6_900_000)]
        for name, direction, count in ((LOCKED, BUY, 5), (other, side, 3)):
            self.play(name, [(6_999, 500)], [(7_001, 500)])
            for _ in range(count):
                self.place(self.ada.account_id, direction, 20, 7_000 + direction, instrument=name)
        self.play(other, [(6_999, other_lots)], [(7_001, 500)])
        self.play(LOCKED, [], [(6_300, 20_000)], (6_300, 1, BUY))
        self.let_pass(4)

    def play(self, name, bids, asks, *trades):
        self.do(commands.PlaySnapshot(name, next_number(self.machine, name), bids, asks, list(trades)))

    def queued(self):
        return [(order.order_id, order.left) for order in self.ada.live.values() if order.price_ticks == 6_300]


@pytest.mark.parametrize("other", [SAME_PRODUCT, OTHER_PRODUCT])
@pytest.mark.parametrize(("level", "held", "queued"), [(ELEVEN.level, 60, 61), (NEWEST.level, 0, 1)])
def test_the_other_position_is_closed(other, level, held, queued):
    market = Trapped(other, level=level)
    assert market.ada.positions[other].long.volume == held
    assert sum(lots for _, lots in market.queued()) == queued


def test_the_locked_lots_keep_their_place_however_long_the_other_position_takes():
    market = Trapped(OTHER_PRODUCT, other_lots=1)
    (first, _), (second, _), _ = market.queued()
    market.let_pass(30)
    market.play(OTHER_PRODUCT, [(7_000, 25)], [(7_001, 500)])
    market.let_pass(3)
    assert market.queued() == [(first, 20), (second, 15)]
    market.do(commands.Deposit(market.ada.account_id, 10**7 * YUAN))
    market.let_pass(2)
    assert not market.ada.live


def test_a_hedge_of_the_locked_position_stays():
    market = Trapped(SAME_PRODUCT, SELL)
    assert market.queued()
    assert market.ada.positions[SAME_PRODUCT].short.volume == 60
