"""The Raft protocol. `raft` is our subclass of PySyncObj, and all its messages pass through `transport`.

`guards` checks incoming messages, `sync_barrier` delays outgoing ones, and `peers` keeps the state of each peer.
"""
