"""The `origin` of an audited command names the client's address and API key.

The key's id shares that field, because released commands cannot gain another.
"""

from __future__ import annotations

from node.exchange.identity.credentials import BEFORE_KEY


def origin_of(address: str, key_id: str) -> str:
    """Return the `origin` of an audited command: the client's address, and the id of its API key if it used one."""
    if not key_id:
        return address
    return f"{address}{BEFORE_KEY}{key_id}"


def split_origin(origin: str) -> tuple[str, str]:
    """Return the address and the key's id in an `origin`."""
    address, _, key_id = origin.partition(BEFORE_KEY)
    return address, key_id


def address_in(origin: str) -> str:
    """Return only the address in an `origin`."""
    return split_origin(origin)[0]
