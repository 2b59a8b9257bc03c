"""Main contracts, rolls and expiries, on bars and on ticks."""

from datetime import datetime

import polars as pl
import pytest

from qaexchange import Strategy
from qaexchange.backtest import Data, backtest, sweep
from tests.node.backtest.test_bar_fills import CALM, frame, minutes, run

START = datetime(2024, 5, 8)
DAYS = (8, 9, 10, 13, 14, 15, 16, 17)


def months(moves=2):
    """rb2405 costs 3500 until it expires on 15 May, and rb2410 3850. After `moves` days, rb2410 has more interest."""
    held = [5_001 if n < moves else 20_001 for n in range(8)]
    near = frame(*[(3500, 3510, 3490, 3500)] * 6, start=START, oi=10_001)
    return {"rb2405": near, "rb2410": frame(*[(3850, 3860, 3840, 3850)] * 8, start=START, oi=held, volume=held)}


def tick_file(path, moves=2):
    """Write the same market as four ticks a day. On the last day, the third tick falls by 100."""
    lines = ["symbol,datetime,last,volume,open_interest,bid1,bid_volume1,ask1,ask_volume1"]
    for number, day in enumerate(DAYS):
        for n in range(1, 5):
            for code, price, held in (("rb2405", 3500, 101), ("rb2410", 3850, 51 if number < moves else 201))[
                day > 15 :
            ]:
                price -= 100 * (day == 17 and n > 2)
                lines.append(f"{code},2024-05-{day:02} 09:00:{n}0,{price},{held * n},{held},{price},9,{price + 1},9")
    path.write_text("\n".join(lines))
    return path


class Protected(Strategy):
    instruments = ("rb",)

    def on_start(self):
        self.target("rb", 2)
        self.submit_stop("rb", "SELL", "CLOSE", 2, 3450)


def trades(result):
    lots = pl.when(pl.col("direction") == "BUY").then("volume").otherwise(-pl.col("volume"))
    return result.fills.select(pl.col("time").dt.day(), pl.col("instrument_id").str.tail(4), lots, "price").rows()


@pytest.mark.parametrize("instruments", [["rb"], []])
@pytest.mark.parametrize("act", [lambda s: s.target("rb", 2), lambda s: s.submit("rb", "BUY", "OPEN", 2)])
def test_a_position_rolls_at_the_open_after_the_interest_has_moved(act, instruments):
    result = run(months(), act, instruments=instruments)
    assert trades(result) == [(8, "2405", 2, 3500), (10, "2405", -2, 3500), (10, "2410", 2, 3850)]  # at 21:00
    assert result.statistics.profit == -result.statistics.fees == result.products["profit"].item() < 0
    assert result.prices("rb")["close"].to_list() == [3500] * 3 + [3850] * 5


def test_a_named_month_does_not_roll_but_needs_more_margin_and_expires():
    result = run(months(), lambda s: (s.history("rb", 1), s.target("rb2405", 1)))
    assert trades(result) == [(8, "2405", 1, 3500), (15, "2405", -1, 3500)]
    assert result.statements["margin"].to_list() == [0, 5_250, 7_000, 7_000, 7_000, 0, 0, 0]
    assert "Held until expiry" in repr(result)


def test_a_main_contract_that_expires_is_replaced():
    assert trades(backtest(Protected, months(moves=9)))[1:] == [(15, "2405", -2, 3500), (15, "2410", 2, 3850)]


@pytest.mark.parametrize(("moves", "closed", "opened"), [(2, 13, 13), (9, 15, 16)])
def test_on_ticks_the_position_and_its_stop_roll_too(tmp_path, moves, closed, opened):
    result = backtest(Protected, tick_file(tmp_path / "a.csv", moves))
    assert trades(result) == [
        (8, "2405", 2, 3501),
        (closed, "2405", -2, 3500),
        (opened, "2410", 2, 3851),
        (17, "2410", -2, 3750),
    ]


