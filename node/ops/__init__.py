"""The tools around a cluster. A deployed node imports none of them.

* `install` sets up nodes on machines, and `kubernetes` has the Jobs of the Helm chart
* `doctor` diagnoses a cluster, and `monitoring` writes the files for Prometheus and Grafana
* `local` runs a cluster on one machine, and `testing` has the processes behind `qaexchange.testing`
* `replay` checks the exchange against a NASDAQ trading day, which `lobster` converts
* `self_test` is the workload that checks a compiled build
"""
