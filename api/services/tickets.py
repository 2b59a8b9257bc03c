"""Tickets: long-lived tokens for the TqSdk client library, which are valid only for its WebSocket protocol, DIFF.

TqSdk logs in once and then reconnects for weeks with the same token, so a ticket outlives an access token. It gives
access to market data and the user's accounts. After a login with a password, a password change or logout revokes it,
like any token.

After a login with an API key, the ticket holds that key's secret, sealed, and is valid exactly as long as the key.
TqSdk logs its ticket, so the key itself must not show. Nor is the ticket derived from the key's digest, because a
removed node's disk would then be enough to forge one. A node that cannot open the seal checks the signature instead,
as for a password's ticket. The sealed secret serves as the token id, because nodes of 0.19.0 accept only 512
characters.

The ticket is wrapped in a token of the form that TqSdk expects. It is that token's subject, because TqSdk's simulated
account (`TqKq`) sends the subject as its name and password.

TqSdk gets its token when a program starts, so the token also tells a returning program from a new one.
"""

from __future__ import annotations

from typing import Any, Final, NamedTuple

import jwt
import msgspec

from api.access.identity import api_keys
from api.access.identity.principal import Principal, identify
from api.access.identity.seals import UnsealError
from api.access.identity.tokens import NO_GRANT, TOKEN_CHARACTERS_MAX, Grant, Tokens
from api.base.errors import Unauthenticated
from api.services.shared import Services
from node.exchange.identity.users import User
from qaexchange.bodies.credentials import trim

LIFE_HOURS: Final = 30 * 24
SEAL_PURPOSE: Final = "API key in a ticket"
# The features that TqSdk checks before it shows or trades anything: futures, multiple accounts, downloads.
FEATURES: Final = ("futr", "opt", "cmb", "adv", "lmt_idx", "tq_ma", "tq_dl", "tq_trading_unit")


class ProgramStart(NamedTuple):
    """When a TqSdk program started, on the exchange's clock, which may follow a recording."""

    time_ns: int
    day_began_ns: int  # the opening of that trading day, or 0 if it is unknown


def program_start(token: str) -> ProgramStart | None:
    """Return when the program with a TqSdk token or ticket started, or None for any other credential.

    The token is not verified, since it may have expired. The result only selects how much a client gets of an account
    to which it has logged in.
    """
    if len(token) > TOKEN_CHARACTERS_MAX:
        return None
    try:
        claims = jwt.decode(trim(token), options={"verify_signature": False})
        if "started" in claims:
            return msgspec.convert(claims["started"], ProgramStart)
        if str(claims.get("aud", "")).endswith("/diff"):
            issued_s = msgspec.convert(claims.get("auth_time", claims.get("iat")), int)
            return ProgramStart(issued_s * 10**9, 0)
    except jwt.InvalidTokenError, ValueError, RecursionError:
        pass
    return None


class Tickets:
    """Issues and verifies tickets: the long-lived tokens with which TqSdk connects to the DIFF protocol."""

    def __init__(self, services: Services) -> None:
        context = services.context
        self._context = context
        self._tokens = services.tokens
        self._tickets = Tokens(
            context.security.keys,
            cluster=f"{context.cluster}/diff",
            hours=LIFE_HOURS,
            now_s=lambda: context.clock.wall_ns() / 1e9,
            random_bytes=context.security.random_bytes,
            login_days=context.settings.login_days,
            factor_roles=services.factor_roles,
        )

    def issue(self, user: User, grant: Grant = NO_GRANT, renews: str = "", api_key: str = "") -> str:
        """Issue a login token in the format that the TqSdk client library expects. Its `sub` claim holds a second,
        long-lived token (a "ticket"), which grants access to the DIFF protocol. `renews` is the token that it replaces,
        and `api_key` the key with which the user has logged in, if any.
        """
        seals = self._context.security.seals
        sealed = ""
        if api_key and seals.active:
            sealed = seals.seal(SEAL_PURPOSE, api_keys.secret_in(api_key))
            grant = Grant(key_id=grant.key_id)
        ticket, expires_s = self._tickets.issue(user, grant, token_id=sealed)
        claims: dict[str, Any] = {
            "sub": ticket,
            "exp": expires_s,
            "preferred_username": user.username,
            "grants": {"features": FEATURES, "accounts": [user.username, *user.accounts]},
            "started": program_start(renews) or self._now(),
        }
        return self._context.security.keys.sign(claims)

    def _now(self) -> ProgramStart:
        candles = self._context.hub.market.candles
        return ProgramStart(self._context.machine.time_ns, candles.day_began_ns)

    def principal(self, token: str, address: str) -> Principal:
        """Authenticate a DIFF client by its TqSdk token (or the ticket inside it), access token or API key.

        Raises Unauthenticated, or Forbidden if the user must set up two-factor authentication first.
        """
        found = self._identify(trim(token), address)
        found.require_factor()
        return found

    def api_key_in(self, credential: str) -> str:
        """Return the API key that a credential is or holds, or "" if there is none. The key is not verified."""
        credential = trim(credential)
        if api_keys.is_key(credential):
            return credential
        try:
            _, claims = _unwrap(credential)
            secret = self._context.security.seals.open(SEAL_PURPOSE, str(claims.get("jti")))
        except Unauthenticated, UnsealError:
            return ""
        return api_keys.text_of(str(claims.get("sub")), str(claims.get("key")), secret)

    def _identify(self, token: str, address: str) -> Principal:
        machine = self._context.machine
        if api_key := self.api_key_in(token):
            return Principal(*api_keys.verify(api_key, machine.users, self._tickets.now_s(), address))
        inner, claims = _unwrap(token)
        is_ticket = inner != token or str(claims.get("aud", "")).endswith("/diff")
        return identify(self._tickets if is_ticket else self._tokens, machine, inner, address)


def _unwrap(token: str) -> tuple[str, dict[str, Any]]:
    """Return the ticket inside a TqSdk token, or else the token itself, with its unverified claims. Only that ticket
    grants access. Raises Unauthenticated.
    """
    claims = _unverified_claims(token)
    if "grants" not in claims:
        return token, claims
    ticket = str(claims.get("sub"))
    return ticket, _unverified_claims(ticket)


def _unverified_claims(token: str) -> dict[str, Any]:
    if len(token) > TOKEN_CHARACTERS_MAX:
        raise Unauthenticated(f"the token is longer than {TOKEN_CHARACTERS_MAX} characters")
    try:
        return jwt.decode(token, options={"verify_signature": False})
    except jwt.InvalidTokenError as error:
        raise Unauthenticated(f"the token is not valid: {error}") from None
