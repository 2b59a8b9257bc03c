"""Backtests: a strategy trades on the exchange's own state machine, in one process (docs/backtest.md).

On bars, a fill model calls the exchange's risk checks, clearing and settlement directly. Nothing here needs Linux.

* `running` has `backtest`, and `sweeps` has `sweep`. Users import both from `qaexchange.backtest`.
* `markets` converts files or a `generated` market to a recording, which the `cache` keeps.
* `engine` plays ticks on a local `exchange`. For each contract, a `feed` makes ticks and `bars`.
* `bar_engine` plays bars from the `bar_store`, with a `bar_feed` for each contract. `bar_fills` matches the orders.
  `bar_writer` fills the store, and `bar_mains` chooses its main contracts.
  `tick_mains` applies the same rule to the history of a backtest on ticks.
* `host` has what both engines share, and `costs` the options for fees and slippage.
* `result` has the frames, `statistics` the figures, `doubts` the warnings, and `report` the HTML page.
  `roll_trades` finds the rolls among the fills.
"""
