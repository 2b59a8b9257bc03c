"""The exchange, and everything that runs it. Each package imports only those below it in this list.

* `cli`: the command line
* `ops`: the tools that install, check and test a cluster, and a cluster on one machine
* `server`: the running node
* `backtest`: runs a strategy on the state machine alone
* `backup`: backups, and recovery from them
* `history`: the queryable history, and snapshots of the state
* `prices`: generated, recorded and live markets
* `recordings`: reads files of ticks and bars
* `host`: the settings, secrets and compiled code of a process, and its view of the machine and the cluster
* `views`: market data and rejection texts, which are derived from events
* `terms`: instrument definitions as users write them
* `exchange`: the deterministic state machine
"""

import storage.user_modules  # noqa: F401 (installs an import hook)
