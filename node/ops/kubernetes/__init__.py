"""The two Jobs of the Helm chart (docs/kubernetes.md). They run as `python -m node.ops.kubernetes JOB`.

`prepare` runs before an install, an upgrade and a rollback. It checks the `settings` and writes the nodes' bundles.
`roll` runs afterwards, and replaces the outdated pods one at a time. Both look only at what exists in the namespace, so
they can be repeated. `release` names the objects, and `client` reads and writes them.

`permit` also runs in each node's pod. It decides whether an empty volume may start a new exchange.
"""
