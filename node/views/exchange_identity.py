"""The identity of an exchange. Raft terms, event numbers and backups can be compared only within one identity.

`node.backup.identity` explains what it is made of. It can change while a node runs, so never keep it.
"""

from __future__ import annotations

from functools import lru_cache
from hashlib import sha256
from typing import Final

from node.exchange.machine import Machine

ID_DIGITS: Final = 12


def identity_of(machine: Machine) -> str:
    """Return the identity of the exchange with this state, or "" until it has a user."""
    first = next(iter(machine.users.values()), None)
    if first is None:
        return ""
    return identity_from(first.created_ns, first.registration_id)


@lru_cache(maxsize=4)  # every REST response has the identity
def identity_from(created_ns: int, registration_id: str) -> str:
    return sha256(f"{created_ns}/{registration_id}".encode()).hexdigest()[:ID_DIGITS]
