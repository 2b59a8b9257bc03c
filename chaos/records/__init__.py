"""The files of a run, in its `directory`: the clients' `history`, the `replicated_log` and the `environment`.

`watch` records the nodes' status, and `evidence` reads a saved run for the checkers.
"""
