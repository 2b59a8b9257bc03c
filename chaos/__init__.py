"""Fault injection for real and simulated clusters, and checkers for the results.

`cli` starts a `campaign` of runs. In each `run`, a script from `scenarios` gets a `context`.

* `lab` starts a local cluster of `node` processes, and `attach` uses a deployed one
* `faults` and `disk` break the cluster
* `workload`, `load` and `program` trade on it
* `records` saves what happened, `checkers` checks it, and `results` reports it
* `sim` is the deterministic simulator, and `faulty` is a node with planted faults for practice

See DESIGN.md.
"""

import storage.user_modules  # noqa: F401 (installs an import hook)
