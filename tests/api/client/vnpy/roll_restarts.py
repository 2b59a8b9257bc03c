"""A template that restarts at any point of a roll. `test_vnpy.py` runs this file with vn.py installed.

The account's trades say what is right: `pos` is what its own orders add up to, and those lots roll and keep their stop.
"""

import json
import random
from collections import Counter
from functools import partial

import pytest
from vnpy.trader.constant import Direction, Offset
from vnpy_ctastrategy import CtaTemplate
from vnpy_portfoliostrategy import StrategyTemplate

from tests.api.client.test_current_terms import Limited, no_timers  # noqa: F401 (a fixture)
from tests.api.client.test_roll_restarts import CLOSED, NEW, OLD, WHOLE_ROLL, TwoMonths, interrupted_rolls
from tests.api.client.vnpy.cta_restarts import own_variables  # noqa: F401 (a fixture)


def template(market, sign, action):
    """Return a template that opens five lots with a stop, and takes an action once its roll has closed some."""
    opening, closing = (Direction.LONG, Direction.SHORT)[::sign]
    actions = {
        "add": (opening, Offset.OPEN, 100, 1),
        "exit": (closing, Offset.CLOSE, 100, 1),
        "reverse": (closing, Offset.OPEN, 100, 2),
    }

    class Holder(CtaTemplate):
        variables = ["entry"]  # noqa: RUF012 (vn.py needs a list)
        entry = 0

        def on_init(self):
            pass

        def on_start(self):
            market.restored = self.pos, self.entry

        def on_tick(self, tick):
            market.pos = self.pos
            if tick.last_price == 101:
                self.entry = 101
                self.send_order(opening, Offset.OPEN, 101, 5)
                self.send_order(closing, Offset.CLOSE, 100 - 10 * sign, 6, stop=True)
            elif market.may_act and action and any(order.is_roll for order in market.resting.values()):
                market.may_act = False
                self.send_order(*actions[action])

    return Holder


def begin(sign=1, action="", manual=0):
    market = TwoMonths()
    market.may_act = True
    run = partial(market.run, template(market, sign, action))
    run(101)
    market.trade(OLD, "BUY" if sign > 0 else "SELL", "OPEN", manual)
    return market, run


def check_restart(market, run, sign, manual=0, *, lots=None):
    market.may_act = False
    lots = market.unrolled() if lots is None else lots
    own_side = lots * sign + market.held[OLD, -sign] + market.held[NEW, -sign]
    run(*[100] * 8)
    assert market.restored == (lots, 101)
    assert (market.held[OLD, sign], market.held[NEW, sign], market.pos) == (manual, own_side, lots)
    run(*[100 - 10 * sign] * 4)
    assert market.restored == (lots, 101)
    assert market.net(NEW) * sign == market.pos * sign == min(lots * sign, 0)


@pytest.mark.parametrize(
    ("sign", "action", "manual"),
    [(1, "", 0), (-1, "", 2), (-1, "add", 0), (1, "add", 2), (1, "exit", 0), (1, "reverse", 0)],
)
def test_a_restart_at_every_point_of_a_roll(sign, action, manual, capsys):
    seen = set()
    for market, run in interrupted_rolls(partial(begin, sign, action, manual)):
        seen.add((market.net(OLD), market.net(NEW)))
        capsys.readouterr()
        check_restart(market, run, sign, manual)
        assert CLOSED not in capsys.readouterr().out
    assert len(seen) >= 6


@pytest.mark.parametrize("seed", range(40))
def test_many_restarts_during_one_roll(seed):
    dice = random.Random(seed)
    sign = dice.choice([1, -1])
    manual = dice.choice([0, 2])
    market, run = begin(sign, dice.choice(["", "add", "exit", "reverse"]), manual)
    market.settle()
    for _ in range(5):
        market.depth = dice.randint(0, 2)
        run(*[100] * dice.randint(1, 3), kill_at=dice.randint(1, 20))
    market.depth = 2
    check_restart(market, run, sign, manual)


