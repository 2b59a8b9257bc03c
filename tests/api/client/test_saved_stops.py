"""The rules for the stops and orders of an earlier run, against a scripted exchange."""

import re
import sys
from contextlib import suppress
from pathlib import Path
from subprocess import PIPE, Popen
from types import SimpleNamespace as Body

import pytest

from qaexchange.strategy import Strategy, live, run_lock, stop_file
from qaexchange.strategy.marks import Marks
from tests.api.client.test_live_strategy import NAME, Client


class Killed(BaseException):
    pass


class Market(Client):
    """Holds two lots at a price of 100. An order without a price fills up to `depth` lots at once; others rest."""

    price = 100
    depth = 9
    main = NAME
    leader_url = ""
    kills_after_order = False

    def run(self, kind, *steps, trade=NAME, **options):
        """Run a strategy. A step is a new price, or a function of the market."""
        self.script = [step if callable(step) else lambda _, to=step: setattr(self, "price", to) for step in steps]
        with pytest.MonkeyPatch.context() as self.patch, suppress(Killed):
            live.run(kind, self, instruments=[trade], step=1, **options)

    def kill(self):
        self.patch.setattr(stop_file.StopFile, "write", lambda *_: None)
        self.patch.setattr(self, "cancel", lambda *_: None)
        raise Killed

    @property
    def lots(self):
        standing = [trade for trade in self.traded if not trade.busted]
        return sum(trade.volume if trade.direction == "BUY" else -trade.volume for trade in standing)

    def sell(self, lots):
        self.buy(lots)
        vars(self.traded[0]).update(direction="SELL", offset="CLOSE")

    def fill(self, order_id, lots):
        order = self.resting[order_id]
        self.buy(lots)
        vars(self.traded[0]).update(direction=order.direction, offset=order.offset, order_id=order_id)
        order.filled_volume += lots
        if order.filled_volume == order.volume:
            vars(order).update(status="Filled", alive=False)

    @property
    def _http(self):
        rolls = [["2021-01-04", NAME]] + [["2021-03-02", self.main]] * (self.main != NAME)
        return Body(get=lambda _: Body(is_success=True, json=lambda: {"SHFE.ru": rolls}))

    def instrument(self, name):
        return super().instrument(self.main if name.endswith("ru") else name)

    def tick(self, name):
        return Body(**vars(super().tick(name)) | {"last_price": self.price})

    def positions(self, account_id):
        (position,) = super().positions(account_id)
        position.volume_long = position.volume_long_today = self.lots
        return [position]

    def orders(self, *_, **__):
        live = [order for order in self.resting.values() if order.alive]
        return Body(items=live, total=len(live))

    def order(self, order_id):
        return self.resting.get(order_id) or Body(client_order_id="")  # a manual order

    def submit(self, new):
        order = super().submit(new)
        if order.price is None:
            vars(order).update(status="Cancelled", alive=False)
            self.fill(order.order_id, min(new.volume, self.depth))
        if self.kills_after_order:
            self.kills_after_order = False
            self.kill()
        return order

    def cancel(self, _, order_id, **__):
        if self.failures:
            raise self.failures.pop(0)
        vars(self.resting[order_id]).update(status="Cancelled", alive=False)


def placing(*stops, **members):
    """Return a strategy that starts by placing stops, given as lots and price. All such classes have one name."""

    def on_start(self):
        for lots, price in stops:
            self.submit_stop(NAME, "SELL", "CLOSE", lots, price)

    return type("Guarded", (Strategy,), {"on_start": on_start, "risk": 1} | members)


def restored(market, **options):
    seen = []
    market.run(placing(on_start=lambda self: seen.extend((o.volume, o.price) for o in self.orders())), **options)
    return sorted(seen)


@pytest.fixture
def market():
    """Return a market whose strategy was killed with a stop for both lots at 90."""
    market = Market()
    market.run(placing((2, 90)), Market.kill)
    return market


