"""Background tasks of a node. `node.app` runs them under the supervisor.

* `bootstrap`: sets up a new cluster's trading rules, instruments and administrator
* `advance_clock`: fires the exchange's timers through the log
* `rollover`: lists new contract months, and warns about missing holidays
* `daily_settlement`: settles each trading day at `[market] settle_at`, and detects an overdue settlement
* `generator`: simulates market activity, with a price history and live quotes and trades
* `held_orders`: lets traders' commands wait for a settlement
* `long_pauses`: names the contracts whose stops or liquidations have waited long for quotes
* `disk_space`: warns about low disk space, and stops accepting orders before the disk is full
* `member_versions`: asks the other members which release they run and which trading rules they support
* `log_probe`: notices deleted log files
* `port_probe`, `quote_probe`: notice a closed FIX port or CTP front, and a generator that does not quote
* `shared_settings`: reports the settings that differ between nodes
* `warnings`: logs the list of problems
"""
