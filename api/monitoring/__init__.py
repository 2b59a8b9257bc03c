"""Metrics and health checks.

`metrics` declares the scalar metrics, `prometheus` serves `/metrics`, `health` decides readiness and health,
`history_copies` decides whether a member can leave, and `elections` records leader changes.
`problem_list` collects a node's current `problems`, such as lasting `server_errors`.
"""
