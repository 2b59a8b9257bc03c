"""Short-lived tokens with which nodes authenticate to each other.

Their audience differs from that of user tokens, so neither kind is accepted in place of the other.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any, Final

import jwt

from api.access.identity.node_keys import node_of
from api.access.identity.tokens import CLOCK_SKEW_S, ISSUER, TOKEN_CHARACTERS_MAX, TokenKeys
from api.base.errors import Unauthenticated

LIFE_S: Final = 60


def issue(keys: TokenKeys, *, cluster: str, node: str, now_s: float) -> str:
    return sign(keys, f"{cluster}/nodes", node, now_s)


def verify(keys: TokenKeys, authorization: str | None, *, cluster: str, members: Collection[str], now_s: float) -> str:
    """Authenticate another node by its `Authorization: Bearer` header, and return its name. Raises Unauthenticated."""
    scheme, _, token = (authorization or "").partition(" ")
    if scheme.lower() != "bearer" or not token:
        raise Unauthenticated("this route is for the other nodes of the cluster, and requires a node's token")
    node, signer = _verify(keys, f"{cluster}/nodes", token, now_s)
    if signer not in ("", node):
        raise Unauthenticated(f"the token of {node!r} was signed by {signer!r}; a node must sign its own token")
    if node not in members:
        raise Unauthenticated(f"{node!r} is not a member of this cluster")
    return node


def sign(keys: TokenKeys, audience: str, subject: str, now_s: float) -> str:
    """Sign a JWT with which this node authenticates to another node. It is valid for one minute, and only for the given
    audience.
    """
    claims = {"iss": ISSUER, "aud": audience, "sub": subject, "exp": int(now_s) + LIFE_S}
    return keys.sign(claims, between_nodes=True)


def signed_subject(keys: TokenKeys, audience: str, token: str, now_s: float) -> str:
    """Verify a node's token and return its subject. Raises Unauthenticated."""
    return _verify(keys, audience, token, now_s)[0]


def _verify(keys: TokenKeys, audience: str, token: str, now_s: float) -> tuple[str, str]:
    """Verify a token from another node. Return its subject and the name of the node that signed it, or "" if it was
    signed with a key that all nodes share.
    """
    if len(token) > TOKEN_CHARACTERS_MAX:
        raise Unauthenticated("this route is for the other nodes of the cluster, and requires a node's token")
    try:
        kid, key = keys.verifier(token)
        claims: dict[str, Any] = jwt.decode(  # expiry is checked below, against the injected clock
            token,
            key,
            algorithms=[key.algorithm_name],
            audience=audience,
            issuer=ISSUER,
            options={"require": ["iss", "aud", "sub", "exp"], "verify_exp": False},
        )
    except (jwt.InvalidTokenError, TypeError) as error:
        raise Unauthenticated(f"this route is for the other nodes of the cluster: {error}") from None
    if type(claims["exp"]) is not int or claims["exp"] + CLOCK_SKEW_S <= now_s:
        raise Unauthenticated("the node's token has expired; check that the nodes' clocks agree")
    return str(claims["sub"]), "" if kid in keys.keys else node_of(kid)
