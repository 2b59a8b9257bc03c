"""A template's saved stops work while it warms up. `test_vnpy.py` runs this file with vn.py installed."""

from types import SimpleNamespace as Body

import pytest
from vnpy_ctastrategy import CtaTemplate

from qaexchange.strategy import stop_guard
from tests.api.client.restarts.market import Products
from tests.api.client.restarts.test_delayed_rolls import NEW, OLD, WAIT, Uneven, move
from tests.api.client.vnpy.cta_restarts import own_variables  # noqa: F401 (a fixture)


def template(market, stops=((970, 3),), loads_in="on_init"):
    """Return a template that buys three lots, with stops that are given as price and lots. It notes what it sees."""

    class Holder(CtaTemplate):
        parameters = ["risk"]  # noqa: RUF012 (vn.py needs a list)
        variables = ["entry", "limit"]  # noqa: RUF012
        risk = 1
        entry = limit = 0

        def on_init(self):
            market.template = self
            market.seen = []
            self.limit = 10 * self.risk
            self.load("on_init")

        def on_start(self):
            self.load("on_start")

        def load(self, callback):
            if callback == loads_in:
                market.during_query, market.in_warm_up = market.in_warm_up, []
                market.is_loading = True
                self.load_bar(1)
                market.is_loading = False
            market.seen.append((callback, self.pos))

        def on_bar(self, bar):
            market.in_replay.pop(0)(market)

        def on_trade(self, trade):
            market.seen.append(("on_trade", self.pos, self.entry, self.trading))

        def on_tick(self, tick):
            if not self.entry:
                self.entry = 1_000
                self.buy(1_000, 3)
                for price, lots in stops:
                    self.sell(price, lots, stop=True)

    return Holder


class History(Uneven):
    """Has one bar for each step of `in_replay`. The warm-up's first query waits for the steps of `in_warm_up`."""

    def __init__(self):
        super().__init__()
        self.is_loading = False
        self.in_warm_up = []
        self.in_replay = []

    def klines(self, name, **query):
        if "end_ns" in query and query["period"] != "1m":
            return super().klines(name, **query)
        row = dict.fromkeys(("open", "high", "low", "close", "volume", "turnover", "open_interest", "timestamp"), 1)
        count = len(self.in_replay) if self.is_loading and "end_ns" not in query else 0
        return Body(columns=list(row), rows=[list(row.values())] * count)


def holding(lots):
    def check(market):
        assert market.held.total() == lots

    return check


def restart(*steps, stops=((970, 3),), loads_in="on_init"):
    """Return a market and its template, whose next warm-up waits for some steps."""
    market = History()
    kind = template(market, stops, loads_in)
    market.start(kind, ["ru"], *WAIT, Products.kill)
    market.in_warm_up = list(steps)
    return market, kind


@pytest.mark.parametrize("loads_in", ["on_init", "on_start"])
@pytest.mark.parametrize(("fall", "left"), [(29, [3]), (30, [1]), (40, [1, 0])])
def test_saved_stops_sell_during_the_warm_up_and_the_template_hears_of_it_after_its_start(fall, left, loads_in):
    steps = move(-min(fall, 30)), move(min(fall, 30) - fall), move(fall), holding(left[-1])
    market, kind = restart(*steps, stops=((970, 2), (960, 1)), loads_in=loads_in)
    market.start(kind, ["ru"], *WAIT)
    assert not market.during_query
    trades = [("on_trade", pos, 1_000, True) for pos in left if pos < 3]
    assert market.seen == [("on_init", 0), ("on_start", 3), *trades]
    assert market.held.total() == market.template.pos == left[-1]


def test_a_saved_stop_sells_while_the_template_computes(monkeypatch):
    monkeypatch.setattr(stop_guard, "CHECK_S", 0)
    market, kind = restart()
    market.in_replay = [move(-30), move(30), holding(0)]
    market.start(kind, ["ru"], *WAIT)
    assert (market.in_replay, market.template.pos) == ([], 0)


def test_a_saved_stop_sells_while_the_run_looks_for_its_first_bar():
    market, kind = restart()
    market.during_query = [move(-30), move(30), holding(0)]
    market.start(kind, ["ru"], *WAIT)
    assert market.template.pos == 0


def test_a_saved_stop_goes_on_in_a_thin_book():
    market, kind = restart(move(-30), holding(2), move(30), holding(0))
    market.bid_lots = 1
    market.start(kind, ["ru"], *WAIT)
    assert (market.during_query, market.template.pos) == ([], 0)


def test_a_saved_stop_leaves_the_accounts_other_lots():
    market, kind = restart(move(-30), move(30), holding(2), stops=((970, 9),))
    market.held[OLD, "BUY"] += 2
    market.start(kind, ["ru"], *WAIT)
    assert (market.held.total(), market.template.pos) == (2, 0)


