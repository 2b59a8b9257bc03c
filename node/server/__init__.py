"""The running node.

* `process` handles its signals and exit status, and `app` starts and stops its `parts`
* `state_machine` connects the exchange to Raft
* `tasks` has the leader's work for the exchange, and the checks of the cluster's health
* `api_worker` is the entry point of a process that serves WebSockets
* `observability` measures and traces the node, and `up_hooks` lets `qaexchange up` control it
"""
