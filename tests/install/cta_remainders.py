"""A template's triggered stop in a thin book. `test_vnpy.py` runs this file with vn.py installed."""

import random

import pytest
from vnpy_ctastrategy import CtaTemplate

from qaexchange.backtest import backtest
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)
from tests.node.backtest.test_running import write

CALM = [14_000] * 10
FALLING = list(range(13_940, 13_700, -30))


def play(path, held, stopped, *, net=False, after_trigger=lambda template: None):
    """Buy `held` lots, and sell `stopped` with a stop. Return the result, and the stop's orders and trades."""
    orders = []
    trades = []

    class Protected(CtaTemplate):
        def on_init(self):
            self.is_protected = False
            self.stop_ids = []

        def on_tick(self, tick):
            if trades:
                after_trigger(self)
            elif self.pos < held:
                self.buy(14_100, min(5, held - self.pos))
            elif not self.is_protected:
                self.is_protected = True
                self.sell(13_950, stopped, stop=True, net=net)

        def on_stop_order(self, stop):
            self.stop_ids += stop.vt_orderids

        def on_order(self, order):
            if [order.vt_orderid] == self.stop_ids:
                orders.append((order.status.name, order.traded))

        def on_trade(self, trade):
            if [trade.vt_orderid] == self.stop_ids:
                trades.append(trade.volume)

    return backtest(Protected, path, cash=10**7), orders, trades


def sold(result, *offsets):
    fills = result.fills.filter(direction="SELL").select("offset", "volume").rows()
    return sum(volume for offset, volume in fills if offset in offsets)


@pytest.mark.parametrize("seed", range(8))
def test_a_triggered_stop_trades_all_its_lots_as_one_order(tmp_path, seed):
    """The price may recover, and the day may end, before the stop is done."""
    rng = random.Random(seed)
    held = rng.randint(11, 30)
    opened = rng.choice([0, 13])
    later = [rng.randrange(13_900, 14_000, 5) for _ in range(20)]
    day_end = rng.randrange(3)
    path = write(tmp_path / "a.csv", [*CALM, 13_940, *later[:day_end]], later[day_end:], lots=1)
    result, orders, trades = play(path, held, held + opened, net=bool(opened))
    assert sold(result, "CLOSETODAY", "CLOSEYESTERDAY") == held
    assert sold(result, "OPEN") == opened
    assert sum(trades) == held + opened
    assert [status for status, _ in orders] == ["PARTTRADED"] * (len(trades) - 1) + ["ALLTRADED"]


def test_a_cancel_ends_the_remainder(tmp_path):
    path = write(tmp_path / "a.csv", CALM + FALLING, lots=1)
    result, orders, _ = play(path, 20, 20, after_trigger=CtaTemplate.cancel_all)
    assert orders[-2:] == [("PARTTRADED", 5), ("CANCELLED", 5)]
    assert sold(result, "CLOSETODAY") == 5


def test_the_remainder_closes_what_another_order_has_left_and_then_ends(tmp_path):
    def sell_two(template):
        if template.pos == 7:
            template.sell(13_900, 2)

    path = write(tmp_path / "a.csv", CALM + FALLING, lots=1)
    result, orders, _ = play(path, 12, 12, after_trigger=sell_two)
    assert orders[-1] == ("CANCELLED", 10)
    assert sold(result, "CLOSETODAY") == 12
    assert len(result.orders.filter(status="Rejected")) == 1