@pytest.mark.parametrize("source", ["bars", "only mains", "later start", "ticks"])
def test_each_bar_comes_once_and_the_history_joins_the_main_contracts(tmp_path, source):
    single, together, past = [], [], {}

    class Reader(Strategy):
        instruments, period = ("rb",), "1d"

        def on_bar(self, bar):
            single.append(bar.time.day)

        def on_all_bars(self, bars):
            together.append(bars["rb"].time.day)
            if together[-1] == 14:
                past.update({how: self.history("rb", 4, adjust=how) for how in ("raw", "difference", "ratio")})

    data = months()
    if source == "only mains":
        data = {"rb2405": data["rb2405"][:3], "rb2410": data["rb2410"][3:]}
    backtest(
        Reader,
        Data(
            play=tick_file(tmp_path / "a.csv") if source == "ticks" else data,
            start=20240514 * (source == "later start"),
        ),
    )
    assert tuple(single) == tuple(together) == {"ticks": DAYS[:-1], "later start": DAYS[4:]}.get(source, DAYS)
    assert [[bar.close for bar in bars] for bars in past.values()] == [[3500, 3500, 3850, 3850], *[[3850] * 4] * 2]
    assert source == "ticks" or [bars[0].high for bars in past.values()] == [3510, 3860, 3861]


def test_one_callback_gets_the_daily_bars_of_markets_with_different_hours():
    seen = []

    class Reader(Strategy):
        def on_all_bars(self, bars):
            seen.append(sorted(bars))
            for name in bars:
                self.target(name, 1)

    result = backtest(Reader, dict.fromkeys(("rb2410", "IF2409"), frame(CALM, CALM)))
    assert seen == [["CFFEX.IF2409", "SHFE.rb2410"]] * 2
    assert [f"{time:%d %H:%M}" for time in result.fills["time"]] == ["04 21:00", "05 09:30"]


@pytest.mark.parametrize("ticks", [False, True])
def test_all_contracts_have_their_new_prices_before_the_first_callback(ticks):
    class Spread(Strategy):
        def on_bar(self, bar):
            self.target("rb2410", 1)

    data = minutes(*((3700 + 30 * n,) * 4 for n in range(3)))
    data = data.select("datetime", last="close", new_volume="volume") if ticks else data
    assert backtest(Spread, {"rb2405": data, "rb2410": data}).fills["price"].to_list() == [3730]


def test_a_products_position_stays_the_same_between_the_trades_of_a_roll():
    class Holder(Strategy):
        instruments = ("IF", "rb")  # rb opens in the evening, when IF has yet to roll

        def on_all_bars(self, bars):
            if not self.position("IF"):
                self.submit("IF", "BUY", "OPEN", 1)

    data = months(moves=9)
    result = backtest(Holder, {"IF2405": data["rb2405"], "IF2409": data["rb2410"], "rb2410": data["rb2410"]})
    assert [one[1:3] for one in trades(result)] == [("2405", 1), ("2405", -1), ("2409", 1)]


def buy(strategy):
    strategy.submit("rb", "BUY", "OPEN", 2)


@pytest.mark.parametrize(
    ("act", "rolled"),
    [
        (lambda s: s.submit("rb", "SELL", "CLOSE", 2), [-2]),
        (lambda s: s.submit("rb", "SELL", "CLOSE", 2, 3800), [-2]),
        (lambda s: s.submit("rb", "SELL", "CLOSE", 1), [-1, -1, 1]),
        (lambda s: s.submit("rb", "SELL", "CLOSE", 2, 3855), [-2, 2, -2]),
        (lambda s: s.cancel(s.submit("rb", "SELL", "CLOSE", 2, 3855)), [-2, 2]),
        (lambda s: s.target("rb", 0), [-2]),
        (lambda s: s.target("rb", -1), [-2, -1]),
        (lambda s: s.target("rb", None), [-2, 2]),
        (lambda s: s.submit_stop("rb", "SELL", "CLOSE", 2, 3900), [-2]),
        (lambda s: (s.target("rb", 2), s.submit_stop("rb", "SELL", "CLOSE", 2, 3900)), [-2]),
    ],
)
def test_the_strategy_acts_before_a_roll(act, rolled):
    result = run(months(), buy, None, act, instruments=["rb"])
    assert ([one[2] for one in trades(result)], result.rejections) == ([2, *rolled], 0)
    assert result.fills["trading_day"].dt.day().to_list() == [9] + [13] * len(rolled)


