"""While a run waits for the history, its stops miss no tick. `vnpy/slow_history.py` checks templates."""

from functools import partial

import pytest

from qaexchange.strategy import Strategy
from qaexchange.strategy.listener import Listener
from qaexchange.websocket.wire import TickEvent
from tests.api.client.restarts.market import Products, month_of
from tests.api.client.restarts.test_delayed_rolls import NEW, WAIT, acting, holder, move

COPPER = month_of("cu", 0)


class Holder(Strategy):
    def on_start(self):
        for name in ("ru", COPPER):
            self.submit(name, "BUY", "OPEN", 3)
            self.submit_stop(name, "SELL", "CLOSE", 3, 970)


def flash(product, change):
    return partial(Products.flash, product=product, change=change)


@pytest.mark.parametrize("is_brief", [False, True])
@pytest.mark.parametrize(("product", "kept"), [("ru", COPPER), ("cu", NEW)])
def test_a_stop_sells_while_a_roll_waits_for_the_history(product, kept, is_brief):
    def check(market):
        assert market.held[month_of(product, 0), "BUY"] == 0

    def roll(market):
        market.rolls["ru"] += 1
        dip = [lambda _: market.move(product, -30), lambda _: market.move(product, 30)]
        market.during_query = [*([flash(product, -30)] if is_brief else dip), check]

    market = Products()
    market.start(Holder, ["ru", COPPER], *WAIT, roll, *WAIT)
    assert not market.during_query
    assert +market.held == {(kept, "BUY"): 3}


def test_the_tick_that_starts_a_slow_roll_triggers_a_stop():
    def roll(market):
        market.rolls["ru"] += 1
        market.move("ru", -30)
        market.during_query = [move(30)]

    market = Products()
    market.start(holder(3), ["ru"], *WAIT, roll, *WAIT)
    assert not +market.held


@pytest.mark.parametrize(("fall", "left"), [(29, 3), (30, 0)])
def test_a_stop_sees_a_tick_that_the_strategy_skips(fall, left):
    market = Products()
    market.start(holder(3), ["ru"], *WAIT, flash("ru", -fall), *WAIT)
    assert market.held.total() == left


def test_a_stop_does_not_see_the_ticks_before_the_fill_that_placed_it():
    class Buyer(Strategy):
        def on_start(self):
            self.submit("ru", "BUY", "OPEN", 3, 990)

        def on_fill(self, fill):
            self.submit_stop("ru", "BUY", "OPEN", 1, 1_020)

    def rise_and_fall(market):
        market.flash("ru", 30)
        market.move("ru", -10)

    market = Products()
    market.start(Buyer, ["ru"], *WAIT, rise_and_fall, *WAIT)
    assert market.held.total() == 3


def test_a_restored_stop_sells_while_the_run_looks_for_its_first_bar():
    market = Products()
    market.start(holder(3), ["ru"], *WAIT)
    market.during_query = [move(-30), move(30)]
    market.start(type("Holder", (holder(3),), {"on_start": lambda _: None, "on_bar": print}), ["ru"], *WAIT)
    assert not +market.held


async def test_the_listener_passes_on_every_tick_that_it_does_not_return():
    async def ticks(*indexes):
        blank = dict.fromkeys(TickEvent.__struct_fields__)
        for index in indexes:
            yield TickEvent(**blank | {"instrument_id": NEW, "log_index": index})

    skipped = []
    listener = Listener(None, [NEW], skipped.append)
    await listener._read(ticks(1, 2, 3))
    (newest,), _ = listener.wait()
    await listener._read(ticks(4))
    assert ([tick.log_index for tick in skipped], newest.log_index) == ([1, 2], 3)


