"""The load on a cluster during a run. `traffic` runs the ordinary clients of `chaos.workload`.

Some scenarios add a `crowd` of sockets, a `flood` of orders, or a `greedy` user.
"""