@pytest.mark.parametrize("adjust", [None, "difference"])
def test_a_saved_stop_sells_in_the_old_month_after_a_missed_roll(adjust):
    market = History()
    kind = template(market, ((970, 2),))
    market.start(kind, ["ru"], *WAIT, adjust=adjust)
    market.rolls["ru"] += 1
    market.in_warm_up = [move(-30), move(30), holding(1)]
    market.start(kind, ["ru"], *WAIT, adjust=adjust)
    assert (+market.held, market.template.pos) == ({(NEW, "BUY"): 1}, 1)


@pytest.mark.parametrize("instruments", [["ru"], ["ru", "cu"]])
@pytest.mark.parametrize(("fall", "left"), [(0, 3), (30, 1)])
def test_a_kill_during_the_warm_up_loses_nothing_and_repeats_no_stop(fall, left, instruments):
    """The killed run has edited a parameter, and perhaps its instruments."""
    market, kind = restart(move(-fall), move(fall), Products.kill, stops=((970, 2),))
    market.start(kind, instruments, parameters={"risk": 2})
    assert market.held.total() == left
    templates = []
    kind.on_start = lambda self: templates.append(self)
    market.start(kind, instruments, parameters={"risk": 2})
    assert (templates[0].pos, templates[0].entry, templates[0].limit) == (left, 1_000, 20)
    market.start(kind, instruments, move(-30), *WAIT, parameters={"risk": 2})
    assert market.held[OLD, "BUY"] == 1


def reloading(market, callback, stops):
    """Return a template like that of `template`, whose `callback` loads bars again once `in_warm_up` has steps."""

    class Holder(template(market, stops, loads_in=callback)):
        def on_start(self):
            pass

        def load(self, caller):
            if market.in_warm_up:
                super().load(caller)

        def on_tick(self, tick):
            super().on_tick(tick)
            self.load("on_tick")

        def on_trade(self, trade):
            super().on_trade(trade)
            self.load("on_trade")

    return Holder


def run_to_reload(market, kind, steps, *, restarts):
    """Let the template buy, and then run `steps`, perhaps after a restart."""
    if restarts:
        market.start(kind, ["ru"], *WAIT, Products.kill)
    market.start(kind, ["ru"], *WAIT, *steps, *WAIT)


def slow_query(*steps):
    return lambda market: market.in_warm_up.extend(steps)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("bid_lots", [1, 3])
def test_both_stops_sell_while_a_started_template_loads_bars(bid_lots, restarts):
    market = History()
    market.bid_lots = bid_lots
    kind = reloading(market, "on_tick", ((970, 2), (960, 1)))
    left = 1 if bid_lots == 1 else 0  # the first stop goes on after the callback
    run_to_reload(market, kind, [slow_query(move(-30), move(-10), move(40), holding(left))], restarts=restarts)
    assert (market.during_query, market.in_warm_up) == ([], [])
    assert (market.held.total(), market.template.pos) == (0, 0)


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize("bid_lots", [1, 3])
def test_a_second_stop_sells_while_the_first_ones_trade_loads_bars(bid_lots, restarts):
    market = History()
    market.bid_lots = bid_lots
    kind = reloading(market, "on_trade", ((970, 2), (960, 1)))
    run_to_reload(market, kind, [slow_query(move(-10), move(40)), move(-30)], restarts=restarts)
    assert (market.during_query, market.in_warm_up) == ([], [])
    assert (market.held.total(), market.template.pos) == (0, 0)


def test_a_saved_stop_sells_what_a_take_profit_has_left_while_a_started_template_loads_bars():
    def take_profit(market):
        market.template.sell(1_010, 2)

    market = History()
    kind = reloading(market, "on_tick", ((970, 3),))
    steps = [take_profit, *WAIT, slow_query(move(10), move(-40), move(30), holding(0))]
    run_to_reload(market, kind, steps, restarts=True)
    assert (market.during_query, market.in_warm_up) == ([], [])
    assert [pos for callback, pos, *_ in market.seen if callback == "on_trade"] == [1, 0]


@pytest.mark.parametrize("restarts", [False, True])
def test_a_kill_while_a_started_template_loads_bars_keeps_the_second_stop(restarts):
    market = History()
    kind = reloading(market, "on_tick", ((970, 2), (960, 1)))
    run_to_reload(market, kind, [slow_query(move(-30), Products.kill)], restarts=restarts)
    market.start(kind, ["ru"], *WAIT)
    assert (market.held.total(), market.template.pos) == (1, 1)
    market.start(kind, ["ru"], move(-10), *WAIT)
    assert (market.held.total(), market.template.pos) == (0, 0)
