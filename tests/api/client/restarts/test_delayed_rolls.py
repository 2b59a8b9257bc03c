"""While a roll waits, a closing stop protects the lots in the old month. `vnpy/roll_restarts.py` checks templates."""

import pytest

from qaexchange.strategy import Strategy
from tests.api.client.restarts.market import Products, month_of

OLD = month_of("ru", 0)
NEW = month_of("ru", 1)
WAIT = [lambda _: None] * 3


def suspend_and_roll(market):
    market.suspended.add("ru")
    market.rolls["ru"] += 1


def resume(market):
    market.suspended.clear()


def move(change):
    return lambda market: market.move("ru", change)


def holder(stopped_lots):
    class Holder(Strategy):
        def on_start(self):
            if not self.position("ru"):
                self.submit("ru", "BUY", "OPEN", 3)
                self.submit_stop("ru", "SELL", "CLOSE", stopped_lots, 970)

    return Holder


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(("fall", "stopped_lots", "left"), [(29, 3, 3), (30, 3, 0), (40, 2, 1)])
def test_a_stop_closes_the_old_month_and_only_the_other_lots_roll(restarts, fall, stopped_lots, left):
    def check(market):
        assert market.held[OLD, "BUY"] == left

    market = Products()
    steps = [*WAIT, suspend_and_roll, *WAIT]
    if restarts:
        market.start(holder(stopped_lots), ["ru"], *steps, Products.kill)
        steps = []
    market.start(holder(stopped_lots), ["ru"], *steps, move(-fall), *WAIT, check, move(fall), resume, *WAIT)
    assert (market.held[OLD, "BUY"], market.held[NEW, "BUY"]) == (0, left)


def test_a_stop_survives_a_second_roll_while_the_run_is_down():
    market = Products()
    market.start(holder(3), ["ru"], *WAIT, suspend_and_roll, *WAIT)
    market.rolls["ru"] += 1
    market.start(holder(3), ["ru"], *WAIT, move(-30), *WAIT)
    assert not +market.held


def test_a_saved_stop_says_that_its_contract_has_expired(capsys):
    market = Products()
    market.start(holder(3), ["ru"], *WAIT)
    market.sell(3)
    vars(market.traded[0]).update(instrument_id=OLD, trade_id="E1", trade_time_ns=2**62)
    market.held.clear()
    market.rolls["ru"] += 1
    market.start(holder(3), ["ru"])
    assert f"dropped the saved stop SELL 3 {OLD} at 970: its contract has expired" in capsys.readouterr().out
