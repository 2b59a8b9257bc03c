"""Backtests: a strategy trades on the exchange's own state machine, in one process (docs/backtest.md).

* `running` has `backtest`, and `sweeps` has `sweep`. Users import both from `qaexchange.backtest`.
* `markets` converts files or a `generated` market to a recording, which the `cache` keeps.
* `engine` plays the recording on a local `exchange`. For each contract, a `feed` makes ticks and `bars`.
* `result` has the frames, `statistics` the figures, and `report` the HTML page.
"""
