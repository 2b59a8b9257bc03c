"""Leaves a leader that has fallen silent, as soon as the cluster has replaced it (api/ws/PROTOCOL.md).

`inquiry` has the rule, without I/O. `tasks` applies it under trio, and `blocking` to the requests of `SyncClient`.
"""
