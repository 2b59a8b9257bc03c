"""Tokens signed with a node's own key are valid only while that node is a member."""

from __future__ import annotations

from base64 import urlsafe_b64decode

import jwt
import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from api.access.identity import node_tokens
from api.access.identity.node_keys import NodeKey, NodeKeys
from api.access.identity.tokens import TokenKeys, Tokens
from api.base.errors import Unauthenticated, Unavailable
from consensus.ports import Member
from node.exchange.identity.users import User
from tests.api.access.identity.test_tokens import KEY, NOW, claims, signed


class Cluster:
    """Two nodes that share a membership."""

    def __init__(self, *, shared: bool = True) -> None:
        self.members: tuple[Member, ...] = (Member("n1", "10.0.0.1", 1, ""), Member("n2", "10.0.0.2", 1, ""))
        self.user = User("U00000001", "alice", "hash", 1, "", 1, 0)
        self.keys = {name: NodeKey(name, Ed25519PrivateKey.generate()) for name in ("n1", "n2")}
        self.rings = {
            name: TokenKeys("new" if shared else "", {"new": KEY} if shared else {}, self._keys(key))
            for name, key in self.keys.items()
        }
        self.nodes = {
            name: Tokens(ring, cluster="local", hours=24, now_s=lambda: float(NOW), random_bytes=bytes)
            for name, ring in self.rings.items()
        }

    def _keys(self, own: NodeKey) -> NodeKeys:
        return NodeKeys(own, lambda: self.members, lambda: self.members)

    def tell(self, *names: str) -> None:
        """Put the public keys of exactly these nodes in the membership."""
        self.members = tuple(Member(name, "10.0.0.1", 1, "", token_key=self.keys[name].public) for name in names)

    def token(self, node: str) -> str:
        return self.nodes[node].issue(self.user)[0]

    def accepts(self, node: str, token: str) -> bool:
        try:
            return self.nodes[node].verify(token, {"U00000001": self.user})[0] is self.user
        except Unauthenticated:
            return False


def test_a_node_signs_with_its_own_key_once_it_is_committed() -> None:
    cluster = Cluster()
    old = cluster.token("n1")
    assert jwt.get_unverified_header(old)["alg"] == "HS256"
    cluster.tell("n1", "n2")
    new = cluster.token("n1")
    assert jwt.get_unverified_header(new) == {"alg": "EdDSA", "kid": cluster.keys["n1"].kid, "typ": "JWT"}
    assert all(cluster.accepts(node, token) for node in ("n1", "n2") for token in (old, new))


def test_a_removed_nodes_tokens_are_invalid() -> None:
    cluster = Cluster(shared=False)
    cluster.tell("n1", "n2")
    mine, theirs = cluster.token("n1"), cluster.token("n2")
    assert cluster.accepts("n1", theirs)  # the token is now cached
    stolen = cluster.keys["n2"]
    cluster.tell("n1")
    late = jwt.encode(claims(), jwt.Key.load(stolen.private, "EdDSA"), headers={"kid": stolen.kid})
    assert [cluster.accepts("n1", token) for token in (mine, theirs, late)] == [True, False, False]


def test_a_public_key_cannot_be_used_as_an_hmac_secret() -> None:
    cluster = Cluster()
    cluster.tell("n1", "n2")
    own = cluster.keys["n1"]
    assert not cluster.accepts("n1", signed(claims(), urlsafe_b64decode(own.public + "="), kid=own.kid))
    assert not cluster.accepts("n1", jwt.encode(claims(), jwt.Key.load(own.private, "EdDSA"), headers={"kid": "new"}))
    assert not cluster.accepts(
        "n1", jwt.encode(claims(), jwt.Key.load(own.private, "EdDSA"), headers={"kid": cluster.keys["n2"].kid})
    )


def test_logins_are_unavailable_until_a_key_is_replicated() -> None:
    cluster = Cluster(shared=False)
    with pytest.raises(Unavailable, match="signing key is not replicated yet"):
        cluster.token("n1")
    cluster.tell("n1")
    assert cluster.accepts("n2", cluster.token("n1"))


def test_a_malformed_member_key_is_ignored() -> None:
    cluster = Cluster()
    cluster.tell("n1")
    cluster.members = (*cluster.members, Member("n2", "10.0.0.2", 1, "", token_key="ä no key"))
    assert cluster.accepts("n2", cluster.token("n1"))


def test_a_node_cannot_sign_for_another_node() -> None:
    cluster = Cluster(shared=False)
    cluster.tell("n1", "n2")

    def verified(subject: str) -> str:
        token = node_tokens.issue(cluster.rings["n2"], cluster="local", node=subject, now_s=NOW)
        ring = cluster.rings["n1"]
        return node_tokens.verify(ring, f"Bearer {token}", cluster="local", members={"n1", "n2", "n3"}, now_s=NOW)

    assert verified("n2") == "n2"
    with pytest.raises(Unauthenticated, match="the token of 'n3' was signed by 'n2'"):
        verified("n3")
