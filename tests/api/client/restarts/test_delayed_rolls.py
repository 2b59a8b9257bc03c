"""While a roll waits, a closing stop protects the lots in the old month. `vnpy/roll_restarts.py` checks templates."""

from collections import Counter
from functools import partial
from types import SimpleNamespace as Body

import pytest

from qaexchange import errors
from qaexchange.requests import NewOrder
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


class Uneven(Products):
    """Each month can have a price of its own, or no bids. An order to sell trades at most `bid_lots`."""

    bid_lots = 1_000

    def __init__(self):
        super().__init__()
        self.premiums = Counter()
        self.without_bids = set()

    def price_of(self, month):
        return super().price_of(month) + self.premiums[month]

    def klines(self, name, **query):
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self, "premiums", Counter())  # the closes are from before the roll
            return super().klines(name, **query)

    def tick(self, name):
        tick = super().tick(name)
        if name in self.without_bids:
            vars(tick).update(bid_price=None, bid_volume=0)
        return tick

    def _match(self, order):
        if order.direction == "BUY":
            super()._match(order)
        elif order.instrument_id not in self.without_bids:
            volume = order.volume
            order.volume = min(volume, self.bid_lots)
            super()._match(order)
            if order.volume < volume:
                vars(order).update(volume=volume, status="Cancelled")


def acting(actions):
    """Return a holder of three lots, which takes the first of a list's actions at each tick."""

    class Actor(holder(99)):
        def on_tick(self, tick):
            if actions:
                actions.pop(0)(self)

    return Actor


def lock_and_roll(market):
    market.without_bids.add(OLD)
    market.rolls["ru"] += 1


def test_an_exit_by_target_takes_the_first_bid_in_the_old_month():
    def leave(_):
        actions.append(lambda strategy: strategy.target("ru", 0))

    def unlock(market):
        market.without_bids.clear()
        market.premiums[OLD] = -40

    actions = []
    market = Uneven()
    market.start(acting(actions), ["ru"], *WAIT, lock_and_roll, *WAIT, leave, *WAIT, unlock)
    assert not +market.held


def test_a_stop_closes_the_new_months_lots_while_the_old_month_has_no_bids():
    def add(_):
        actions.append(lambda strategy: strategy.submit("ru", "BUY", "OPEN", 1))

    actions = []
    market = Uneven()
    market.start(acting(actions), ["ru"], *WAIT, lock_and_roll, *WAIT, add, *WAIT, move(-30), *WAIT)
    assert ("BUY", NEW) in [(trade.direction, trade.instrument_id) for trade in market.traded]
    assert +market.held == {(OLD, "BUY"): 3}


def test_a_stop_cancels_an_exit_that_rests_in_the_old_month():
    def sell(strategy):
        assert strategy.submit("ru", "SELL", "CLOSE", 3, 1_200).instrument_id == OLD
        market.move("ru", -10)  # before the order arrives

    actions = []
    market = Uneven()
    steps = [*WAIT, suspend_and_roll, *WAIT, lambda _: actions.append(sell), resume, *WAIT]
    market.start(acting(actions), ["ru"], *steps, move(-30), *WAIT)
    assert not +market.held


@pytest.mark.parametrize("bid_lots", [1, 3])
@pytest.mark.parametrize("old_ticks_first", [False, True])
def test_a_stop_that_trails_the_new_month_does_not_end_an_ordinary_roll(old_ticks_first, bid_lots):
    """The new month opens 40 higher, and the old one does not."""

    def trail(strategy):
        strategy.modify(strategy.orders("ru")[-1], 1_210)

    def roll(market):
        market.rolls["ru"] += 1
        market.premiums[NEW] = 40
        market.bid_lots = bid_lots
        if old_ticks_first:
            market.suspended.add("ru")
        actions.append(trail)

    actions = []
    market = Uneven()
    market.start(acting(actions), ["ru"], *WAIT, roll, resume, *WAIT, *WAIT)
    assert +market.held == {(NEW, "BUY"): 3}


