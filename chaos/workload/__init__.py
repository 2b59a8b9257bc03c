"""The test clients of a chaos run, which send seeded random requests through the public API.

`plan` generates requests and `clients` runs them. `driver` is the interface to a transport, implemented by
`python_client`, `plain_http`, `plain_socket`, `diff_socket` and `fix_socket` (on `fix_initiator`).
"""

from chaos.workload.clients import Size, Workload

__all__ = ["Size", "Workload"]