@pytest.mark.parametrize("comes_back", [False, True])
@pytest.mark.parametrize(("change", "direction"), [(30, "BUY"), (-30, "SELL")])
def test_the_stop_that_was_reached_first_cancels_the_opposite_one(change, direction, comes_back):
    class Breakout(Strategy):
        def on_start(self):
            self.submit_stop(COPPER, "BUY", "OPEN", 1, 1_020)
            self.submit_stop(COPPER, "SELL", "OPEN", 1, 980)

        def on_fill(self, fill):
            self.cancel_all()

    def swing(market):
        market.flash("cu", change)
        (market.flash if comes_back else market.move)("cu", -change)

    market = Products()
    market.start(Breakout, [COPPER], *WAIT, swing, *WAIT)
    assert +market.held == {(COPPER, direction): 1}


def test_a_stop_loss_sees_a_skipped_tick_after_an_opposite_stop_has_traded():
    class Adder(holder(99)):
        def on_start(self):
            super().on_start()
            self.submit_stop("ru", "BUY", "OPEN", 1, 1_020)

    def swing(market):
        market.flash("ru", 30)
        market.flash("ru", -30)

    market = Products()
    market.start(Adder, ["ru"], *WAIT, swing, *WAIT)
    assert [trade.volume for trade in market.traded] == [4, 1, 3]


def test_a_stop_does_not_see_the_ticks_before_the_history_that_placed_it():
    def place(strategy):
        market.flash("ru", 30)
        strategy.history("ru", 1)
        strategy.submit_stop("ru", "BUY", "OPEN", 1, 1_020)

    actions = []
    market = Products()
    market.start(acting(actions), ["ru"], *WAIT, lambda _: actions.append(place), *WAIT)
    assert not actions
    assert market.held.total() == 3


def test_a_stop_loss_keeps_the_price_at_which_an_opposite_stop_went_first():
    class Adder(holder(99)):
        def on_start(self):
            super().on_start()
            self.submit_stop("ru", "BUY", "OPEN", 1, 1_020)

    def rebound_with_the_order(new, submit=Products.submit):
        order = submit(market, new)
        if new.volume == 1:
            market.move("ru", 30)
        return order

    def swing(_):
        market.flash("ru", 30)
        market.move("ru", -30)

    market = Products()
    market.submit = rebound_with_the_order
    market.start(Adder, ["ru"], *WAIT, swing, *WAIT)
    assert [trade.volume for trade in market.traded] == [4, 1, 3]


def test_opposite_stops_that_were_reached_during_a_bars_callback_fire_one_by_one():
    class Breakout(Strategy):
        def on_start(self):
            self.submit_stop(COPPER, "BUY", "OPEN", 1, 1_020)
            self.submit_stop(COPPER, "SELL", "OPEN", 1, 980)

        def on_fill(self, fill):
            self.cancel_all()

        def on_tick(self, tick):
            if swings:
                swings.clear()
                market.flash("cu", 30)
                market.flash("cu", -30)
                self.history(COPPER, 1)
                self._trader.fire_stops(self._trader.watches[COPPER])  # as it does after `on_bar`

    swings = []
    market = Products()
    market.start(Breakout, [COPPER], *WAIT, swings.append, *WAIT)
    assert +market.held == {(COPPER, "BUY"): 1}


@pytest.mark.parametrize("change", [30, -10])
def test_a_stop_loss_sees_the_tick_that_waits_for_an_overdue_stop(change):
    """The market has recovered when the run reads the price for the overdue stop."""

    class Adder(holder(99)):
        def on_start(self):
            super().on_start()
            self.submit_stop("ru", *(("BUY", "OPEN", 1, 1_020) if change > 0 else ("SELL", "CLOSE", 1, 990)))

    def rebound(*arguments, positions=Products.positions):
        if market.prices["ru"] < 1_000:
            market.move("ru", 30)
            market.index += 1
        return positions(market, *arguments)

    def swing(_):
        market.flash("ru", change)
        market.move("ru", -30)

    market = Products()
    market.positions = rebound
    market.start(Adder, ["ru"], *WAIT, swing, *WAIT)
    assert not +market.held