def test_a_stop_survives_two_more_rolls_after_an_interrupted_one():
    def submit(new):
        return market.kill() if new.offset == "OPEN" else Products.submit(market, new)

    market = Products()
    market.start(holder(3), ["ru"], *WAIT)
    market.rolls["ru"] = 1
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(market, "submit", submit)
        market.start(holder(3), ["ru"], *WAIT)
    assert not +market.held
    market.rolls["ru"] = 3
    market.start(holder(3), ["ru"], *WAIT)
    assert +market.held == {(month_of("ru", 3), "BUY"): 3}
    market.start(holder(3), ["ru"], move(-30), *WAIT)
    assert not +market.held


def beside_the_named_month(actions):
    """Return the steps that delay a roll, and then buy two lots of the old month by name, with a stop."""

    def buy(strategy):
        strategy.submit(OLD, "BUY", "OPEN", 2)
        strategy.submit_stop(OLD, "SELL", "CLOSE", 2, 900)

    return *WAIT, suspend_and_roll, *WAIT, lambda _: actions.append(buy), *WAIT


@pytest.mark.parametrize("has_second_stop", [False, True])
def test_a_products_stop_leaves_a_named_months_own_lots(has_second_stop):
    actions = [lambda strategy: strategy.submit_stop("ru", "SELL", "CLOSE", 3, 975)] if has_second_stop else []
    market = Products()
    market.start(acting(actions), ["ru", OLD], *beside_the_named_month(actions), move(-30), *WAIT, resume, *WAIT)
    assert +market.held == {(OLD, "BUY"): 2}


@pytest.mark.parametrize("restarts", [False, True])
def test_a_named_months_own_lots_stay_there_with_their_stop(restarts):
    def check(market):
        checked.append(+market.held)

    actions, checked = [], []
    market = Products()
    steps = beside_the_named_month(actions)
    if restarts:
        market.start(acting(actions), ["ru", OLD], *steps, Products.kill)
        steps = []
    market.start(acting(actions), ["ru", OLD], *steps, resume, *WAIT, check, move(-30), *WAIT, check, move(-70), *WAIT)
    assert checked == [{(OLD, "BUY"): 2, (NEW, "BUY"): 3}, {(OLD, "BUY"): 2}]
    assert not +market.held


def test_a_stop_survives_a_second_roll_while_its_lots_are_in_a_named_month():
    market = Products()
    market.start(holder(3), ["ru", OLD], *WAIT, suspend_and_roll, *WAIT)
    market.rolls["ru"] += 1
    market.start(holder(3), ["ru", OLD], resume, *WAIT, move(-30), *WAIT)
    assert not +market.held


@pytest.mark.parametrize(("name", "left"), [(OLD, {(NEW, "BUY"): 3}), ("ru", {(OLD, "BUY"): 2, (NEW, "BUY"): 1})])
def test_an_exit_during_a_roll_closes_the_lots_that_it_names(name, left):
    def sell(_):
        actions.append(lambda strategy: strategy.submit(name, "SELL", "CLOSE", 2))

    actions = []
    market = Products()
    market.start(acting(actions), ["ru", OLD], *beside_the_named_month(actions), sell, *WAIT, resume, *WAIT)
    assert +market.held == left


@pytest.mark.parametrize("lots", [1, 2, 3])
@pytest.mark.parametrize("fall", [0, 30])
def test_an_exit_at_the_tick_of_the_roll_or_a_stop_leaves_a_named_months_own_lots(fall, lots):
    def sell(_):
        actions.append(lambda strategy: strategy.submit("ru", "SELL", "CLOSE", lots))
        resume(market)
        market.move("ru", -fall)

    actions = []
    market = Products()
    market.start(acting(actions), ["ru", OLD], *beside_the_named_month(actions), sell, *WAIT)
    assert (market.held[OLD, "BUY"], market.held[NEW, "BUY"]) == (2, 0 if fall else 3 - lots)


