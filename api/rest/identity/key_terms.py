"""Checks and converts the terms of a new API key, for a user's own keys and for those issued to customers."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from api.access.identity.client_address import is_network
from api.access.identity.permissions import SCOPE_NAMES
from api.base.errors import Malformed, Refused
from api.rest.route import Call
from node.exchange import rejects

DAY_NS: Final = 24 * 3_600 * 10**9
_SCOPES: Final = {name: scope for scope, name in SCOPE_NAMES.items()}


def check_level(call: Call, what: str) -> None:
    """Raise Refused below the rules level that added customers. Older nodes could not decode their commands."""
    rules = call.context.machine.rules
    if not rules.manages_customers:
        raise Refused(
            rejects.RULES_NOT_RAISED,
            f"{what} needs rules level 15, but the cluster is at level {rules.level}; run `qaexchange upgrade`",
            zh=f"此操作需要规则级别 15，当前级别为 {rules.level}，请运行 `qaexchange upgrade`",
        )


def check_addresses(addresses: Iterable[str]) -> None:
    for address in addresses:
        if not is_network(address):
            raise Malformed(
                f"addresses: {address!r} is not an IP address or network, such as 203.0.113.7 or 10.0.0.0/8",
                zh=f"{address} 不是有效的地址或网段，应形如 203.0.113.7 或 10.0.0.0/8",
            )


def scope_mask(names: Iterable[str]) -> int:
    return sum(_SCOPES[name] for name in {"read", *names})


def expiry_ns(call: Call, days: int, expires_ns: int) -> int:
    """Return when a key expires, or 0 if it never does."""
    if expires_ns or not days:
        return expires_ns
    return call.context.clock.wall_ns() + days * DAY_NS
