"""A cluster on one machine, for `qaexchange up`, tests and benchmarks.

* `cluster` starts and stops the node processes; `layout` and `ports` choose their ports
* `leader_proxy` provides one stable address that follows the leader
* `demo` runs the demo traders, and `faults` kills and pauses nodes on demand
* `ctp_front` serves CTP programs, and `tqsdk_settings` points TqSdk at the cluster

The nodes' side of this is in `node.server.up_hooks`.
"""