@pytest.mark.parametrize("lots", [1, 2, 3])
def test_a_stop_counts_the_exit_that_the_strategy_has_just_sent_to_a_named_month(lots):
    def buy(_):
        actions.append(lambda strategy: strategy.submit(OLD, "BUY", "OPEN", 3))

    def sell(_):
        actions.append(lambda strategy: strategy.submit("ru", "SELL", "CLOSE", lots))
        market.move("ru", -30)

    actions = []
    market = Products()
    market.start(acting(actions), ["ru", OLD], *WAIT, suspend_and_roll, *WAIT, buy, *WAIT, sell, *WAIT, resume, *WAIT)
    assert +market.held == {(OLD, "BUY"): 3}


@pytest.mark.parametrize("lots", [1, 3])
def test_a_stop_cancels_the_products_exit_that_rests_in_a_named_month(lots):
    def sell(strategy):
        assert strategy.submit("ru", "SELL", "CLOSE", lots, 1_200).instrument_id == OLD
        market.move("ru", -10)  # before the order arrives

    def resume_and_sell(_):
        resume(market)
        actions.append(sell)

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), resume_and_sell, move(-30), move(60), *WAIT]
    market.start(acting(actions), ["ru", OLD], *steps)
    assert not actions
    assert +market.held == {(OLD, "BUY"): 2}


def trade_by_hand(market, direction, lots):
    offset = "OPEN" if direction == "BUY" else "CLOSE"
    market.submit(NewOrder("", OLD, direction, offset, lots, client_order_id="by-hand"))


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    ("direction", "lots", "staying", "rolled"),
    [("SELL", 1, 1, 3), ("SELL", 2, 0, 3), ("SELL", 4, 0, 1), ("BUY", 1, 3, 3)],
)
def test_a_manual_trade_changes_a_named_months_own_lots_first(direction, lots, staying, rolled, restarts):
    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), lambda _: trade_by_hand(market, direction, lots)]
    if restarts:
        market.start(acting(actions), ["ru", OLD], *steps[:-1], Products.kill)
        trade_by_hand(market, direction, lots)
        steps = []
    market.start(acting(actions), ["ru", OLD], *steps, resume, *WAIT)
    assert (market.held[OLD, "BUY"], market.held[NEW, "BUY"]) == (staying, rolled)


def test_a_named_months_take_profit_that_fills_while_the_run_is_down_leaves_the_products_lots_their_stop():
    def take_profit(_):
        actions.append(lambda strategy: strategy.submit(OLD, "SELL", "CLOSE", 2, 1_010))

    actions = []
    market = Products()
    market.start(acting(actions), ["ru", OLD], *beside_the_named_month(actions), take_profit, *WAIT, Products.kill)
    market.move("ru", 10)
    market.start(acting(actions), ["ru", OLD], resume, *WAIT, move(-40), *WAIT)
    assert not +market.held


@pytest.mark.parametrize(("cause", "rolled"), [("roll", 3), ("stop", 0), ("exit", 2)])
def test_the_products_last_order_before_a_kill_leaves_a_named_months_own_lots(cause, rolled):
    def submit(new):
        Products.submit(market, new)
        market.kill()

    def sell(_):
        actions.append(lambda strategy: strategy.submit("ru", "SELL", "CLOSE", 1))

    def arm(_):
        market.patch.setattr(market, "submit", submit)

    actions = []
    market = Products()
    last_step = {"roll": resume, "stop": move(-30), "exit": sell}[cause]
    market.start(acting(actions), ["ru", OLD], *beside_the_named_month(actions), arm, last_step, *WAIT)
    assert market.held[OLD, "BUY"] < 5
    market.start(type("Actor", (Strategy,), {"on_start": lambda _: None}), ["ru", OLD], resume, *WAIT)
    assert (market.held[OLD, "BUY"], market.held[NEW, "BUY"]) == (2, rolled)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    ("directions", "staying", "rolled"), [(("SELL", "BUY"), 4, 1), (("BUY", "SELL"), 2, 3)], ids=["sell", "buy"]
)
def test_manual_trades_in_a_named_month_count_in_their_order(directions, staying, rolled, restarts):
    def trade(_):
        for direction in directions:
            trade_by_hand(market, direction, 4)

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), trade]
    if restarts:
        market.start(acting(actions), ["ru", OLD], *steps[:-1], Products.kill)
        trade(market)
        steps = []
    market.start(acting(actions), ["ru", OLD], *steps, resume, *WAIT)
    assert (market.held[OLD, "BUY"], market.held[NEW, "BUY"]) == (staying, rolled)


