"""Names the customers' keys that a switch of the rules level suspends."""

from typing import Final

from node.exchange.identity.issued_keys import without_issuer
from node.exchange.levels.rules import Rules
from node.exchange.machine import Machine
from qaexchange.bodies.logins import SuspendedKey

LISTED_MAX: Final = 1_000


def to_be_suspended(machine: Machine, before: Rules, after: Rules) -> list[SuspendedKey]:
    """Return the keys that a switch between two levels suspends. The machine may be on either side of the switch."""
    if before.suspends_issued_keys or not after.suspends_issued_keys:
        return []
    return [
        SuspendedKey(user.user_id, user.username, key.key_id, key.name, key.issued_by)
        for user, key in without_issuer(machine)
    ]
