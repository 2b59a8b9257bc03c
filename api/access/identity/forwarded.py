"""A signed header that carries the client's address when a node forwards a request or WebSocket to another node."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Final

from api.access.identity import node_tokens
from api.access.identity.tokens import TokenKeys
from api.base.errors import Unauthenticated

HEADER: Final = "Qaexchange-Client"
CACHED_MAX: Final = 1_024


class ClientAddresses:
    """Signs and verifies the header that carries a client's IP address when one node forwards a request to another.

    Results are cached for a second, because a signature costs as much CPU as a request.
    """

    def __init__(self, keys: TokenKeys, cluster: str, now_s: Callable[[], float]) -> None:
        self._now_s = now_s
        self._signed = lru_cache(CACHED_MAX)(
            lambda address, second: node_tokens.sign(keys, _audience(cluster), address, second)
        )
        self._verified = lru_cache(CACHED_MAX)(
            lambda token, second: address_in([token], keys, cluster=cluster, now_s=second)
        )

    def sign(self, address: str) -> str:
        return self._signed(address, int(self._now_s()))

    def verify(self, token: str) -> str | None:
        """Return the client IP address in a signed forwarding header, or None if no cluster member signed it."""
        return self._verified(token, int(self._now_s()))


def marked(head: bytes, keys: TokenKeys, *, cluster: str, address: str, now_s: float) -> bytes:
    """Add a signed header with the client's IP address to the raw headers of an HTTP request that is forwarded to
    another node.
    """
    token = node_tokens.sign(keys, _audience(cluster), address, now_s)
    first, end, rest = head.partition(b"\r\n")
    return b"%b\r\n%b: %b%b%b" % (first, HEADER.encode(), token.encode(), end, rest)


def address_in(headers: Iterable[str], keys: TokenKeys, *, cluster: str, now_s: float) -> str | None:
    """Return the client IP address in the first forwarding header that a cluster member signed, or None."""
    for token in headers:
        try:
            return node_tokens.signed_subject(keys, _audience(cluster), token, now_s)
        except Unauthenticated:
            continue
    return None


def _audience(cluster: str) -> str:
    return f"{cluster}/carried"