@pytest.mark.parametrize("action", ["", "add"])
def test_a_stop_that_triggers_right_after_the_restart_closes_both_months(action):
    for market, run in interrupted_rolls(partial(begin, 1, action)):
        market.may_act = False
        run(*[90] * 9)
        assert (+market.held, market.pos) == ({}, 0)


def test_a_portfolios_pos_and_target_outlast_a_restart_during_a_roll():
    class Basket(StrategyTemplate):
        def on_init(self):
            pass

        def on_bars(self, bars):
            pass

        def on_tick(self, tick):
            if tick.last_price == 101:
                self.set_target(tick.vt_symbol, 5)
                self.buy(tick.vt_symbol, 101, 5)
            seen.append((self.get_pos(tick.vt_symbol), self.get_target(tick.vt_symbol)))

    def begin_basket():
        market = TwoMonths()
        market.run(Basket, 101)
        return market, partial(market.run, Basket)

    seen = []
    for market, run in interrupted_rolls(begin_basket):
        seen.clear()
        run(*[100] * 8)
        assert set(seen) == {(5, 5)}
        assert (market.net(OLD), market.net(NEW)) == (0, 5)


def test_a_kill_between_two_fills_counts_the_rolls_fill_once():
    """The template saves at its own fill, when the roll has already counted a later one."""
    for kill_at in range(1, 4):
        market, run = begin()

        def fill_both(market, kill_at=kill_at):
            own, rolling = market.resting["O1"], market.resting["O2"]
            for order in (own, rolling):
                market.trade(order.instrument_id, order.direction, order.offset, 1, order.order_id)
                vars(order).update(filled_volume=1, alive=False, status="Cancelled")
            market.kill_at = kill_at

        def rest(new, market=market):
            order = TwoMonths.submit(market, new)
            vars(order).update(alive=True, status="Accepted")
            return order

        kind = template(market, 1, "")
        kind.on_tick = lambda self, _, market=market: len(market.resting) == 1 and self.buy(100, 1)
        market.settle()
        market.depth = 0
        market.submit = rest
        market.run(kind, 100, fill_both, 100)
        assert (market.net(OLD), market.net(NEW)) == (4, 1)
        del market.submit
        market.depth = 2
        check_restart(market, run, 1)


def test_a_restart_after_the_new_month_was_rejected():
    for ticks in range(1, len(WHOLE_ROLL)):
        market, run = begin()
        market.rejects_openings = True
        run(*WHOLE_ROLL[:ticks])
        market.rejects_openings = False
        check_restart(market, run, 1, lots=5 if market.net(OLD) else 0)


def test_the_files_of_0_18_0_leave_no_lots_behind(tmp_path):
    for market, run in interrupted_rolls(begin):
        (path,) = tmp_path.rglob(f"Holder-A1-{market.user.created_at_ns:x}-*.json")
        saved = json.loads(path.read_text())
        saved["legs"] = [{"contract": saved["legs"][0]["contract"], "scale": None, "scaled_ns": 0}]
        path.write_text(json.dumps(saved))
        lots = market.net()
        is_known = market.net(OLD) or lots == 5  # such a file does not say how many lots the new month has opened
        run(*[100] * 8)
        assert (market.restored[0], market.net(OLD), market.net(NEW)) == (lots, 0, lots)
        assert market.restored[1] == 101 or not is_known
        run(*[90] * 4)
        assert not +market.held


@pytest.mark.usefixtures("no_timers")
@pytest.mark.parametrize("rolls", [False, True])
@pytest.mark.parametrize("seed", range(8))
def test_a_templates_roll_and_stop_follow_lowered_lot_limits(seed, rolls):
    class Holder(CtaTemplate):
        def on_init(self):
            pass

        def on_tick(self, tick):
            if tick.last_price == 105:
                self.buy(105, 9)
                self.sell(90, 9, stop=True)

    def lower(_):
        market.lower_limits(dice)

    dice = random.Random(seed)
    market = Limited()
    held = []
    roll = [Limited.roll, 100, 100] if rolls else []
    market.run(Holder, 105, 100, lower, *roll, lambda _: held.append(market.net(market.main)), lower, *[90] * 10)
    assert (held, +market.held) == ([9], {})