@pytest.mark.parametrize(("second", "lots"), [(10, [2, -2]), (20, [2, -2, 2, -2]), (40, [2, -2, 2, -2])])
def test_on_ticks_close_works_before_during_and_after_a_roll(tmp_path, second, lots):
    class Leaver(Strategy):
        instruments = ("rb",)

        def on_tick(self, tick):
            if (tick.time.day, tick.time.second) == (9, 10):
                buy(self)
            elif (tick.time.day, tick.time.second) == (13, second):
                self.submit("rb", "SELL", "CLOSE", 2)

    assert [one[2] for one in trades(backtest(Leaver, tick_file(tmp_path / "a.csv")))] == lots


@pytest.mark.parametrize("act", [buy, lambda s: s.target("rb", 2)])
@pytest.mark.parametrize("locked", [False, True])
def test_a_roll_opens_only_what_it_has_closed(act, locked):
    near = frame(*[(3300,) * 4 if n == 3 else (3500, 3510, 3490, 3500) for n in range(6)], start=START, oi=10_001)
    result = run(months() | {"rb2405": near if locked else near[[0, 1, 2, 4, 5]]}, act, instruments=["rb"])
    assert trades(result)[1:] == [(13, "2405", -2, 3500), (13, "2410", 2, 3850)]


def test_a_position_in_a_series_that_ends_early_gets_a_warning():
    result = run({"IF88": frame(*[CALM] * 3), "rb2410": frame(*[CALM] * 5)}, lambda s: s.target("IF", 1))
    assert "The bars end early for CFFEX.IF (2024-03-06)" in repr(result)


def test_lots_that_are_about_to_roll_count_in_the_new_month():
    class Holder(Strategy):
        instruments = ("rb",)

        def on_bar(self, bar):
            if not self.position(bar.instrument_id):
                self.submit(bar.instrument_id, "BUY", "OPEN", 1)

    assert [one[2] for one in trades(backtest(Holder, months()))] == [1, -1, 1]


def locked(month="", prices=()):
    """Return eight days of rb2409 at 3500 and rb2410 at 3850. One is locked on 13 and 14 May, when the roll is due."""

    def bars(price, locks):
        usual = [(one, one + 10, one - 10, one) for one in (price, (price, *locks)[-1])]
        return [usual[0]] * 3 + ([(one,) * 4 for one in locks] or usual) + [usual[1]] * 3

    held = [5_001 if n < 2 else 20_001 for n in range(8)]
    return {
        "rb2409": frame(*bars(3500, prices * (month == "old")), start=START, oi=10_001),
        "rb2410": frame(*bars(3850, prices * (month == "new")), start=START, oi=held, volume=held),
    }


OLD_LOCKED = ("old", (3300, 3100))


def keep(strategy):
    strategy.target("rb", strategy.position("rb"))


def test_a_target_does_not_trade_the_new_month_while_the_old_one_is_locked():
    acts = lambda s: s.target("rb", 2), None, lambda s: s.target("rb", -5), keep, keep, keep
    assert [one[2] for one in trades(run(locked(*OLD_LOCKED), *acts, instruments=["rb"]))] == [2, -2, 2]


def test_the_old_month_stays_while_the_new_one_is_locked():
    result = run(locked("new", (4050, 4250)), buy, instruments=["rb"])
    assert [one[:3] for one in trades(result)[1:]] == [(14, "2409", -2), (14, "2410", 2)]  # the night of 15 May


def test_a_reversal_whose_close_waits_for_the_roll_ends_short():
    def reverse(strategy):
        strategy.submit("rb", "SELL", "CLOSE", 2, 3855)
        strategy.submit("rb", "SELL", "OPEN", 2, 3850)

    result = run(locked(), buy, None, reverse, instruments=["rb"])
    assert (sum(one[2] for one in trades(result)), result.rejections) == (-2, 0)


def test_a_rejected_opening_leaves_the_position_closed():
    seen, data = [], locked()
    data["rb2410"] = data["rb2410"].with_columns(pl.col("open", "high", "low", "close") + 350)
    run(data, buy, None, None, lambda s: seen.append(s.position("rb")), cash=5_400, instruments=["rb"])
    assert seen == [0]


