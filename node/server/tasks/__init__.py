"""Background tasks of a node, which `node.server.app` runs under the supervisor.

`market` has the leader's work for the exchange, and `health` watches the node and its cluster.
"""
