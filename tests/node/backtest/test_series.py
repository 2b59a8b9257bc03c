"""A series that names each day's month: what the strategy sees, what the result shows, and what it warns of."""

import os
import pickle
import random
from datetime import datetime

import polars as pl
import pytest

from node.backtest import cache
from node.host.errors import OperatorError
from qaexchange import Strategy
from qaexchange.backtest import Data, ReadOptions, backtest, sweep
from tests.node.backtest.test_bar_fills import frame, minutes, run
from tests.node.backtest.test_rolls import START, buy, daily, months, tick_file, trades

PRICES = {"2409": 3500, "2410": 3850, "2501": 3700}


def series(*mains, code="RB88", **columns):
    """Return daily bars from 8 May 2024 on, in which each month keeps its price."""
    prices = [(PRICES[month], PRICES[month] + 10, PRICES[month] - 10, PRICES[month]) for month in mains]
    return {code: frame(*prices, start=START, dominant_id=[f"RB{month}" for month in mains], **columns)}


ROLLING = series("2409", "2409", "2410", "2410")
RETURNING = series("2409", "2409", "2410", "2409", "2410", "2410")


@pytest.mark.parametrize("instruments", [[], ["rb"], ["SHFE.rb"], ["RB88"], ["rb88.SHFE"]])
def test_the_strategy_sees_one_id_and_the_result_shows_the_months(instruments, tmp_path):
    ids, mains = set(), []

    class Holder(Strategy):
        def on_bar(self, bar):
            past = self.history(bar.instrument_id, 9)
            ids.update(self.instruments, (one.instrument_id for one in past))
            mains.append((self.main_contract(bar.instrument_id)[-4:], len(past)))
            self.target(bar.instrument_id, 2)

        def on_fill(self, fill):
            ids.add(fill.instrument_id)
            assert self.position("rb") == 2

        def on_order(self, order):
            ids.add(order.instrument_id)

    result = pickle.loads(pickle.dumps(backtest(Holder, RETURNING, instruments=instruments, fee_per_lot=3)))
    assert ids == {"SHFE.rb"}
    assert mains == [("2409", 1), ("2409", 2), ("2410", 3), ("2409", 4), ("2410", 5), ("2410", 6)]
    assert result.orders["instrument_id"].to_list() == ["SHFE.rb2409"]
    there, back = ("SHFE.rb2409", "SHFE.rb2410", 2, 6), ("SHFE.rb2410", "SHFE.rb2409", 2, 6)
    assert result.rolls.select("old_contract", "new_contract", "volume", "commission").rows() == [there, back, there]
    assert result.statistics.profit == result.products["profit"].item() == -24
    assert result.prices("SHFE.rb")["close"].to_list() == [3500, 3500, 3850, 3500, 3850, 3850]
    assert "continuous" not in result.save(tmp_path).read_text("utf-8")


@pytest.mark.parametrize("spell", [str, lambda month: month[5:], str.upper])
def test_every_method_takes_the_current_month_for_the_series(spell):
    def diary(name_of):
        seen = []

        def act(s):
            name = name_of(s)
            seen.append([ask(name) for ask in (s.position, s.contract, s.main_contract, s.day_prices, s.book)])
            seen.append([s.history(name, 3), s.history(name, 3, adjust="ratio"), len(s.orders(name))])
            s.cancel_all(name)
            s.target(name, len(seen))
            s.submit(name, "BUY", "OPEN", 1, s.day_prices(name).open - 5)
            s.submit_stop(name, "SELL", "CLOSE", 1, 3000)

        result = run(RETURNING, *[act] * 6)
        assert result.rolls.height == 3
        return seen, result.fills.rows(), result.orders.rows()

    assert diary(lambda s: spell(s.main_contract("rb"))) == diary(lambda s: "rb")


def test_a_month_that_the_series_has_left_is_refused():
    with pytest.raises(ValueError, match=r"not trade 'rb2409'; its instruments are SHFE.rb \(now SHFE.rb2410\)"):
        run(ROLLING, *[lambda s: s.target("rb2409", 1)] * 3)