@pytest.mark.parametrize(("cancels", "status", "day"), [(True, "Cancelled", 10), (False, "Expired", 13)])
def test_a_close_that_waits_for_a_roll_ends_like_any_other(cancels, status, day):
    ended = []

    class Seller(Strategy):
        instruments, order = ("rb",), None

        def on_bar(self, bar):
            if bar.time.day == 8:
                buy(self)
            elif bar.time.day == 10:
                self.order = self.submit("rb", "SELL", "CLOSE", 2, 3855)
                if cancels:
                    self.cancel(self.order)

        def on_order(self, order):
            if order is self.order:
                ended.append((order.status, self.now().day))

    assert sum(one[2] for one in trades(backtest(Seller, locked(*OLD_LOCKED)))) == 2
    assert ended == [(status, day)]


def daily(prices, held, volume=None):
    return frame(*[(one, one + 2, one - 2, one) for one in prices], start=START, oi=held, volume=volume or held)


def two_products():
    return months() | {"m2409": daily([3000] * 8, 901)}


def test_a_stop_shifts_by_the_gap_of_the_roll_day():
    data = {"rb2409": daily([3500] * 5, 101), "rb2410": daily([3450, 3450, 3430, 3430, 3430], [51, 51, 201, 201, 201])}
    stops = []
    result = run(data, buy, lambda s: stops.append(s.submit_stop("rb", "SELL", "CLOSE", 2, 3485)), instruments=["rb"])
    assert (stops[0].price, trades(result)[-1][1:]) == (3415, ("2410", 2, 3430))


def test_a_reversal_on_a_roll_day_fills_at_the_open_of_a_product_without_a_night():
    held = [51, 201, 201, 201]
    later = frame(*[(3600, 3610, 3490, 3500)] * 4, start=START, oi=held, volume=held)
    data = {"jd2409": daily([4000] * 4, 101), "jd2410": later, "rb2410": daily([3300] * 4, 901)}

    class Turn(Strategy):
        def on_all_bars(self, bars):
            self.target("jd", 1 if bars["jd"].time.day < 9 else -1)

    assert trades(backtest(Turn, data, instruments=["jd", "rb"]))[-1] == (10, "2410", -1, 3600)


@pytest.mark.parametrize(
    ("near", "main"),
    [((11, 11), "2502"), ((11, 999), "2410"), ((999, 11), "2410"), ((301, 11), "2410")],
)
def test_a_main_contract_that_leads_in_neither_figure_gives_way_to_the_most_held(near, main):
    held, volume = ([999, one, one] for one in near)
    data = {
        "rb2410": daily([3500] * 3, held, volume),
        "rb2501": daily([3500] * 3, 101, 301),
        "rb2502": daily([3500] * 3, 301, 101),
    }
    assert trades(run(data, buy, instruments=["rb"]))[-1][1] == main


@pytest.mark.parametrize("products", [("jd", "lh"), ("rb", "hc")])
def test_a_target_that_frees_margin_trades_before_one_that_needs_it(products):
    data = {f"{code}2410": frame(*[(4000, 4050, 3950, 4005)] * 4, start=START) for code in (*products, "ss")}
    opened, closed = products

    class Switch(Strategy):
        def on_start(self):
            self.target(closed, 1)

        def on_all_bars(self, bars):
            self.target(opened, 1)
            self.target(closed, 0)

    margin = backtest(Switch, Data(play=data, end=20240508)).statistics.max_margin
    result = backtest(Switch, data, cash=margin * 1.4)
    assert ([one[2:] for one in trades(result)], result.rejections) == ([(1, 4000), (-1, 4000), (1, 4000)], 0)


def test_the_new_month_opens_at_the_tick_that_closes_the_old_one(tmp_path):
    closing, opening = backtest(Protected, tick_file(tmp_path / "ticks.csv")).fills["time"][1:3]
    assert (opening - closing).total_seconds() < 1


