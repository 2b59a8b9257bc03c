"""The strategy interface. One file runs in `qaexchange backtest` and, with `run`, on a cluster (docs/backtest.md).

* `base` has `Strategy`, and `records` the types that its callbacks receive.
* `trader` keeps a strategy's orders and positions, and calls it. Its host is `live` or `node.backtest`.
* `loading` finds the class in a file, and sets its parameters.
"""

from api.client.strategy.base import Strategy
from api.client.strategy.live import run
from api.client.strategy.records import Bar, Book, Contract, DayPrices, Fill, Funds, Order, StrategyError, Tick

__all__ = ["Bar", "Book", "Contract", "DayPrices", "Fill", "Funds", "Order", "Strategy", "StrategyError", "Tick", "run"]
