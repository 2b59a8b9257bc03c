"""Installation of nodes on machines.

`hosts` generates a multi-machine configuration, `bundle` packs each machine's files and `join` installs them.
`preflight` checks that a node can start, and `systemd_unit` sets it up as a service.
"""