def resting_exit(actions, market, lots):
    """Return the steps that leave an exit of the product in the old month, 10 above the market."""

    def tick(name):
        """The new month has a bid again, but still nothing to buy."""
        found = Products.tick(market, name)
        found.bid_price, found.bid_volume = found.last_price, 9
        return found

    def sell(strategy):
        assert strategy.submit("ru", "SELL", "CLOSE", lots, 1_200).instrument_id == OLD
        market.move("ru", -10)  # before the order arrives

    return lambda _: market.patch.setattr(market, "tick", tick), *WAIT, lambda _: actions.append(sell), *WAIT


@pytest.mark.parametrize(("price", "rise", "staying", "rolled"), [(995, 5, 0, 3), (1_010, 10, 2, 2)])
def test_a_restart_tells_the_products_exit_from_a_named_months_take_profit(price, rise, staying, rolled):
    def take_profit(_):
        actions.append(lambda strategy: strategy.submit(OLD, "SELL", "CLOSE", 2, price))

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 1), take_profit, *WAIT]
    market.start(acting(actions), ["ru", OLD], *steps, Products.kill)
    assert len(market.orders().items) == 2
    market.move("ru", rise)
    market.start(acting(actions), ["ru", OLD], resume, *WAIT)
    assert (market.held[OLD, "BUY"], market.held[NEW, "BUY"]) == (staying, rolled)


def test_a_restart_does_not_count_an_exit_that_was_never_sent():
    def submit(new):
        Products.submit(market, new)
        market.kill()

    def sell(strategy):
        market.patch.setattr(market, "submit", submit)
        strategy.submit(OLD, "SELL", "CLOSE", 2)
        strategy.submit("ru", "SELL", "CLOSE", 1)

    actions = []
    market = Products()
    market.start(acting(actions), ["ru", OLD], *beside_the_named_month(actions), lambda _: actions.append(sell), *WAIT)
    market.start(acting(actions), ["ru", OLD], resume, *WAIT)
    assert +market.held == {(NEW, "BUY"): 3}


def fill_before_cancels(market, patch):
    """Let the product's resting exit fill just before its cancel arrives."""

    def cancel(account_id, order_id, **_):
        fall = 1_000 - market.price_of(OLD)
        market.move("ru", fall)
        market.move("ru", -fall)
        if market.resting[order_id].alive:
            Products.cancel(market, account_id, order_id)

    patch.setattr(market, "cancel", cancel)


@pytest.mark.parametrize("lots", [1, 2, 3])
@pytest.mark.parametrize("fills_first", [False, True])
def test_a_stop_takes_the_lots_of_an_exit_once_its_cancel_is_confirmed(fills_first, lots):
    def fall(_):
        if fills_first:
            fill_before_cancels(market, market.patch)
        market.move("ru", -20)

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, lots)]
    market.start(acting(actions), ["ru", OLD], *steps, fall, move(20), resume, *WAIT)
    assert +market.held == {(OLD, "BUY"): 2}


