"""Time-weighted returns against hand-computed values: deposits and withdrawals do not affect them."""

from __future__ import annotations

from fractions import Fraction

import pytest

from node.exchange import commands, queries
from node.exchange.funds import returns
from node.exchange.types import FUNDS_FLOWS_KEPT
from tests.node.exchange.driver import BUY, CLOSETODAY, OPEN, SELL, YUAN, Driver, copper

FREE = copper(open_amount=0, close_amount=0, close_today_amount=0)


class Trader:
    """One account with 100,000 yuan, and another one that takes the other side of its trades."""

    def __init__(self) -> None:
        self.exchange = Driver(FREE)
        self.exchange.begin_day()
        self.account_id, self.other = self.exchange.account(100_000), self.exchange.account()

    def earn(self, yuan: int) -> None:
        """Buy and sell one lot (of five tonnes); a tick is 10 yuan a tonne."""
        for direction, offset, price in ((BUY, OPEN, 7_000), (SELL, CLOSETODAY, 7_000 + yuan // 50)):
            self.exchange.place(self.other, -direction, 1, price, offset=offset)
            self.exchange.place(self.account_id, direction, 1, price, offset=offset)

    def pay(self, yuan: int) -> None:
        """Deposit, or withdraw if negative."""
        kind = commands.Deposit if yuan > 0 else commands.Withdraw
        (moved, *_) = self.exchange.do(kind(self.account_id, abs(yuan) * YUAN))
        assert moved.amount_units == abs(yuan) * YUAN

    def settle(self) -> None:
        self.exchange.settle({"cu2701": 7_000})

    def curve(self) -> queries.EquityCurve:
        return queries.equity_curve(self.exchange.machine.accounts[self.account_id])


def parts(rate: Fraction) -> int:
    return round(rate * returns.ONE)


def test_a_days_return_is_time_weighted() -> None:
    """Gain 10 % on 100,000, deposit 890,000, then gain 5 % on 1,000,000: 1.1 * 1.05. The next day, withdraw half and
    lose a tenth of the rest.
    """
    trader = Trader()
    trader.earn(10_000)
    trader.pay(890_000)
    trader.earn(25_000)
    trader.earn(25_000)
    trader.settle()
    trader.pay(-550_000)
    trader.earn(-25_000)
    trader.earn(-25_000)
    trader.settle()
    curve = trader.curve()
    days = [Fraction(155, 1_000), Fraction(-1, 10)]
    assert [point.rate for point in curve.points] == [parts(day) for day in days]
    assert curve.rate == pytest.approx(parts(Fraction(1_155, 1_000) * Fraction(9, 10) - 1), abs=2)
    assert curve.drawdown_rate == parts(Fraction(1, 10))
    assert [point.drawdown_rate for point in curve.points] == [0, parts(Fraction(1, 10))]
    assert (curve.profit, curve.drawdown) == (10_000 * YUAN, 50_000 * YUAN)


@pytest.mark.parametrize("flows", [(900_000,), (-80_000,), (5, -5, 70_000)])
def test_cash_flows_alone_do_not_change_the_return(flows: tuple[int, ...]) -> None:
    trader = Trader()
    trader.earn(-10_000)
    trader.settle()
    before = trader.curve()
    for yuan in flows:
        trader.pay(yuan)
    trader.settle()
    after = trader.curve()
    assert (before.rate, before.drawdown_rate) == (parts(Fraction(-1, 10)), parts(Fraction(1, 10)))
    assert (after.rate, after.drawdown_rate, after.points[-1].rate) == (before.rate, before.drawdown_rate, 0)


def test_evicted_cash_flows_count_from_the_start_of_the_day() -> None:
    """An account retains its newest cash flows, so later days are unaffected."""
    trader = Trader()
    trader.earn(10_000)
    trader.pay(100_000)
    trader.settle()
    trader.earn(21_000)
    for _ in range(FUNDS_FLOWS_KEPT - 1):
        trader.pay(1)
    trader.settle()
    first, second = trader.curve().points
    assert first.rate == parts(Fraction(10_000, 200_000)), "one of its two flows is gone"
    assert second.rate == parts(Fraction(21_000, 210_000))


def test_a_total_loss_is_not_recovered_by_new_deposits() -> None:
    trader = Trader()
    trader.pay(-65_000)
    trader.earn(-35_000)
    trader.pay(100_000)
    trader.earn(10_000)
    trader.settle()
    assert (trader.curve().rate, trader.curve().drawdown_rate) == (-returns.ONE, returns.ONE)


def test_an_account_without_money_has_no_return() -> None:
    trader = Trader()
    trader.pay(-100_000)
    trader.settle()
    trader.settle()
    assert [point.rate for point in trader.curve().points] == [0, None]
