"""The work that keeps the market running. Only the leader proposes its commands.

* `bootstrap`: sets up a new cluster's trading rules, instruments and administrator
* `advance_clock`: fires the exchange's timers through the log
* `rollover`: lists new contract months, and warns about missing holidays
* `daily_settlement`: settles each trading day at `[market] settle_at`, and detects an overdue settlement
* `generator`: simulates market activity, with a price history and live quotes and trades
* `held_orders`: lets traders' commands wait for a settlement
* `contest_work`: lets a played market wait for a contest's stops and liquidations
* `long_pauses`: names the contracts whose stops or liquidations have waited long for quotes
* `quote_probe`: notices a generator that does not quote
* `config_edits`, `config_differences`: warn about edits of `cluster.toml` that do not reach the exchange
"""