def test_a_restored_stop_closes_its_lots(market, capsys):
    statuses = []
    market.run(placing(on_order=lambda _, order: statuses.append(order.status)), 95, 90)
    assert (market.lots, statuses) == (0, ["Filled", "Filled"])
    assert f"restored the stop SELL 2 {NAME} at 90" in capsys.readouterr().out
    assert restored(market) == []
    assert capsys.readouterr().out == ""


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ([(2, 90)], [(2, 80)], [(2, 80)]),
        ([(2, 90)], [(1, 80)], [(1, 80), (1, 90)]),
        ([(1, 90)], [(1, 80)], [(1, 80), (1, 90)]),
        ([(1, 70), (1, 90)], [(1, 95)], [(1, 70), (1, 95)]),
        ([(2, 70), (2, 90)], [], [(2, 70), (2, 90)]),
    ],
)
def test_restored_stops_cover_only_what_new_ones_leave(old, new, expected):
    market = Market()
    market.run(placing(*old))
    market.run(placing(*new))
    assert restored(market) == expected


ENTRIES = {
    "order": lambda self: self.submit(NAME, "BUY", "OPEN", 2, 5),
    "stop": lambda self: self.submit_stop(NAME, "BUY", "OPEN", 2, 200),
    "target": lambda self: self.target(NAME, 4),
}


@pytest.mark.parametrize("price", [80, 90])
@pytest.mark.parametrize("entry", ENTRIES)
def test_a_stop_that_comes_with_an_entry_leaves_the_restored_one(market, entry, price, capsys):
    def on_start(self):
        self.submit_stop(NAME, "SELL", "CLOSE", 2, price)
        ENTRIES[entry](self)

    market.run(placing(on_start=on_start), 100, 101)
    assert restored(market) == [(2, price), (2, 90)]
    assert capsys.readouterr().out.count("keeping both") == 1


@pytest.mark.parametrize("entry", ["order", "target"])
def test_an_identical_stop_for_lots_that_this_run_has_opened_stays(market, entry):
    def on_fill(self, _):
        self.submit_stop(NAME, "SELL", "CLOSE", 2, 90)

    market.run(placing(on_start=ENTRIES[entry], on_fill=on_fill), 100, lambda _: market.fill("O0", 2))
    assert restored(market) == [(2, 90), (2, 90)]


def test_an_identical_stop_for_the_fill_of_a_killed_runs_entry_stays(market):
    def on_fill(self, _):
        self.submit_stop(NAME, "SELL", "CLOSE", 2, 90)

    market.run(placing(on_start=ENTRIES["order"]), Market.kill)
    market.run(placing(on_fill=on_fill), 100, lambda _: market.fill("O0", 2), 90)
    assert market.lots == 0


def test_a_killed_runs_resting_entry_does_not_double_an_identical_stop(market):
    market.run(placing(on_start=ENTRIES["order"]), lambda _: market.fill("O0", 1), Market.kill)
    market.run(placing((2, 90)), 100)
    assert restored(market) == [(2, 90)]


@pytest.mark.parametrize(("entry", "price", "warns"), [("stop", 90, True), (None, 80, True), ("stop", 80, False)])
def test_a_run_warns_if_two_stops_may_be_for_the_same_lots(market, entry, price, warns, capsys):
    def on_start(self):
        self.submit_stop(NAME, "SELL", "CLOSE", 2, price)
        if entry:
            ENTRIES[entry](self)

    market.buy(5)
    market.run(placing(on_start=on_start))
    assert ("warning: keeping both" in capsys.readouterr().out) == warns


@pytest.mark.parametrize("loss", ["bust", "close"])
def test_a_restored_stop_keeps_its_size_if_other_lots_remain(market, loss):
    market.buy(5)
    if loss == "bust":
        market.traded[-1].busted = True
    else:
        market.sell(2)
    assert restored(market) == [(2, 90)]


def test_another_runs_entry_does_not_count_as_held(market):
    market.run(placing(on_start=ENTRIES["order"]), Market.kill, name="other")
    market.run(placing((2, 80)))
    assert restored(market) == [(2, 5), (2, 80)]


def test_the_stop_of_a_killed_runs_entry_lasts_as_long_as_that_entry(market):
    market.run(placing(on_start=ENTRIES["order"]), lambda _: market.sell(2), Market.kill)
    assert restored(market) == [(2, 5), (2, 90)]  # its clean exit cancels the entry
    assert restored(market) == []


