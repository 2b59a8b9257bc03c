"""Per-node Ed25519 keys for signing tokens. A private key never leaves its node.

Public keys are part of the replicated membership, so every node can verify every other node's tokens. Removing a node
invalidates everything that it has signed or will sign.
"""

from __future__ import annotations

from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Sequence
from typing import Final

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey, Ed25519PublicKey

from consensus.ports import Member

ALGORITHM: Final = "EdDSA"  # RFC 8037
_SHOWN: Final = 12  # characters of the public key in a key id, after the node name


class NodeKey:
    """The key pair with which this node signs tokens."""

    def __init__(self, node: str, private: Ed25519PrivateKey) -> None:
        self.node = node
        self.private = private
        self.public = urlsafe_b64encode(private.public_key().public_bytes_raw()).rstrip(b"=").decode()
        self.kid = _kid(node, self.public)


class NodeKeys:
    """The keys for access tokens: this node's signing key and the public keys of all cluster members."""

    def __init__(
        self,
        own: NodeKey | None = None,
        members: Callable[[], Sequence[Member]] = tuple,
        committed: Callable[[], Sequence[Member]] = tuple,
    ) -> None:
        """Create the set of token keys: this node's own, and the public keys of the cluster members.

        The callback `members` returns the latest membership, and must return the same object until that changes. The
        callback `committed` returns the last committed membership.
        """
        self.own = own
        self._members = members
        self._committed = committed
        self._seen: Sequence[Member] = ()
        self._public: dict[str, Ed25519PublicKey] = {}

    @property
    def signer(self) -> NodeKey | None:
        """This node's signing key, or None until its public key is in the committed cluster membership."""
        own = self.own
        if own is not None and any((one.name, one.token_key) == (own.node, own.public) for one in self._committed()):
            return own
        return None

    def public(self, kid: str) -> Ed25519PublicKey | None:
        """Return the public key for verifying tokens that have the key id `kid`, or None if no current cluster member
        has that key.
        """
        members = self._members()
        if members is not self._seen:
            found = {_kid(one.name, one.token_key): _read(one.token_key) for one in members if one.token_key}
            self._public = {name: key for name, key in found.items() if key is not None}
            self._seen = members
        return self._public.get(kid)


def node_of(kid: str) -> str:
    """Return the name of the node that owns the signing key `kid`, or "" for a key that all nodes share."""
    return kid.rpartition("/")[0]


def _kid(node: str, public: str) -> str:
    return f"{node}/{public[:_SHOWN]}"


def _read(public: str) -> Ed25519PublicKey | None:
    """Parse a cluster member's public key. Return None if it is malformed, which is possible because each member
    reports its own key.
    """
    try:
        return Ed25519PublicKey.from_public_bytes(urlsafe_b64decode(public + "=" * (-len(public) % 4)))
    except ValueError:
        return None
