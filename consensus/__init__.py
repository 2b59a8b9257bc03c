"""The replicated log: Raft through PySyncObj, with durability and the safety checks that the library lacks.

`replica` is the async interface. `core` is the same replica without I/O, which the simulator also drives.

* `protocol`: our subclass of PySyncObj, and the checks of its messages
* `leadership`: elections, the lease and handovers; `members`: who belongs to the cluster
* `log`, `snapshotting`, `network`: the disk and the links
* `flow_control`: how commands become entries, and how fast they are sent; `loop`: when consensus runs
* `monitoring`: health and latency

DESIGN.md explains the design and lists the hazards (P1 to P25) that comments refer to.
"""

import storage.user_modules  # noqa: F401 (installs an import hook)