@pytest.mark.parametrize(("old", "new"), [(1, 1), (2, 1), (2, 2), (1, 2)])
def test_each_identical_stop_replaces_one_restored_stop_beside_manual_lots(old, new):
    market = Market()
    market.run(placing(*[(1, 90)] * old))
    market.buy(5)
    market.run(placing(*[(1, 90)] * new), 100, 90)
    assert market.lots == 7 - max(old, new)


def test_a_stop_that_is_renewed_at_each_tick_replaces_only_one():
    def on_tick(self, _):
        if self.stop:
            self.cancel(self.stop)
        self.stop = self.submit_stop(NAME, "SELL", "CLOSE", 1, 90)

    market = Market()
    market.run(placing((1, 90), (1, 90)))
    market.run(placing(on_tick=on_tick, stop=None), 100, 101, 102)
    assert restored(market) == [(1, 90), (1, 90)]


@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize("reopens", [False, True])
def test_a_stop_ends_with_its_position(market, is_running, reopens, capsys):
    def close(_):
        market.sell(2)
        if reopens:
            market.buy(2)

    if is_running:
        market.run(placing(), close)
    else:
        close(market)
    assert restored(market) == []
    assert capsys.readouterr().out.count("dropped the saved stop") == 1


@pytest.mark.parametrize("callback", ["on_start", "on_tick", "on_stop"])
def test_cancel_all_ends_a_restored_stop(market, callback):
    market.run(placing(**{callback: lambda self, *_: self.cancel_all()}), 95)
    assert restored(market) == []


def test_a_crash_before_the_new_stop_keeps_the_old_one(market):
    def on_tick(self, tick):
        self.cancel_all()
        raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        market.run(placing(on_tick=on_tick), 95)
    assert restored(market) == [(2, 90)]


@pytest.mark.parametrize(("depth", "expected"), [(9, []), (1, [(1, 90)])])
def test_a_stop_that_traded_just_before_a_kill_does_not_trade_twice(market, depth, expected):
    market.buy(3)
    market.depth = depth
    market.kills_after_order = True
    market.run(placing(), 90)
    assert restored(market) == expected


def test_stops_belong_to_one_exchange_and_outlast_an_edit(market, capsys):
    assert restored(Market()) == []
    assert capsys.readouterr().out == ""
    assert restored(market, parameters={"risk": 2}) == [(2, 90)]


def test_a_restart_without_rolls_keeps_the_lots_and_their_stop_in_a_former_main_contract():
    market = Market()
    market.run(placing((2, 90)), trade="ru", roll=False)
    market.main = "SHFE.ru2109"
    market.run(placing(on_tick=lambda self, _: self.target("ru", 2)), 95, trade="ru", roll=False)
    assert market.resting == {}
    market.run(placing(), 90, trade="ru", roll=False)
    assert market.lots == 0


def test_a_restart_across_a_roll_shifts_the_stop_by_the_gap(monkeypatch):
    closes = {NAME: 100, "SHFE.ru2109": 130}
    monkeypatch.setattr(live.Live, "bars_before", lambda _, name, *__: [Body(start_ns=0, close=closes[name])])
    market = Market()
    market.run(placing(on_start=lambda self: self.submit_stop("ru", "SELL", "CLOSE", 2, 90)), trade="ru")
    market.main = "SHFE.ru2109"
    assert restored(market, trade="ru") == [(2, 120)]


class TwoMonths(Market):
    """Keeps a position for each month, and fills every order at once."""

    def submit(self, new):
        order = Client.submit(self, new)
        self.fill(order.order_id, new.volume)
        order.instrument_id = self.traded[0].instrument_id = new.instrument_id
        return order

    def positions(self, account_id):
        positions = []
        for month in sorted({NAME, self.main}):
            part = Market()
            part.traded = [trade for trade in self.traded if trade.instrument_id == month]
            (position,) = part.positions(account_id)
            position.instrument_id = month
            positions.append(position)
        return positions