def test_an_exit_that_fills_as_a_restart_cancels_it_stays_the_products():
    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 1)]
    market.start(acting(actions), ["ru", OLD], *steps, Products.kill)
    with pytest.MonkeyPatch.context() as patch:
        fill_before_cancels(market, patch)
        market.start(acting(actions), ["ru", OLD], resume, *WAIT)
    assert (market.held[OLD, "BUY"], market.held[NEW, "BUY"]) == (2, 2)


def test_an_exit_that_replaces_a_cancelled_one_does_not_wait_for_the_roll():
    def replace(strategy):
        strategy.cancel_all("ru")
        strategy.submit("ru", "SELL", "CLOSE", 3)

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 2), lambda _: actions.append(replace)]
    market.start(acting(actions), ["ru", OLD], *steps, *WAIT)
    assert +market.held == {(OLD, "BUY"): 2}


def resting(market):
    return [(order.instrument_id, order.volume, order.price) for order in market.orders().items]


def queue(actions, action):
    """Return a step that gives the strategy an action for its next tick."""
    return lambda _: actions.append(action)


def own_take_profit(strategy):
    strategy.submit(OLD, "SELL", "CLOSE", 2, 1_050)


def replace_exit(strategy):
    for order in strategy.orders("ru"):
        if order.status != "Waiting":
            strategy.cancel(order)
    strategy.submit("ru", "SELL", "CLOSE", 3)


def reject_cancels(market):
    """Reject all cancels, as the last minute of an auction does. Return the list of their order ids."""
    order_ids = []

    def cancel(_, order_id, **__):
        order_ids.append(order_id)
        raise errors.Rejected("this phase takes no cancels", code=4005)

    market.patch.setattr(market, "cancel", cancel)
    return order_ids


def accept_cancels(market):
    market.patch.setattr(market, "cancel", partial(Products.cancel, market))


@pytest.mark.parametrize("restarts", [1, 2])
def test_a_restart_keeps_a_named_months_own_orders_and_cancels_the_products(restarts):
    def check(_):
        seen.append(resting(market))

    actions, seen = [], []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 1), queue(actions, own_take_profit)]
    market.start(acting(actions), ["ru", OLD], *steps, *WAIT, Products.kill)
    for _ in range(restarts):
        market.start(acting(actions), ["ru", OLD], *WAIT, check, Products.kill)
    market.start(acting(actions), ["ru", OLD], resume, *WAIT, check, move(60), *WAIT)
    assert seen == [[(OLD, 2, 1_050)]] * (restarts + 1)
    assert +market.held == {(NEW, "BUY"): 3}


def test_a_roll_that_came_while_the_run_was_down_cancels_the_orders_in_a_named_month():
    actions, seen = [], []
    market = Products()
    market.start(acting(actions), ["ru", OLD], *WAIT, queue(actions, own_take_profit), *WAIT, Products.kill)
    suspend_and_roll(market)
    market.start(acting(actions), ["ru", OLD], *WAIT, lambda _: seen.append(resting(market)))
    assert seen == [[]]


@pytest.mark.parametrize("recovers", [False, True])
@pytest.mark.parametrize("has_cancelled", [False, True])
def test_a_rejected_cancel_does_not_block_a_stop(has_cancelled, recovers):
    def cancel(strategy):
        if has_cancelled:
            strategy.cancel(next(order for order in strategy.orders() if order.status == "Accepted"))

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 3), reject_cancels]
    steps += [queue(actions, cancel), move(-20), move(20 if recovers else 0), accept_cancels]
    market.start(acting(actions), ["ru", OLD], *steps, *WAIT)
    assert +market.held == {(OLD, "BUY"): 2}


@pytest.mark.parametrize("has_cancelled", [False, True])
def test_a_rejected_cancel_of_a_take_profit_does_not_block_a_stop_without_a_roll(has_cancelled):
    def cancel(strategy):
        if has_cancelled:
            strategy.cancel(next(order for order in strategy.orders() if order.status == "Accepted"))

    actions = []
    market = Products()
    steps = [*WAIT, queue(actions, lambda strategy: strategy.submit("ru", "SELL", "CLOSE", 3, 1_050)), *WAIT]
    steps += [reject_cancels, queue(actions, cancel), move(-40), accept_cancels]
    with pytest.MonkeyPatch.context() as market.patch:
        market.start(acting(actions), ["ru"], *steps, *WAIT, *WAIT)
    assert not +market.held


