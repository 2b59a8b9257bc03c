"""The processes behind `qaexchange.testing` (docs/testing.md).

A test starts `host`, which configures a local cluster and starts each node as `serve`. Such a node has the `clock` of
the chosen trading day, and carries out the test's `plan`.
A deployed node imports nothing from here.
"""
