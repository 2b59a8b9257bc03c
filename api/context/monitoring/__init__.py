"""Health checks and problems.

`health` decides readiness and health, `history_copies` decides whether a member can leave, and `elections` records
leader changes. `problems` is the catalogue of what a node can report, such as lasting `server_errors`.
"""