def test_a_rejected_cancel_of_a_take_profit_does_not_block_a_roll():
    def roll(market):
        market.rolls["ru"] += 1

    actions = []
    market = Products()
    steps = [*WAIT, queue(actions, lambda strategy: strategy.submit("ru", "SELL", "CLOSE", 3, 1_050)), *WAIT]
    with pytest.MonkeyPatch.context() as market.patch:
        market.start(acting(actions), ["ru"], *steps, reject_cancels, roll, *WAIT, accept_cancels, *WAIT, *WAIT)
    assert +market.held == {(NEW, "BUY"): 3}


def test_a_rejected_cancel_at_a_restart_does_not_block_the_roll():
    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 3)]
    market.start(acting(actions), ["ru", OLD], *steps, Products.kill)
    with pytest.MonkeyPatch.context() as market.patch:
        reject_cancels(market)
        market.start(acting(actions), ["ru", OLD], accept_cancels, resume, *WAIT, *WAIT)
    assert +market.held == {(OLD, "BUY"): 2, (NEW, "BUY"): 3}


def test_a_stop_does_not_repeat_a_rejected_cancel_at_every_tick():
    def stop_the_clock(_):
        tick, time_ns = market.tick, market.tick(OLD).time_ns
        market.patch.setattr(market, "tick", lambda name: Body(**vars(tick(name)) | {"time_ns": time_ns}))
        cancels.append(reject_cancels(market))

    actions, cancels = [], []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 3), stop_the_clock, move(-20)]
    market.start(acting(actions), ["ru", OLD], *steps, *WAIT, *WAIT, Products.kill)
    assert len(cancels[0]) == 1


@pytest.mark.parametrize(("lots", "outcome"), [(1, ("Filled", 2)), (2, ("Filled", 1)), (3, ("Cancelled", 0))])
def test_a_replacement_closes_only_the_lots_that_the_cancelled_exit_has_left(lots, outcome, capsys):
    def replace(strategy):
        fill_before_cancels(market, market.patch)
        strategy.cancel_all("ru")
        replacements.append(strategy.submit("ru", "SELL", "CLOSE", 3))

    actions, replacements = [], []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, lots), queue(actions, replace)]
    market.start(acting(actions), ["ru", OLD], *steps, *WAIT)
    assert +market.held == {(OLD, "BUY"): 2}
    assert [(order.status, order.filled_volume) for order in replacements] == [outcome]
    assert (f"reduced an exit from 3 to {3 - lots} lots" in capsys.readouterr().out) == (lots < 3)


@pytest.mark.parametrize("times", [1, 3])
@pytest.mark.parametrize("resumes", [False, True])
def test_a_replacement_outlasts_a_rejected_cancel(resumes, times):
    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 2), reject_cancels]
    steps += [queue(actions, replace_exit)] * times + [resume] * resumes
    market.start(acting(actions), ["ru", OLD], *steps, *WAIT, accept_cancels, *WAIT)
    assert +market.held == {(OLD, "BUY"): 2}


def test_a_restart_does_not_take_a_named_months_order_for_a_held_replacement():
    def sell(strategy):
        kill_after_next_order(market)
        strategy.submit(OLD, "SELL", "CLOSE", 2)

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 2), reject_cancels]
    market.start(acting(actions), ["ru", OLD], *steps, queue(actions, replace_exit), queue(actions, sell), *WAIT)
    market.start(acting(actions), ["ru", OLD], resume, *WAIT)
    assert +market.held == {(NEW, "BUY"): 3}


