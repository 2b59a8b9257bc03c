"""Issuing and verifying access tokens (JWTs).

Each node signs with its own key (`node_keys`) once that key is in the committed membership, and with a shared HS256 key
before that. A key's algorithm is fixed here and never read from the token. Two shared keys may exist during rotation:
`active` signs, and both verify. Without a shared key, no node can sign for another.

Verified tokens are cached, but expiry, the user's generation and session revocation are checked on every use.

All tokens of a session carry its id and start time, however often they are refreshed. A session ends after
`login_days`, or after `idle_minutes` without use. `idle_logins` has the second rule.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Any, Final, NamedTuple

import jwt

from api.access.identity import node_keys
from api.access.identity.idle_logins import IdleLogins
from api.access.identity.node_keys import NodeKeys
from api.access.identity.permissions import role_names
from api.base.errors import SERVICE_UNAVAILABLE, TOKEN_REVOKED, Unauthenticated, Unavailable
from node.exchange.identity.users import User
from node.exchange.state import State
from node.exchange.types import UserStatus

ALGORITHM: Final = "HS256"
ISSUER: Final = "qaexchange"
KEY_BYTES_MIN: Final = 32  # RFC 7518 3.2: an HS256 key is at least as long as its hash
KEYS_MAX: Final = 2  # the active key, and its predecessor or successor
TOKEN_CHARACTERS_MAX: Final = 4_096
REMEMBERED_MAX: Final = 10_000
KEY_RETRY_MS: Final = 100
CLOCK_SKEW_S: Final = 60  # allowed between nodes for nbf and iat; expiry has no grace period
ANY: Final = -1
ACTIVE: Final = int(UserStatus.ACTIVE)
REPORT_S: Final = 20.0  # how often an open connection reports to `Tokens.hear`; the shortest idle timeout is 60 s
_CLAIMS: Final = ("iss", "aud", "sub", "iat", "nbf", "exp", "jti", "gen", "roles")


class Grant(NamedTuple):
    """The JWT claims that all tokens of one login session share."""

    login_id: str = ""  # empty if the session is not listed
    since_s: int = 0  # when the password or API key was presented; 0 means now
    key_id: str = ""  # the API key used to log in, if any


NO_GRANT: Final = Grant()


class KeysError(ValueError):
    """Raised when the keys for signing access tokens are invalid. The message never contains a key."""


@dataclass(slots=True, repr=False)
class TokenKeys:
    """The keys that sign and verify tokens: those that all nodes share, by id, and each node's own. `active` is the id
    of the shared key that signs, or empty if there is none.

    All signers and verifiers hold the same object, so that keys can be rotated in place.
    """

    active: str
    keys: Mapping[str, bytes]
    nodes: NodeKeys = field(default_factory=NodeKeys)

    def __post_init__(self) -> None:
        if self.active not in self.keys and (self.active or self.keys):
            raise KeysError(f"the active signing key {self.active!r} is not among the configured keys")
        if len(self.keys) > KEYS_MAX:
            raise KeysError(f"there are {len(self.keys)} signing keys; at most {KEYS_MAX} are allowed")
        for kid, key in self.keys.items():
            if len(key) < KEY_BYTES_MIN:
                raise KeysError(f"signing key {kid!r} has {len(key)} bytes; at least {KEY_BYTES_MIN} are needed")

    def take(self, active: str, keys: Mapping[str, bytes]) -> None:
        """Replace the token signing keys that all nodes share, after a key rotation. Raises KeysError and keeps the old
        ones if the new ones are invalid.
        """
        found = TokenKeys(active, keys)
        self.active, self.keys = found.active, found.keys

    def sign(self, claims: Mapping[str, Any], *, between_nodes: bool = False) -> str:
        """Sign a token. Raises Unavailable if this node has no signing key that all other nodes can verify yet.

        A token for another node (`between_nodes`) is signed even then, with this node's own key. Nodes that do not know
        that key yet will reject it.
        """
        own = self.nodes.signer
        if own is None and not self.active and between_nodes:
            own = self.nodes.own
        if own is not None:
            return jwt.encode(dict(claims), jwt.Key.load(own.private, node_keys.ALGORITHM), headers={"kid": own.kid})
        if not self.active:
            raise Unavailable(
                SERVICE_UNAVAILABLE,
                "this node has just become leader, and its token signing key is not replicated yet",
                retry="after_ms",
                retry_after_ms=KEY_RETRY_MS,
            )
        key = jwt.Key.from_secret(self.keys[self.active], ALGORITHM)
        return jwt.encode(dict(claims), key, headers={"kid": self.active})

    def knows(self, kid: str) -> bool:
        return kid in self.keys or self.nodes.public(kid) is not None

    def verifier(self, token: str) -> tuple[str, jwt.Key]:
        """Return the id and the key with which to verify a token's signature.

        Raises Unauthenticated for an unknown key, or jwt.InvalidTokenError.
        """
        parts = token.split(".")
        kid = _key_id(f"{parts[0]}.." if len(parts) == 3 else token)
        if (shared := self.keys.get(kid)) is not None:
            return kid, jwt.Key.from_secret(shared, ALGORITHM)
        if (public := self.nodes.public(kid)) is not None:
            return kid, jwt.Key.load(public, node_keys.ALGORITHM)
        raise Unauthenticated("the token is signed with a key that this cluster does not have; log in again")


@lru_cache(maxsize=16)
def _key_id(token: str) -> str:
    """Read a token's key id. Leave out the payload and signature: all tokens of one key then share a cache entry."""
    return jwt.get_unverified_header(token).get("kid", "")


