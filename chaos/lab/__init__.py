"""A local cluster that is prepared for faults.

`harness` starts it, with a `network` of namespaces or a `tcp_proxy`, shifted `clocks`, and `released` versions.
`capabilities` and `privileges` find which of these the machine allows.
"""
