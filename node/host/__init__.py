"""The surroundings of a process, which the node and every command share.

* `config` loads `cluster.toml`, `security` has the secrets and certificates, and `mail` sets up outgoing email
* `native` compiles the exchange, and loads the build
* `runtime` has logging, clocks and child processes; `cores` and `open_files` find the machine's limits
* `status` polls the cluster's nodes, and `terminal` prints tables
* `errors` has the errors that an operator can fix
"""
