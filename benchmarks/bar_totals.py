"""Runs vn.py's DoubleMaStrategy in a new process, from a CSV file of bars to the statistics, here and in vn.py.

The first run in a folder stores the bars there: in our cache, or in vn.py's SQLite database. Later runs load them.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Final, NamedTuple

from qaexchange.strategy import Contract

OURS: Final = """
import sys
from qaexchange.backtest import backtest
from vnpy_ctastrategy.strategies.double_ma_strategy import DoubleMaStrategy

print(backtest(DoubleMaStrategy, sys.argv[1], cash=10**7).fills.height)
"""
VNPY: Final = """
import csv, sys
from datetime import datetime
from vnpy.trader.constant import Exchange, Interval
from vnpy.trader.database import get_database
from vnpy.trader.object import BarData
from vnpy_ctastrategy.backtesting import BacktestingEngine
from vnpy_ctastrategy.strategies.double_ma_strategy import DoubleMaStrategy

path, period, size, tick = sys.argv[1:]
interval = Interval.DAILY if period == "1d" else Interval.MINUTE
database = get_database()
if not database.get_bar_overview():
    rows = csv.reader(open(path))
    next(rows)
    database.save_bar_data([
        BarData("", "x", Exchange.SHFE, datetime.fromisoformat(time), interval, float(lots), 0, 0, *map(float, prices))
        for time, *prices, lots in rows
    ])
(stored,) = database.get_bar_overview()
engine = BacktestingEngine()
engine.set_parameters("x.SHFE", interval, stored.start, 0, 0, int(size), float(tick), 10**7, stored.end)
engine.add_strategy(DoubleMaStrategy, {})
engine.load_data()
assert len(engine.history_data) == stored.count, "vn.py did not load every bar"
engine.run_backtesting()
engine.calculate_result()
engine.calculate_statistics(output=False)
print(len(engine.trades))
"""


class Run(NamedTuple):
    seconds: float  # elapsed
    fills: int


def run_both(folder: Path, path: Path, period: str, contract: Contract) -> list[Run]:
    """Return our run and vn.py's."""
    (folder / ".vntrader").mkdir(parents=True, exist_ok=True)  # or vn.py would use the user's own database
    environ = os.environ | {"XDG_CACHE_HOME": str(folder), "QAEXCHANGE_COMPILED": "no", "TZ": "Asia/Shanghai"}
    environ.pop("PYTHONDONTWRITEBYTECODE", None)
    arguments = str(path), period, str(contract.volume_multiple), str(contract.price_tick)
    runs = []
    for program in (OURS, VNPY):
        began = time.perf_counter()
        output = subprocess.check_output([sys.executable, "-P", "-c", program, *arguments], env=environ, cwd=folder)
        runs.append(Run(time.perf_counter() - began, int(output.split()[-1])))
    return runs
