"""Backtests as functions, for notebooks. They need the distribution `qaexchange`, not just the client."""

try:
    from node.backtest.markets import Data
except ModuleNotFoundError as error:
    if error.name != "node":
        raise
    raise ImportError("backtests need the whole exchange: install qaexchange instead of qaexchange-client") from None
from node.backtest.result import Result
from node.backtest.running import backtest
from node.backtest.statistics import Statistics
from node.backtest.sweeps import sweep
from node.recordings.options import ReadOptions

__all__ = ["Data", "ReadOptions", "Result", "Statistics", "backtest", "sweep"]
