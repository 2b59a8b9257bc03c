"""The definitions and helpers that every layer of the API may use.

`errors`, `schemas` and `settings` declare what clients and operators see. `ports` and `change_ports` are the interfaces
to the rest of the node.
"""