def test_a_result_warns_exactly_if_a_history_without_adjust_had_two_months():
    data = series("2409", "2409", "2409", "2410", "2409", "2501", "2501", "2501")
    closes, outcomes = set(), set()

    class Reader(Strategy):
        seed = 0

        def on_start(self):
            self.rng = random.Random(self.seed)
            self.ticks_left = self.rng.randint(1, 14)

        def on_tick(self, tick):
            self.history("rb", 9, adjust=self.rng.choice(["raw", "ratio", "difference"]))
            self.ticks_left -= 1
            if not self.ticks_left:
                closes.update(bar.close for bar in self.history("rb", self.rng.randint(1, 3)))

    for seed in range(40):
        closes.clear()
        result = backtest(Reader, Data(play=data, start=20240509), parameters={"seed": seed})
        count = sum("spanned a roll" in warning and "adjust" in warning for warning in result.warnings)
        assert count == (len(closes) > 1), seed
        outcomes.add(count)
    assert outcomes == {0, 1}
    with pytest.warns(UserWarning, match="history of SHFE.rb spanned a roll"):
        sweep(Reader, {"seed": range(10)}, data, jobs=1)


@pytest.mark.parametrize(("side", "price", "shifted"), [("BUY", 3495, 3845), ("SELL", 3505, 3855)])
def test_the_gap_starts_at_the_close_and_not_at_the_settlement_price(side, price, shifted):
    data = series("2409", "2409", "2410", "2410", settlement=[3503, 3503, 3848, 3848])
    result = run(data, None, lambda s: s.submit("rb", side, "OPEN", 2, price))
    assert result.orders["price"].to_list() == result.fills["price"].to_list() == [shifted]


def test_a_trip_goes_on_through_rolls_that_return():
    result = run(RETURNING, buy, None, None, None, lambda s: s.target("rb", 0), fee_multiple=0)
    assert result.product_round_trips.select("volume", "rolls", "profit").rows() == [(2, 3, 0)]


@pytest.mark.parametrize("data", [ROLLING, {"rb2409": ROLLING["RB88"][:2], "rb2410": ROLLING["RB88"][2:]}])
@pytest.mark.parametrize(
    ("act", "price"),
    [
        (lambda s: s.submit("rb", "BUY", "OPEN", 2), 3850),
        (lambda s: s.submit("rb", "BUY", "OPEN", 2, 3495), 3845),
        (lambda s: s.submit_stop("rb", "BUY", "OPEN", 2, 3505), 3855),
    ],
)
def test_an_order_from_a_months_last_bar_shifts_by_the_gap(data, act, price):
    result = run(data, None, act, instruments=["rb"])
    assert [trade[1:] for trade in trades(result)] == [("2410", 2, price)]
    assert result.fills["trading_day"].item().day == 10
    assert result.orders["instrument_id"].to_list() == ["SHFE.rb2410"]


@pytest.mark.parametrize(
    "price",
    [lambda s: s.day_prices("rb").open, lambda s: s.day_prices("rb").upper_limit, lambda s: s.book("rb").asks[0][0]],
)
def test_all_prices_are_the_old_months_while_its_last_bar_is_delivered(price):
    data = series("2410", "2410", "2409", "2409", pre_settlement=[3850, 3850, 3500, 3500])
    result = run(data, None, lambda s: s.submit("rb", "BUY", "OPEN", 2, price(s)))
    assert (trades(result), result.rejections) == ([(9, "2409", 2, 3500)], 0)


@pytest.mark.parametrize("instruments", [["rb"], ["rb", "rb2410"]])
def test_a_stop_shifts_by_each_days_gap_and_not_by_that_of_an_earlier_visit(instruments):
    prices = (3500, 3500, 3850, 3400, 3400, 3700, 3700)
    data = daily(prices, 901).with_columns(
        dominant_id=pl.Series([f"RB24{one}" for one in ["09", "09", "10", "09", "09", "10", "10"]])
    )
    stops = []
    protect = lambda s: (buy(s), stops.append(s.submit_stop("rb", "SELL", "CLOSE", 2, 3450)))  # noqa: E731
    result = run({"RB88": data}, protect, instruments=instruments, fee_multiple=0)
    assert (stops[0].status, stops[0].price, result.statistics.profit) == ("Waiting", 3650, 0)


