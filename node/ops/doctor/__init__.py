"""Read-only diagnostics for `qaexchange doctor`.

`diagnose` runs all checks and collects their `findings`: `machine` (Python, packages, limits, clock), `disks` (space,
permissions, file systems), `nodes` and `ports` (startup problems), `gateways` (FIX and CTP) and `cluster` (problems
that nodes report). Checks that `serve` or `status` also perform use the same functions.
"""