def kill_after_next_order(market):
    def submit(new):
        Products.submit(market, new)
        market.kill()

    market.patch.setattr(market, "submit", submit)


@pytest.mark.parametrize(("name", "price", "left"), [("ru", 1_170, {}), (OLD, 970, {(NEW, "BUY"): 1})])
def test_a_triggered_stop_is_restored_without_the_other_positions_trades(name, price, left):
    """The run is killed before the stop's order leaves. Then the other position's resting order fills."""

    def place(strategy):
        strategy.cancel_all("ru")
        strategy.submit_stop(name, "SELL", "CLOSE", 3 if name == "ru" else 2, price)
        if name == "ru":
            own_take_profit(strategy)

    def fall(_):
        market.patch.setattr(market, "submit", lambda _: market.kill())
        market.move("ru", -30)

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), queue(actions, place), *WAIT]
    if name == OLD:
        steps += resting_exit(actions, market, 2)
    market.start(acting(actions), ["ru", OLD], *steps, fall, *WAIT)
    market.move("ru", 90)
    assert market.held[OLD, "BUY"] == 3
    idle = type("Actor", (Strategy,), {"on_start": lambda _: None})
    market.start(idle, ["ru", OLD], *WAIT, move(-90), *WAIT, resume, *WAIT)
    assert +market.held == left


def test_a_products_orders_include_its_exit_in_a_named_month():
    def look(strategy):
        seen.extend((order.instrument_id, order.volume) for order in strategy.orders("ru"))

    actions, seen = [], []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 1), queue(actions, own_take_profit)]
    market.start(acting(actions), ["ru", OLD], *steps, queue(actions, look), *WAIT)
    assert seen == [(OLD, 1), (NEW, 99)]


def test_an_exit_in_a_named_month_stays_the_products_through_a_second_roll():
    def roll(_):
        market.rolls["ru"] += 1

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 2), roll, *WAIT, move(10)]
    market.start(acting(actions), ["ru", OLD], *steps, resume, *WAIT, *WAIT)
    assert +market.held == {(OLD, "BUY"): 2, (month_of("ru", 2), "BUY"): 1}


@pytest.mark.parametrize(("asked", "lots"), [(3, 3), (4, 1), (5, 1)])
def test_an_exit_in_a_named_month_grows_only_to_the_products_lots(asked, lots, capsys):
    def modify(change):
        market.resting[change.order_id].volume = change.volume

    def grow(strategy):
        market.patch.setattr(market, "modify", modify, raising=False)
        strategy.modify(next(order for order in strategy.orders() if order.status == "Accepted"), volume=asked)

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 1), queue(actions, grow)]
    market.start(acting(actions), ["ru", OLD], *steps, move(10), *WAIT)
    assert +market.held == {(OLD, "BUY"): 5 - lots}
    rejection = f"cannot grow to {asked} lots, because the product has only 3 for it in {OLD}"
    assert (rejection in capsys.readouterr().out) == (lots != asked)


def test_a_named_months_take_profit_does_not_end_the_products_target():
    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), queue(actions, own_take_profit)]
    steps += [queue(actions, lambda strategy: strategy.target("ru", 4)), move(50)]
    market.start(acting(actions), ["ru", OLD], *steps, resume, *WAIT, *WAIT)
    assert +market.held == {(NEW, "BUY"): 4}


def test_a_named_months_stop_cancels_its_own_take_profit_and_not_the_products_exit():
    def protect(strategy):
        own_take_profit(strategy)
        strategy.submit_stop(OLD, "SELL", "CLOSE", 2, 980)

    actions, seen = [], []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 3), queue(actions, protect), move(-10)]
    market.start(acting(actions), ["ru", OLD], *steps, *WAIT, lambda _: seen.append(resting(market)))
    assert seen == [[(OLD, 3, 1_000)]]
    assert +market.held == {(OLD, "BUY"): 3}