def test_a_months_last_bar_comes_at_the_next_open():
    times = []
    run(ROLLING, *[lambda s: times.append(f"{s.now():%d %H:%M}")] * 3)
    assert times == ["08 21:00", "09 21:00", "10 21:00"]


def test_a_take_profit_from_the_rolls_fill_closes_its_lots():
    class Taker(Strategy):
        def on_start(self):
            buy(self)

        def on_fill(self, fill):
            if fill.offset == "OPEN" and fill.price > 3800:
                self.submit("rb", "SELL", "CLOSETODAY", 2, fill.price + 5)

    assert trades(backtest(Taker, ROLLING))[-1] == (10, "2410", -2, 3855)


def test_each_month_keeps_its_tick_size_and_lot_size():
    rows = frame((4800, 4810, 4790, 4805), (4900, 4910, 4890, 4905), start=datetime(2011, 11, 1))
    data = {"FU88": rows.with_columns(dominant_id=pl.Series(["FU1112", "FU1202"]))}

    class Holder(Strategy):
        def on_start(self):
            self.target("fu", 1)

    result = backtest(Holder, data, fee_multiple=0)
    assert result.statements["profit"].to_list() == [5 * 10, 5 * 50]
    assert result.products["profit"].item() == 300


@pytest.mark.parametrize(
    ("data", "instruments", "ids"),
    [
        (ROLLING, ["rb2410"], ["SHFE.rb2410"]),
        (ROLLING | {"rb2501": daily([3700] * 4, 999_001)}, ["rb"], ["SHFE.rb2409", "SHFE.rb2410"]),
    ],
)
def test_a_run_that_names_a_month_or_has_its_file_sees_months(data, instruments, ids):
    assert run(data, instruments=instruments).instruments == ids


@pytest.mark.parametrize("start", [8, 10])
def test_a_series_beside_one_months_file_delivers_each_bar_once_and_keeps_its_orders(start):
    data = series("2409", "2409", "2501", "2410", "2409", "2409") | {"rb2410": daily([3850] * 6, 901)}
    seen = []

    class Buyer(Strategy):
        instruments = ("rb",)

        def on_bar(self, bar):
            seen.append(bar.time.day)
            if bar.time.day == 13:
                self.submit("rb", "BUY", "OPEN", 2, bar.close)

    result = backtest(Buyer, Data(play=data, start=20240500 + start))
    assert seen == [day for day in (8, 9, 10, 13, 14, 15) if day >= start]
    assert trades(result) == [(13, "2409", 2, 3500)]


def test_a_series_whose_month_changes_at_midnight_loses_no_bar_and_warns_of_its_gap():
    times = [datetime(2024, 5, 8, 14), datetime(2024, 5, 8, 21), datetime(2024, 5, 9, 9), datetime(2024, 5, 9, 10)]
    rows = minutes(*[(3500,) * 4] * 4, datetime=times, dominant_id=["RB2409", "RB2409", "RB2410", "RB2410"])
    seen = []

    class Reader(Strategy):
        def on_bar(self, bar):
            seen.append(bar.time.hour)

    options = ReadOptions(stamped="begin", period=60, night_date="calendar")
    result = backtest(Reader, Data(play={"RB88": rows}, options=options))
    assert seen == [14, 21, 9, 10]
    assert any("changes to SHFE.rb2410 within a trading day" in warning for warning in result.warnings)


@pytest.mark.parametrize("names_months", [True, False])
def test_the_history_of_a_series_may_be_another_file(names_months):
    rows = series("2409", "2409", "2410", "2410", "2501")["RB88"]
    earlier = rows[:2] if names_months else rows[:2].drop("dominant_id")
    closes = []

    class Reader(Strategy):
        def on_start(self):
            closes.extend(bar.close for bar in self.history("rb", 9, "1d"))
            buy(self)

    result = backtest(Reader, Data(play={"RB88": rows[2:]}, history={"RB88": earlier}), fee_multiple=0)
    assert (closes, trades(result)[0][1:], result.statistics.profit) == ([3500, 3500], ("2410", 2, 3850), 0)


