"""vn.py's stock strategies in its own backtester and in ours, trade by trade. `test_vnpy.py` runs this file.

The bars are random, or real ones if QAEXCHANGE_DATA is set.
"""

import importlib
import os
import random
from collections import Counter
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

import polars as pl
import pytest
from vnpy.trader.constant import Direction, Exchange, Interval
from vnpy.trader.object import BarData
from vnpy_ctastrategy.backtesting import BacktestingEngine
from vnpy_ctastrategy.base import EngineType

from qaexchange.backtest import Data, ReadOptions, backtest
from tests.node.backtest.conftest import own_cache  # noqa: F401 (a fixture)

STOCK = (
    "atr_rsi",
    "boll_channel",
    "double_ma",
    "dual_thrust",
    "king_keltner",
    "multi_signal",
    "multi_timeframe",
    "turtle_signal",
)
PRICES = ("open", "high", "low", "close")


class Judge(BacktestingEngine):
    """vn.py's engine with two differences that the manual lists: a high or low must pass a limit order, and
    `TargetPosTemplate` acts as it does live.
    """

    engine_type = EngineType.LIVE

    def cross_limit_order(self):
        bar = self.bar
        self.bar = replace(
            bar, high_price=max(bar.high_price - 1, bar.open_price), low_price=min(bar.low_price + 1, bar.open_price)
        )
        super().cross_limit_order()
        self.bar = bar


@pytest.fixture(scope="module")
def bars():
    if folder := os.environ.get("QAEXCHANGE_DATA"):
        frame = pl.read_csv(Path(folder, "recordings/bars_ctpbee_rb2401_1m.csv"), try_parse_dates=True)
        frame = frame.select(
            pl.col("datetime") - timedelta(minutes=1),
            *(pl.col(f"{name}_price").alias(name) for name in PRICES),
            "volume",
        )
        return frame.filter(~pl.col("datetime").dt.hour().is_in([8, 20])).sort("datetime")  # without the auctions
    rng, price, rows = random.Random(1), 3700, []
    for day in (day for n in range(18) if (day := datetime(2023, 9, 4) + timedelta(n)).weekday() < 5):
        for minute in (*range(540, 615), *range(630, 690), *range(810, 900)):
            path = [price := price + rng.randint(-2, 2) for _ in range(6)]
            rows.append((day + timedelta(minutes=minute), path[0], max(path), min(path), price, 901))
    return pl.DataFrame(rows, ["datetime", *PRICES, "volume"], orient="row")


@pytest.mark.parametrize("name", STOCK)
def test_a_stock_strategy_trades_the_same_lots_at_the_same_prices_in_each_bar(bars, name):
    kind = getattr(
        importlib.import_module(f"vnpy_ctastrategy.strategies.{name}_strategy"),
        f"{name.title().replace('_', '')}Strategy",
    )
    setting = {"boll_dev": 1.0} if name == "boll_channel" else {}  # it would not trade in so few bars
    engine = Judge()
    engine.output = engine.load_bar = lambda *_: []
    engine.set_parameters("rb2401.SHFE", Interval.MINUTE, bars["datetime"][0], 0, 0, 10, 1)
    engine.add_strategy(kind, setting)
    engine.history_data = [
        BarData("", "rb2401", Exchange.SHFE, time, Interval.MINUTE, volume, 0, 0, *prices)
        for time, *prices, volume in bars.iter_rows()
    ]
    engine.run_backtesting()
    result = backtest(kind, Data(play={"rb2401": bars}, options=ReadOptions(stamped="begin")), parameters=setting)
    theirs, ours = Counter(), Counter()
    for trade in engine.trades.values():
        theirs[f"{trade.datetime:%F %R}", trade.direction is Direction.LONG, trade.price] += trade.volume
    for time, direction, price, lots in result.fills.select("time", "direction", "price", "volume").rows():
        ours[f"{time:%F %R}", direction == "BUY", price] += lots
    assert (sorted(ours - theirs), sorted(theirs - ours)) == ([], [])
    assert theirs
