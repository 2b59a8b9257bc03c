"""A liquidation keeps the lots that hedge a position which cannot trade (RULES.md, liquidation)."""

import random

import pytest
from msgspec.structs import replace

from node.exchange import commands
from node.exchange.levels.rules import NEWEST, TEN
from node.exchange.markets.snapshot_orders import next_number
from node.exchange.types import InstrumentStatus, MarginRule
from tests.node.exchange.driver import BUY, SELL, YUAN, Driver, copper

NEAR, FAR = "SHFE.cu2701", "SHFE.cu2705"
MARGIN = 35_000  # per lot


class Spread(Driver):
    """A trader is long NEAR and short FAR. A higher margin then puts her over 100% while neither has quotes."""

    def __init__(self, long=100, short=100, level=NEWEST.level):
        super().__init__(*(copper(name, margin_rule=int(MarginRule.LARGER_SIDE)) for name in (NEAR, FAR)), level=level)
        self.begin_day()
        self.ada = self.machine.accounts[self.account(1.1 * MARGIN * max(long, short))]
        for name, side, lots in ((NEAR, BUY, long), (FAR, SELL, short)):
            self.quote(name)
            self.place(self.ada.account_id, side, lots, 7_000 + side, instrument=name)
        self.settle({NEAR: 7_000, FAR: 7_000})
        raised = dict.fromkeys(("margin_long_amount", "margin_short_amount"), 40_250 * YUAN)
        for instrument in self.machine.instruments.values():
            self.do(commands.modification(replace(instrument.terms, **raised)))
        self.let_pass(2)
        assert self.ada.liquidating and self.lots() == (long, short)

    def quote(self, name, price=7_000):
        book = [(price - 1, 500)], [(price + 1, 500)]
        self.do(commands.PlaySnapshot(name, next_number(self.machine, name), *book, [(price, 5, BUY)]))
        self.do(commands.SetLive([name], True))
        self.let_pass(3)

    def lots(self):
        return self.ada.positions[NEAR].long.volume, self.ada.positions[FAR].short.volume


def test_both_months_are_cut_alike_although_one_reopens_first():
    spread = Spread()
    spread.quote(NEAR)
    spread.let_pass(600)
    assert spread.lots() == (100, 100) and spread.ada.liquidating
    spread.quote(FAR)
    assert spread.lots() == (76, 76) and not spread.ada.liquidating


def test_at_level_10_the_first_month_is_closed_completely():
    spread = Spread(level=TEN.level)
    spread.quote(NEAR)
    assert spread.lots() == (0, 100)


def test_a_suspended_month_keeps_its_hedge_too():
    spread = Spread()
    spread.do(commands.SetInstrumentStatus(FAR, int(InstrumentStatus.SUSPENDED)))
    spread.quote(NEAR)
    assert spread.lots() == (100, 100)


@pytest.mark.parametrize("bids", [[], [(7_700, 500)]], ids=["an empty book", "a locked limit"])
def test_a_month_without_a_counterparty_keeps_its_hedge_until_it_has_been_cut(bids):
    spread = Spread()
    spread.do(commands.SetLive([FAR], False))
    spread.do(commands.PlaySnapshot(FAR, next_number(spread.machine, FAR), bids, [], []))
    spread.quote(NEAR)
    spread.let_pass(5)
    assert spread.lots() == (100, 100) and spread.ada.liquidating
    spread.quote(FAR)
    long, short = spread.lots()
    assert abs(long - short) <= 1 and long < 100 and not spread.ada.liquidating


def test_an_account_whose_equity_runs_out_while_it_waits_is_closed_out():
    spread = Spread()
    spread.quote(NEAR)
    spread.do(commands.AdjustCash(spread.ada.account_id, -3_000_000 * YUAN, "test"))
    spread.let_pass(3)
    assert spread.lots() == (100, 100)
    spread.quote(NEAR, 6_800)
    assert spread.lots() == (0, 100)
    spread.quote(FAR)
    assert spread.lots() == (0, 0)


@pytest.mark.parametrize("seed", range(12))
def test_only_lots_beyond_the_hedge_are_closed_until_the_other_month_returns(seed):
    rng = random.Random(seed)
    long, short = rng.randint(20, 100), rng.randint(20, 100)
    spread = Spread(long, short)
    first, second = rng.sample((NEAR, FAR), 2)
    spread.quote(first)
    assert min(spread.lots()) == min(long, short)
    is_larger = long > short if first == NEAR else short > long
    assert (spread.lots() != (long, short)) == is_larger
    spread.quote(second)
    assert not spread.ada.liquidating and spread.ada.margin < 0.8 * spread.ada.balance()
