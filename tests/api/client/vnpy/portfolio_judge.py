"""vn.py's portfolio strategies in its own backtester and in ours. `test_vnpy.py` runs this file."""

import random
from collections import Counter
from dataclasses import replace
from datetime import datetime, timedelta

import polars as pl
import pytest
from vnpy.trader.constant import Direction, Exchange, Interval
from vnpy.trader.object import BarData
from vnpy_portfoliostrategy import BacktestingEngine, StrategyTemplate
from vnpy_portfoliostrategy.strategies.pair_trading_strategy import PairTradingStrategy
from vnpy_portfoliostrategy.strategies.portfolio_boll_channel_strategy import PortfolioBollChannelStrategy
from vnpy_portfoliostrategy.strategies.trend_following_strategy import TrendFollowingStrategy

from qaexchange.backtest import Data, ReadOptions, backtest
from tests.api.client import test_live_strategy as scripted
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)
from tests.node.backtest.test_rolls import months, tick_file, trades, two_products

CODES = ("rb2405", "hc2405")
SYMBOLS = [f"{code}.SHFE" for code in CODES]


class Judge(BacktestingEngine):
    """vn.py's engine with two differences that the manual lists: a high or low must pass a limit order, and an order
    that has rested ends with the day.
    """

    def cross_limit_order(self):
        if self.datetime.time() == datetime.min.time().replace(hour=9):
            for name, order in list(self.active_limit_orders.items()):
                if order.status.name == "NOTTRADED":
                    self.cancel_order(self.strategy, name)
        bars = self.bars
        self.bars = {
            name: replace(
                bar,
                high_price=max(bar.high_price - 1, bar.open_price),
                low_price=min(bar.low_price + 1, bar.open_price),
            )
            for name, bar in bars.items()
        }
        super().cross_limit_order()
        self.bars = bars


def random_bars(code, days):
    rng, price, rows = random.Random(code), 3700, []
    for day in days:
        for minute in (*range(540, 615), *range(630, 690), *range(810, 900)):
            path = [price := price + rng.randint(-2, 2) for _ in range(4)]
            rows.append((day + timedelta(minutes=minute), path[0], max(path), min(path), price, 901))
    return pl.DataFrame(rows, ["datetime", "open", "high", "low", "close", "volume"], orient="row")


@pytest.mark.parametrize(
    ("kind", "setting", "warm_up", "count"),
    [
        (PairTradingStrategy, {}, 0, 8),
        (TrendFollowingStrategy, {"trailing_percent": 0.2, "price_add": 1}, 9, 12),
        (PortfolioBollChannelStrategy, {"sl_multiplier": 0.5}, 9, 64),  # it needs 100 bars of two hours
    ],
)
def test_a_stock_strategy_trades_the_same_lots_at_the_same_prices_in_each_bar(kind, setting, warm_up, count):
    """vn.py's backtester warms up on the first days of the data, one fewer than `load_bars` asks for."""
    days = [day for n in range(2 * count) if (day := datetime(2023, 10, 9) + timedelta(n)).weekday() < 5][:count]
    frames = {code: random_bars(code, days) for code in CODES}
    engine = Judge()
    engine.output = print
    engine.set_parameters(SYMBOLS, Interval.MINUTE, days[0], *(dict.fromkeys(SYMBOLS, one) for one in (0, 0, 10, 1)))
    engine.add_strategy(kind, setting)
    for code, frame in frames.items():
        for time, *prices, volume in frame.iter_rows():
            bar = BarData("", code, Exchange.SHFE, time, Interval.MINUTE, volume, 0, 0, *prices)
            engine.dts.add(time)
            engine.history_data[time, bar.vt_symbol] = bar
    engine.run_backtesting()
    data = Data(play=frames, start=days[warm_up].date(), options=ReadOptions(stamped="begin"))
    result = backtest(kind, data, parameters=setting, instruments=CODES)
    theirs, ours = Counter(), Counter()
    for one in engine.trades.values():
        theirs[f"{one.datetime:%F %R}", f"SHFE.{one.symbol}", one.direction is Direction.LONG, one.price] += one.volume
    for fill in result.fills.iter_rows(named=True):
        ours[f"{fill['time']:%F %R}", fill["instrument_id"], fill["direction"] == "BUY", fill["price"]] += fill[
            "volume"
        ]
    assert (sorted(ours - theirs), sorted(theirs - ours)) == ([], [])
    assert len(theirs) > 10
    assert not result.rejections


def holder(seen):
    class Holder(StrategyTemplate):
        def on_init(self):
            self.load_bars(2)

        def on_bars(self, bars):
            seen.append({name: (bar.close_price, self.get_pos(name)) for name, bar in bars.items()})
            for name in bars:
                self.set_target(name, 2)
            self.rebalance_portfolio(bars)

    return Holder


@pytest.mark.parametrize(("adjust", "price"), [(None, 3850), ("difference", 3500), ("ratio", 3500)])
def test_products_roll_under_one_symbol(adjust, price):
    seen = []
    result = backtest(holder(seen), two_products(), instruments=["rb", "m"], adjust=adjust)
    assert seen[0] == {"rb.SHFE": (3500, 0), "m.DCE": (3000, 0)}
    assert seen[-1] == {"rb.SHFE": (price, 2), "m.DCE": (3000, 2)}
    assert result.rolls.select("product", "volume").rows() == [("rb", 2)]
    assert result.fills.height == 4


def test_load_bars_counts_the_dates_that_have_bars():
    seen = []
    backtest(holder(seen), Data(play=months(), start=20240513), instruments=["rb"], adjust="difference")
    assert seen[:3] == [{"rb.SHFE": (3850, 0)}] * 3  # Thursday's old month, Friday, and Monday's own bar
    assert len(seen) == 2 + 5


def test_on_ticks_a_template_gets_ticks_or_else_bars(tmp_path):
    unused = []

    class Ticker(holder(unused)):
        def on_tick(self, tick):
            if not self.get_pos(tick.vt_symbol) and not self.active_orderids:
                self.buy(tick.vt_symbol, tick.ask_price_1, 1)

    path = tick_file(tmp_path / "ticks.csv")
    assert [one[1:3] for one in trades(backtest(Ticker, path, instruments=["rb"]))] == [
        ("2405", 1), ("2405", -1), ("2410", 1),
    ]  # fmt: skip
    backtest(holder(seen := []), path, instruments=["rb"])
    assert (unused, seen[0]) == ([], {"rb.SHFE": (3500, 0)})


def test_a_restart_restores_positions_and_targets(tmp_path, monkeypatch):
    monkeypatch.setattr("vnpy.trader.utility.TEMP_DIR", tmp_path)
    seen = []

    class Keeper(holder([])):
        def on_start(self):
            (name,) = self.vt_symbols
            seen.append((self.get_pos(name), self.get_target(name), self.get_target("another")))
            self.set_target(name, 7)

    client = scripted.Client()
    for change in (lambda: client.buy(3), client.traded.clear, list):
        scripted.run(Keeper, client)
        change()
    assert seen == [(2, 2, 0), (2, 7, 0), (0, 0, 0)]