@pytest.mark.parametrize("target", [None, 2])
def test_a_roll_does_not_double_an_identical_stop(monkeypatch, target):
    def protect(self):
        self.submit_stop("ru", "SELL", "CLOSE", 1, 90)

    def on_fill(self, fill):
        if fill.offset == "OPEN":
            protect(self)

    monkeypatch.setattr(live.Live, "bars_before", lambda *_: [Body(start_ns=0, close=100)])
    market = TwoMonths()
    market.run(placing(on_start=protect), trade="ru")
    market.main = "SHFE.ru2109"
    market.run(placing(on_start=lambda self: self.target("ru", target), on_fill=on_fill), 100, 100, trade="ru")
    assert [position.volume_long for position in market.positions("A1")] == [0, 2]
    assert restored(market, trade="ru") == [(1, 90)]


@pytest.mark.parametrize(("volume", "ask", "left"), [(0, 105, 2), (0, None, 2), (0, 90, 0), (1, 105, 0)])
def test_a_settlement_price_alone_triggers_no_live_stop(market, volume, ask, left):
    quotes = {"volume": volume, "bid_price": 85, "ask_price": ask}
    market.tick = lambda name: Body(**vars(Market.tick(market, name)) | quotes)
    market.run(placing(), 80)
    assert market.lots == left


def test_a_failed_save_warns_once_and_the_stop_still_works(tmp_path, monkeypatch, capsys):
    (tmp_path / "file").touch()
    monkeypatch.setattr(stop_file, "folder", lambda: tmp_path / "file" / "stops")
    market = Market()
    market.run(placing((2, 90)), 95, 90)
    assert market.lots == 0
    assert capsys.readouterr().out.count("warning: cannot save") == 1


def test_the_trailing_stop_of_the_guide_never_moves_back_at_a_restart():
    guide = (Path(__file__).parents[3] / "docs/running-strategies.md").read_text("utf-8")
    (program,) = re.findall(r"# trailing.py\n(.*?)```", guide, re.DOTALL)
    names = {"__name__": "trailing"}
    exec(program.replace('"rb"', '"ru"'), names)
    market = Market()
    seen = []

    class OnTicks(names["Trailing"]):
        def history(self, *_):
            return [Body(close=market.price)]

        def on_tick(self, tick):
            self.on_bar(None)
            seen.extend(order.price for order in self.orders())

    market.sell(1)
    for price in (100, 80, 120):
        market.run(OnTicks, price, Market.kill, trade="ru")
    assert seen == [40, 40, 60]


def test_a_strategy_keeps_its_mark_in_later_releases():
    assert Marks("Breakout", {"risk": 60, "period": "1d"}, ["SHFE.rb"]).by_parameters() == "0b543f819319"
    assert Marks("Breakout", {"risk": 60}, ["SHFE.rb"]).strategy == "6d75671e00cd"
    assert Marks("Breakout", {"risk": 60}, ["SHFE.rb"], "fast").strategy == "07ae16f7f25e"


def test_a_damaged_file_warns(market, capsys):
    (path,) = stop_file.folder().glob(f"Guarded-A1-{market.user.created_at_ns:x}-*")
    path.write_text('{"stops": 2}')
    assert restored(market) == []
    assert "warning: cannot restore" in capsys.readouterr().out


def test_a_clean_exit_cancels_the_orders_of_a_killed_run_and_no_others():
    bidder = placing(on_start=lambda self: self.submit(NAME, "BUY", "OPEN", 1, 5 * self.risk))
    market = Market()
    market.run(bidder, Market.kill)
    market.run(bidder, Market.kill, parameters={"risk": 2}, name="other")
    assert restored(market) == [(1, 5), (1, 10)]
    assert [order.price for order in market.orders().items] == [10]


def test_a_second_copy_has_its_own_orders_and_stops(market, monkeypatch, capsys):
    def bid(self):
        self.submit(NAME, "BUY", "OPEN", 1, 5)

    def run_copies(_):
        assert restored(market) == [(1, 5)]
        market.run(placing((1, 70)))
        assert restored(market) == [(1, 5), (1, 70)]

    monkeypatch.setattr(stop_file, "HANDOVER_S", 0)
    market.run(placing(on_start=bid), run_copies)
    printed = capsys.readouterr().out
    assert printed.count("this run is copy 2") == 3
    assert "idle run" not in printed
    assert restored(market) == [(2, 90)]
    assert "was another copy" in capsys.readouterr().out