@pytest.mark.parametrize("moves", [2, 9])
def test_a_round_trip_goes_on_through_a_roll_whose_costs_are_shown(tmp_path, moves):
    exit_ = [None] * 5 + [lambda s: s.target("rb", 0)]
    result = run(months(moves), buy, *exit_, instruments=["rb"], fee_per_lot=3, slippage=1)
    cost = 52 if moves == 2 else 26  # an expiry is free
    assert result.rolls.drop("time").rows() == [("rb", "SHFE.rb2405", "SHFE.rb2410", "LONG", 2, 3500, 3850, cost)]
    assert result.product_round_trips.drop("opened", "closed").rows() == [("rb", "LONG", 2, 1, 52 + cost, -52 - cost)]
    figures = result.statistics
    assert (figures.round_trips, figures.product_round_trips, figures.rolled_volume) == (2, 1, 2)
    assert (figures.roll_cost, figures.profit) == (cost, -52 - cost)
    assert "<p>rb · " in result.save(tmp_path).read_text("utf-8")


@pytest.mark.parametrize(("lots", "rolled", "trips"), [(0, 0, 1), (-1, 0, 1), (1, 1, 0), (3, 2, 0)])
def test_only_the_lots_that_are_opened_again_count_as_rolled(lots, rolled, trips):
    figures = run(months(), buy, None, lambda s: s.target("rb", lots), instruments=["rb"]).statistics
    assert (figures.rolled_volume, figures.product_round_trips) == (rolled, trips)


def test_a_continuous_series_is_warned_of_unless_it_names_its_months(tmp_path):
    series = daily([3500, 3500, 3850, 3850], 901)
    result = backtest(Protected, {"RB88": series})
    assert result.warnings[0].startswith("A continuous series was traded: SHFE.rb.")
    assert "A continuous series was traded" in result.save(tmp_path).read_text("utf-8")
    with pytest.warns(UserWarning, match="A continuous series was traded"):
        sweep(Protected, {"period": ["1d"]}, {"RB88": series})
    named = series.with_columns(dominant_id=pl.Series(["RB2405"] * 2 + ["RB2410"] * 2))
    result = backtest(Protected, {"RB88": named})
    assert (result.statistics.profit, "continuous" in repr(result)) == (-result.statistics.fees, False)


@pytest.mark.parametrize("on_ticks", [False, True])
def test_every_method_takes_a_former_main_contract_for_its_product(on_ticks, tmp_path):
    answers = []

    class Keeper(Strategy):
        instruments = ("rb",)

        def on_start(self):
            self.kept = self.instruments[0]
            self.target(self.kept, 2)

        def on_tick(self, tick):
            if tick.time.day != 14 or answers:
                return
            orders = [
                self.submit(self.kept, "BUY", "OPEN", 1, 3_800),
                self.submit_stop(self.kept, "BUY", "OPEN", 1, 4e3),
            ]
            assert {order.instrument_id for order in orders} == {"SHFE.rb2410"}
            queries = self.position, self.orders, self.book, self.contract, self.main_contract, self.day_prices
            for name in (self.kept, "rb"):
                answers.append([*(query(name) for query in queries), self.history(name, 3, "1d")])
            assert answers[0][:2] == [2, orders]
            self.cancel_all(self.kept)

        def on_stop(self):
            answers.append(self.orders())

    backtest(Keeper, tick_file(tmp_path / "a.csv") if on_ticks else months())
    assert answers == [answers[1], answers[1], []]


@pytest.mark.parametrize("on_ticks", [False, True])
@pytest.mark.parametrize("instruments", [("rb2405", "rb2410"), ("rb", "rb2410")])
@pytest.mark.parametrize(("name", "left"), [("rb", []), ("SHFE.rb", []), ("SHFE.rb2405", ["SHFE.rb2410"] * 2)])
def test_cancel_all_covers_every_month_of_a_product(on_ticks, instruments, name, left, tmp_path):
    seen = []

    class Spread(Strategy):
        def on_tick(self, tick):
            if tick.time.day == 8 and not self.orders():
                for month, price in (("SHFE.rb2405", 3_400), ("SHFE.rb2410", 3_740)):
                    self.submit(month, "BUY", "OPEN", 1, price, time_condition="GTC")
                    self.submit_stop(month, "BUY", "OPEN", 1, 4_000)
            elif tick.time.day == 9 and not seen:
                seen.append(len(self.orders()))
                self.cancel_all(name)

        def on_stop(self):
            seen.append([order.instrument_id for order in self.orders()])

    Spread.instruments = instruments
    backtest(Spread, tick_file(tmp_path / "a.csv") if on_ticks else months())
    assert seen == [4, left]