def test_a_manual_close_is_not_blamed_on_the_roll(capsys):
    market, run = begin()
    market.trade(OLD, "SELL", "CLOSE", 3)
    market.settle()
    run(100)
    printed = capsys.readouterr().out
    assert "is 2 instead of 5, because lots were closed outside this run" in printed
    assert "its roll" not in printed
    assert "at 90; it closes at most the lots that are held" in printed


class Suspended(TwoMonths):
    """The new month has no quotes until `resume`."""

    is_suspended = True

    def resume(self):
        self.is_suspended = False
        self.price = 100

    def tick(self, name):
        tick = super().tick(name)
        if name == NEW and self.is_suspended:
            vars(tick).update(bid_price=None, ask_price=None, bid_volume=0, ask_volume=0, volume=0)
        return tick


@pytest.mark.parametrize("restarts", [False, True])
def test_a_stop_closes_the_old_month_while_the_roll_waits(restarts):
    class Holder(CtaTemplate):
        def on_init(self):
            pass

        def on_tick(self, tick):
            market.pos = self.pos
            if tick.last_price == 101:
                self.buy(101, 5)
                self.sell(90, 5, stop=True)

    def check(_):
        assert not +market.held

    market = Suspended()
    steps = [101, Suspended.settle, 100]  # from then on, an order fills only two lots
    if restarts:
        market.run(Holder, *steps)
        steps = []
    market.run(Holder, *steps, *[90] * 4, check, Suspended.resume, *[100] * 4, check)
    assert market.pos == 0


@pytest.mark.parametrize("manual", [0, 2])
def test_a_stop_for_all_lots_closes_the_rest_of_a_partly_closed_month(manual):
    class Holder(CtaTemplate):
        def on_init(self):
            pass

        def on_tick(self, tick):
            market.pos = self.pos
            if tick.last_price == 101:
                self.buy(101, 5)
                self.sell(90, 5, stop=True)

    def check(_):
        assert +market.held == +Counter({(OLD, 1): manual})

    market = Suspended()
    market.is_suspended = False
    market.run(Holder, 101)
    market.trade(OLD, "BUY", "OPEN", manual)
    market.run(Holder, Suspended.settle)
    assert +market.held == {(OLD, 1): 3 + manual}
    market.is_suspended = True
    market.depth = 5
    market.run(Holder, *[90] * 4, check, Suspended.resume, *[100] * 6, check)
    assert market.pos == 0


def test_a_restored_stop_leaves_the_old_months_lots_to_a_new_stop_at_the_same_tick():
    class Locked(TwoMonths):
        """The old month has no bids after the roll, until it has fallen to 90."""

        has_fallen = False

        def fall(self):
            self.has_fallen = True
            self.depth = 5

        def tick(self, name):
            tick = super().tick(name)
            if name == OLD and self.main == NEW:
                vars(tick).update({"last_price": 90, "bid_price": 90} if self.has_fallen else {"bid_price": None})
            return tick

    class Holder(CtaTemplate):
        def on_init(self):
            pass

        def on_tick(self, tick):
            if tick.last_price == 101:
                self.buy(101, 5)
                self.sell(90, 5, stop=True)
            elif tick.last_price == 102:
                self.buy(200, 5, stop=True)  # so both closing stops stay
                self.sell(95, 5, stop=True, net=True)

    market = Locked()
    market.run(Holder, 101, Locked.settle)
    market.run(Holder, 100, 102, 100, Locked.fall, 100, 100)
    assert not +market.held
