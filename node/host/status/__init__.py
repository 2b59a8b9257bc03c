"""The status of a cluster, as seen from outside it.

`cluster_status` polls all nodes and compares their state hashes. `distances`, `leader_changes` and `node_problems` word
what `status`, `doctor` and `up` report.
"""