@pytest.mark.parametrize("is_reported", [False, True])
def test_a_start_warns_once_of_lots_that_the_strategy_has_not_heard_of(is_reported, capsys):
    market = Market()
    bidder = placing(on_start=lambda self: self.submit(NAME, "BUY", "OPEN", 3, 5))
    if is_reported:
        market.run(bidder, lambda _: market.fill("O0", 2), Market.kill)
    else:
        market.run(bidder, Market.kill)
        market.fill("O0", 2)
    market.buy(1)
    market.run(placing())
    market.run(placing())
    warned = re.findall(r"warning: an earlier run has opened (.*?),", capsys.readouterr().out)
    assert warned == ([] if is_reported else [f"BUY 2 {NAME}"])


def test_a_kill_between_an_order_and_its_fill_is_reported(capsys):
    market = Market()
    market.kills_after_order = True
    market.run(placing(on_start=lambda self: self.submit(NAME, "BUY", "OPEN", 3)))
    market.run(placing())
    assert f"has opened BUY 3 {NAME}" in capsys.readouterr().out


def test_a_strategy_that_names_another_month_keeps_its_stop_in_the_main_contract():
    market = Market()
    guarded = placing(on_start=lambda self: self.submit_stop("SHFE.ru", "SELL", "CLOSE", 2, 90))
    market.run(guarded, trade="SHFE.ru2101")
    assert restored(market, trade="SHFE.ru2101") == [(2, 90)]
    market.run(placing(), 90, trade="SHFE.ru2101")
    assert market.lots == 0


def test_it_also_knows_its_order_in_the_main_contract():
    def on_start(self):
        self.submit_stop("SHFE.ru", "SELL", "CLOSE", 2, 90)
        self.submit("SHFE.ru", "BUY", "OPEN", 1, 95)

    market = Market()
    market.run(placing(on_start=on_start), Market.kill, trade="SHFE.ru2101")
    assert restored(market, trade="SHFE.ru2101") == [(1, 95), (2, 90)]
    assert market.orders().items == []


def test_a_lock_excludes_other_processes_until_its_own_is_killed(tmp_path):
    path = tmp_path / "lock"
    program = (
        "import runpy, sys; lock = runpy.run_path(sys.argv[1]); "
        "print([lock['acquire'](sys.argv[2], name) for name in 'ab'], flush=True); input()"
    )
    assert run_lock.acquire(path, "a")
    assert run_lock.acquire(path, "b")
    run_lock.release(path, "b")
    with Popen([sys.executable, "-c", program, run_lock.__file__, path], stdin=PIPE, stdout=PIPE, text=True) as other:
        assert other.stdout.readline() == "[False, True]\n"
        assert not run_lock.acquire(path, "b")
        other.kill()
    assert run_lock.acquire(path, "b")
    for name in "ab":
        run_lock.release(path, name)


def test_the_take_profit_of_a_killed_run_ends_a_target_but_a_manual_close_does_not():
    market = Market()
    market.buy(1)
    market.run(placing(on_start=lambda self: self.submit(NAME, "SELL", "CLOSE", 1, 120)), Market.kill)
    holder = placing(on_start=lambda self: self.target(NAME, self.position(NAME)))
    market.run(holder, 100, lambda _: market.fill("O0", 1), 100)
    assert list(market.resting) == ["O0"]
    market.run(holder, 100, lambda _: market.sell(1), 100)
    assert market.resting["O1"].direction == "BUY"


def test_a_live_tick_follows_the_fill_of_the_stop_that_it_triggers(market):
    seen = []
    market.run(placing(on_tick=lambda self, tick: seen.append((tick.last_price, self.position(NAME)))), 95, 90, 85)
    assert seen == [(95, 2), (90, 0), (85, 0)]


def test_a_live_tick_without_volume_shows_the_previous_close(market):
    seen = []
    quotes = {"volume": 0, "bid_price": 100, "ask_price": 130, "pre_close": 120}
    market.tick = lambda name: Body(**vars(Market.tick(market, name)) | quotes)
    market.run(placing(on_tick=lambda _, tick: seen.append(tick.last_price)), 80)
    assert seen == [120]
