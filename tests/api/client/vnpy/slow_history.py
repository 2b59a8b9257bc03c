"""A template's stop works while a roll waits for the history. `test_vnpy.py` runs this file with vn.py installed."""

from functools import partial

import pytest
from vnpy_ctastrategy import CtaTemplate

from tests.api.client.restarts.market import Products
from tests.api.client.restarts.test_delayed_rolls import NEW, WAIT, move
from tests.api.client.vnpy.cta_restarts import own_variables  # noqa: F401 (a fixture)


@pytest.mark.parametrize("adjust", [None, "difference"])
@pytest.mark.parametrize("is_brief", [False, True])
@pytest.mark.parametrize(("fall", "left"), [(29, 3), (30, 0)])
def test_a_stop_sells_while_a_roll_waits_for_the_history(fall, left, is_brief, adjust):
    class Holder(CtaTemplate):
        has_bought = False

        def on_init(self):
            pass

        def on_tick(self, tick):
            market.pos = self.pos
            if not self.has_bought:
                self.has_bought = True
                self.buy(1_000, 3)
                self.sell(970, 3, stop=True)

    def check(_):
        assert market.held.total() == left

    def roll(_):
        market.rolls["ru"] += 1
        dip = [partial(Products.flash, product="ru", change=-fall)] if is_brief else [move(-fall), move(fall)]
        market.during_query = [*dip, check]

    market = Products()
    market.start(Holder, ["ru"], *WAIT, roll, *WAIT, adjust=adjust)
    assert not market.during_query
    assert (market.held[NEW, "BUY"], market.held.total(), market.pos) == (left, left, left)