@pytest.mark.parametrize("order", [("SELL", "CLOSE", 3, 1_050), ("BUY", "OPEN", 1, 950)], ids=["exit", "entry"])
def test_a_restart_repeats_the_rolls_cancel_in_a_named_month(order):
    actions, seen = [], []
    market = Products()
    steps = [*WAIT, queue(actions, lambda strategy: strategy.submit("ru", *order)), *WAIT]
    market.start(acting(actions), ["ru", OLD], *steps, reject_cancels, suspend_and_roll, *WAIT, Products.kill)
    assert len(resting(market)) == 1
    market.start(acting(actions), ["ru", OLD], resume, *WAIT, lambda _: seen.append(resting(market)))
    assert +market.held == {(NEW, "BUY"): 3}
    assert seen == [[]]


def test_a_restart_does_not_take_a_named_months_order_for_the_replacement_that_it_has_overtaken():
    def sell(strategy):
        kill_after_next_order(market)
        replace_exit(strategy)
        strategy.submit(OLD, "SELL", "CLOSE", 2)

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), *resting_exit(actions, market, 2), queue(actions, sell)]
    market.start(acting(actions), ["ru", OLD], *steps, *WAIT)
    assert market.held[OLD, "BUY"] == 3
    market.start(acting(actions), ["ru", OLD], resume, *WAIT)
    assert +market.held == {(NEW, "BUY"): 3}


def target_old(lots):
    return lambda strategy: strategy.target(OLD, lots)


@pytest.mark.parametrize("stops", [False, True])
@pytest.mark.parametrize("lots", [0, 1, 2, 4, 5, 7])
def test_a_named_months_target_trades_only_its_own_lots_during_a_delayed_roll(lots, stops):
    def look(strategy):
        seen.append((market.held[OLD, "BUY"], strategy.position(OLD), strategy.position("ru")))

    actions, seen = [], []
    market = Products()
    steps = [*beside_the_named_month(actions), queue(actions, target_old(lots)), *WAIT, queue(actions, look)]
    steps += [move(-30), move(30)] * stops
    market.start(acting(actions), ["ru", OLD], *steps, resume, *WAIT)
    assert seen == [(lots + 3, lots, 3)]
    assert (market.held[OLD, "BUY"], market.held[NEW, "BUY"]) == (lots, 0 if stops else 3)


def test_a_named_months_target_on_the_other_side_waits_for_the_roll():
    actions, seen = [], []
    market = Products()
    steps = [*beside_the_named_month(actions), queue(actions, target_old(-1)), *WAIT]
    market.start(acting(actions), ["ru", OLD], *steps, lambda _: seen.append(+market.held), resume, *WAIT)
    assert seen == [{(OLD, "BUY"): 3}]
    assert +market.held == {(OLD, "SELL"): 1, (NEW, "BUY"): 3}


def test_a_named_months_rejected_target_does_not_block_the_roll():
    def submit(new):
        if (new.instrument_id, new.offset) == (OLD, "OPEN"):
            raise errors.Rejected("not enough money")
        return Products.submit(market, new)

    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), lambda _: market.patch.setattr(market, "submit", submit)]
    market.start(acting(actions), ["ru", OLD], *steps, queue(actions, target_old(4)), *WAIT, resume, *WAIT)
    assert +market.held == {(OLD, "BUY"): 2, (NEW, "BUY"): 3}


@pytest.mark.parametrize("lots", [0, 4])
def test_a_restart_does_not_take_the_order_of_a_named_months_target_for_the_roll(lots):
    actions = []
    market = Products()
    steps = [*beside_the_named_month(actions), kill_after_next_order, queue(actions, target_old(lots))]
    market.start(acting(actions), ["ru", OLD], *steps, *WAIT)
    assert market.held[OLD, "BUY"] == lots + 3
    market.start(acting(actions), ["ru", OLD], resume, *WAIT)
    assert (market.held[OLD, "BUY"], market.held[NEW, "BUY"]) == (lots, 3)
