"""Failed logins for unknown user names. They are delayed like those of real users, so delays do not reveal which exist.

The counts stay in this node's memory, because an unknown name may be a password typed in the wrong field.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from typing import Final

from cachetools import LRUCache

from api.access.identity.normalization import canonical_name
from node.exchange.identity.credentials import LoginSources

NAMES_MAX: Final = 10_000  # the least recently tried name is evicted


class UnknownUsers:
    def __init__(self, random_bytes: Callable[[int], bytes]) -> None:
        self._key = random_bytes(32)
        self._tried: LRUCache[bytes, LoginSources] = LRUCache(NAMES_MAX)

    def places(self, name: str) -> LoginSources:
        """Return the failed-login counters of an unknown user name, by IP address. The caller updates them in place."""
        return self._tried.setdefault(self.digest(name), {})

    def digest(self, name: str) -> bytes:
        return hmac.digest(self._key, canonical_name(name).encode("utf-8", "surrogatepass"), "sha256")
