"""The ways in which `qaexchange up` controls the nodes that it has started.

* `demo_lock` asks them for a simulated market, and `ctp_port` tells them the port of the CTP front
* `fault_socket` and `fault_port` carry requests for faults, which `node_faults` injects
"""