def test_a_day_without_the_main_contract_is_counted_in_a_warning(tmp_path):
    data = months()
    data["rb2410"] = data["rb2410"][[0, 1, 2, 3, 5, 6, 7]]
    ticks = tick_file(tmp_path / "a.csv")
    lines = ticks.read_text().splitlines()
    ticks.write_text("\n".join(line for line in lines if not line.startswith("rb2410,2024-05-14")))

    class Idle(Strategy):
        instruments = ("rb",)

        def on_bar(self, bar):
            pass

    for source in (data, ticks):
        assert "did not see 1 day of SHFE.rb, first 2024-05-14" in repr(backtest(Idle, source))
    assert "did not see" not in repr(backtest(Idle, months()))


def test_an_order_after_a_contracts_last_bar_is_counted_in_a_warning():
    late = lambda s: s.submit("rb2405", "BUY", "OPEN", 1)  # noqa: E731
    assert "1 order came too late to trade, after the last bar of SHFE.rb2405" in repr(run(months(), *[None] * 5, late))
    assert "too late" not in repr(run(months(), *[None] * 4, late))


def test_negative_prices_stop_only_a_run_that_trades_on_them():
    iron = frame((-20, -10, -30, -15), (-15, 12, -16, 8), *[(800, 810, 790, 800)] * 3, start=START)
    data = {"I888": iron, "RB888": daily([3500] * 5, 901)}

    class Holder(Strategy):
        product = "i"

        def on_start(self):
            self.target(self.product, 1)

    for instruments in ([], ["i"]):
        with pytest.raises(OperatorError, match=r"DCE\.i go below zero between 2024-05-08 and 2024-05-09.*--start"):
            backtest(Holder, data, instruments=instruments)
    warning = "did not see the bars of DCE.i whose prices are below zero, on 2 days"
    assert warning in repr(backtest(Holder, Data(play=data, start=20240510)))
    assert warning in repr(backtest(Holder, data, parameters={"product": "rb"}))
    assert "below zero" not in repr(backtest(Holder, data, parameters={"product": "rb"}, instruments=["rb"]))


def test_the_annual_figures_use_the_chosen_number_of_days():
    class Holder(Strategy):
        def on_bar(self, bar):
            self.target("rb", 1)

    data = {"RB888": daily([3500, 3510, 3530, 3520, 3560], 901)}
    usual, shorter = (backtest(Holder, data, **more).statistics for more in ({}, {"days_per_year": 63}))
    assert shorter.sharpe == pytest.approx(usual.sharpe / 2)
    assert 1 + shorter.annual_return == pytest.approx((1 + usual.total_return) ** (63 / 5))
    with pytest.warns(UserWarning, match="continuous"):
        assert sweep(Holder, {"period": ["1d"]}, data, days_per_year=63)["sharpe"].item() == shorter.sharpe


def test_the_folder_of_a_killed_conversion_is_removed_after_a_day():
    run(ROLLING)
    killed, running = cache.root() / "tmpkilled", cache.root() / "tmprunning"
    killed.mkdir()
    running.mkdir()
    os.utime(killed, (0, 0))
    run(RETURNING)
    assert (killed.exists(), running.exists()) == (False, True)


@pytest.mark.parametrize("code", ["RB88", "RB9999", "RB888", "rb889.SHFE", "RB99", "RB8888.XSGE", "KQ.i@SHFE.rb"])
def test_an_adjusted_series_that_names_its_months_gets_a_warning(code):
    result = run(series("2409", "2409", "2410", "2410", code=code), buy)
    assert (f"stands in for its months: {code}" in repr(result)) == (code not in ("RB88", "RB9999"))
    assert trades(result) == trades(run(ROLLING, buy))
    assert "continuous series was traded: SHFE.rb" in repr(run({code: daily([3500] * 3, 901)}, buy))