@dataclass(frozen=True, slots=True)
class Claims:
    """The claims of a verified token. `kid` is the signing key's id, or empty if a password or API key was
    presented.
    """

    kid: str
    user_id: str
    generation: int  # ANY for an API key, which survives a password change
    expires_s: int
    grant: Grant = NO_GRANT
    roles: int = ANY  # the user's roles when an API key was presented; a token relies on its generation instead
    is_access_token: bool = False  # False for a password, an API key and a ticket, whose connections outlive the login

    def hold(self, user: User) -> bool:
        """Return True if the token with these claims is still valid: neither the user nor an administrator has revoked
        it.
        """
        grant = self.grant
        if user.status != ACTIVE or self.generation not in (ANY, user.generation):
            return False
        if self.roles not in (ANY, user.roles):
            return False
        if grant.key_id and ((key := user.keys.get(grant.key_id)) is None or key.suspension):
            return False
        login = user.logins.get(grant.login_id)
        return login is None or not login.ended_ns


def claims_of(user_id: str, key_id: str) -> Claims:
    """Build token claims that hold only a user id and an API key id, for a user who is already authenticated."""
    return Claims("", user_id, 0, 0, Grant(key_id=key_id))


class Tokens:
    """Issuer and verifier of one cluster's tokens.

    `now_s` is the wall clock in seconds. `idle_minutes` 0 disables the idle timeout. Users with one of `factor_roles`
    must use two-factor authentication. `state` has the logins that ended by idleness; tickets are verified without it.
    """

    def __init__(
        self,
        keys: TokenKeys,
        *,
        cluster: str,
        hours: int,
        now_s: Callable[[], float],
        random_bytes: Callable[[int], bytes],
        login_days: int = 30,
        idle_minutes: int = 0,
        factor_roles: int = 0,
        state: State | None = None,
    ) -> None:
        self._keys = keys
        self._audience = cluster
        self._life_s = hours * 3600
        self._login_s = login_days * 24 * 3600
        self._idle_s = idle_minutes * 60
        self._factor_roles = factor_roles
        self._are_access_tokens = state is not None
        self.idle = IdleLogins(self._idle_s, now_s, state)
        self._lapsed_users: set[str] = set()  # those with an open connection whose login has ended
        self.now_s = now_s
        self._random_bytes = random_bytes
        self._verified: OrderedDict[str, Claims] = OrderedDict()

    def enforce_idle_timeout(self, enabled: bool) -> None:
        """Start or stop enforcing the session idle timeout, when this node gains or loses leadership.

        Idle time counts from this call, because this node did not see the requests that the previous leader served.
        """
        self.idle.enforce(enabled)

    def issue(self, user: User, grant: Grant = NO_GRANT, generation: int = 0, token_id: str = "") -> tuple[str, int]:
        """Issue an access token, and return it with its expiry time in Unix seconds.

        Revoking the user's tokens invalidates it earlier. Raises Unauthenticated if the login session is too old or its
        API key has ended. `token_id` is random by default.
        """
        now = int(self.now_s())
        since = grant.since_s or now
        expires = min(now + self._life_s, since + self._login_s)
        if grant.key_id:
            key = user.keys.get(grant.key_id)
            if key is None:
                raise Unauthenticated("the API key was revoked", TOKEN_REVOKED)
            if key.expires_ns:
                expires = min(expires, key.expires_ns // 10**9)
                if key.expires_ns // 10**9 <= now:
                    raise Unauthenticated("the API key has expired", zh="API 密钥已过期")
        if expires <= now:
            raise self._too_old()
        claims = {
            "iss": ISSUER,
            "aud": self._audience,
            "sub": user.user_id,
            "iat": now,
            "nbf": now,
            "exp": expires,
            "jti": token_id or self._random_bytes(16).hex(),
            "gen": generation or user.generation,
            "roles": role_names(user.roles),
        }
        if since != now:  # otherwise it equals `iat`
            claims["auth_time"] = since
        if grant.login_id:
            claims["sid"] = grant.login_id
        if grant.key_id:
            claims["key"] = grant.key_id
        self.idle.use(grant.login_id)
        return self._keys.sign(claims), expires

    def verify(self, token: str, users: Mapping[str, User]) -> tuple[User, Claims]:
        """Verify an access token, and return its user and claims. Raises Unauthenticated if it is forged, expired,
        revoked or from another cluster.
        """
        claims = self._verified.get(token)
        if claims is None:
            claims = self._decode(token)
            self._verified[token] = claims
            if len(self._verified) > REMEMBERED_MAX:
                self._verified.popitem(last=False)
        else:
            self._verified.move_to_end(token)
        if not self._keys.knows(claims.kid):
            raise Unauthenticated("the token is signed with a key that this cluster no longer has; log in again")
        now_s = self.now_s()
        if claims.expires_s <= now_s:
            raise Unauthenticated("the token has expired; log in again", zh="令牌已过期，请重新登录")
        if claims.grant.since_s + self._login_s <= now_s:
            raise self._too_old()
        user = users.get(claims.user_id)
        if user is None or not claims.hold(user):
            raise Unauthenticated("the token was revoked; log in again", TOKEN_REVOKED)
        self._check_idle(claims.grant)
        self.idle.use(claims.grant.login_id)
        return user, claims

    def wants_factor(self, user: User, grant: Grant) -> bool:
        """Return True if the session's user must use two-factor authentication but has not set it up."""
        return bool(user.roles & self._factor_roles) and user.factor is None and not grant.key_id

    def device_of(self, token: str, user: User | None) -> str:
        """Recognize a device that has logged in before: return a device id if `token` was issued to this user, even if
        it has expired. Otherwise return "".

        A known device has its own counter of failed logins, so other people's wrong passwords do not delay it. A
        revoked token does not count, so that a thief cannot use it to keep guessing passwords.
        """
        try:
            claims = self._decode(token)
        except Unauthenticated:
            return ""
        if user is None or claims.user_id != user.user_id or not claims.hold(user):
            return ""
        login_id = claims.grant.login_id
        return f"login {login_id}" if login_id and not claims.grant.key_id else ""

    def has_lapsed(self, claims: Claims) -> bool:
        """Return True if these are an access token's claims, and its login has ended without being revoked."""
        if not claims.is_access_token:
            return False
        grant = claims.grant
        is_too_old = grant.since_s + self._login_s <= self.now_s()
        return is_too_old or not self._keys.knows(claims.kid) or self.idle.has_ended(grant.login_id, grant.since_s)

    def hear(self, claims: Claims) -> None:
        """Note that a connection is still open, which counts as a use of its login, unless that has ended."""
        if self.has_lapsed(claims):
            self._lapsed_users.add(claims.user_id)
        elif claims.kid:
            self.idle.use(claims.grant.login_id)

    def take_lapsed_users(self) -> set[str]:
        """Return the users for whom `hear` has found an ended login since the last call."""
        user_ids = self._lapsed_users
        self._lapsed_users = set()
        return user_ids

    def _check_idle(self, grant: Grant) -> None:
        """Raise Unauthenticated if the session has been idle for too long."""
        if self.idle.has_ended(grant.login_id, grant.since_s):
            raise Unauthenticated(
                f"the session has been idle for {self._idle_s // 60} minutes; log in again",
                zh=f"会话已闲置 {self._idle_s // 60} 分钟，请重新登录",
            )

    def _too_old(self) -> Unauthenticated:
        return Unauthenticated(
            f"the session is older than {self._login_s // 86_400} days; log in again",
            zh=f"会话已超过 {self._login_s // 86_400} 天，请重新登录",
        )

    def _decode(self, token: str) -> Claims:
        if len(token) > TOKEN_CHARACTERS_MAX:
            raise Unauthenticated(f"the token is longer than {TOKEN_CHARACTERS_MAX} characters")
        try:
            kid, key = self._keys.verifier(token)
            claims: dict[str, Any] = jwt.decode(  # times are checked below, against the injected clock
                token,
                key,
                algorithms=[key.algorithm_name],
                audience=self._audience,
                issuer=ISSUER,
                options={"require": list(_CLAIMS), "verify_exp": False, "verify_nbf": False, "verify_iat": False},
            )
        except (jwt.InvalidTokenError, TypeError) as error:
            raise Unauthenticated(f"the token is not valid: {error}") from None
        # absent in a session's first token, and in tokens of earlier releases
        claims.setdefault("auth_time", claims["iat"])
        for name in ("gen", "iat", "nbf", "exp", "auth_time"):
            if type(claims[name]) is not int:
                raise Unauthenticated(f"the token is not valid: {name} must be an integer")
        if max(claims["nbf"], claims["iat"]) > self.now_s() + CLOCK_SKEW_S:
            raise Unauthenticated(
                "the token is not valid yet, because its start time is in the future; check that the nodes' "
                "clocks agree"
            )
        grant = Grant(str(claims.get("sid", "")), claims["auth_time"], str(claims.get("key", "")))
        return Claims(kid, claims["sub"], claims["gen"], claims["exp"], grant, is_access_token=self._are_access_tokens)
