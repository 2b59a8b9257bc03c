"""Gets a cluster past a command that raises an exception on every node (chaos/runbooks/failing-command.md).

`search` finds such commands in a stopped node's log. `consensus.log.rewrite` replaces them with RejectCommand, so that
followers, backups and replays all see the same entries. `blocklist` keeps a retry from stopping the cluster again.
"""
