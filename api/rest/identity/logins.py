"""Routes for listing and revoking sessions and API keys: the caller's own, or any user's for an administrator."""

from __future__ import annotations

from typing import Final

from api.access.audit.origin import split_origin
from api.access.identity import api_keys
from api.access.identity.permissions import EVERYBODY, SCOPE_NAMES, SELF_SERVICE, P, any_of, role_names
from api.base.errors import ApiError, Refused
from api.base.schemas import admin as schemas
from api.operations.commands.trading import check_rules
from api.rest.identity import key_terms
from api.rest.identity.recent_login import needs_password, require_recent_login
from api.rest.route import Call, Result, Route, read, write
from api.services import password_reset
from node.exchange import rejects
from node.exchange.commands import CreateKey, EndKey, EndKeyAndIssued, EndLogin
from node.exchange.identity.customers import check_customer
from node.exchange.identity.issued_keys import issued_by
from node.exchange.identity.users import User
from qaexchange.bodies.credentials import key_id_in
from qaexchange.bodies.logins import Key, Keys, Session, Sessions

ADMINISTER: Final = any_of(P.FREEZE_USER)
ADMINISTER_KEYS: Final = any_of(P.FREEZE_USER, P.MANAGE_CUSTOMERS)


def _owner(call: Call) -> User:
    """Return the user in the request's path, or else the caller. Raises Refused if there is no such user."""
    user_id = call.path.get("user_id", call.principal.user_id)
    return call.principal.user_of(call.context.machine, user_id, P.VIEW_USERS)


async def sessions(call: Call) -> Result:
    """List up to 100 of your login sessions, newest first. They end when revoked, too old, or idle for too long."""
    return Result(Sessions(sessions_of(call, _owner(call), call.principal.claims.grant.login_id)))


def sessions_of(call: Call, owner: User, current: str = "") -> list[Session]:
    """Return a user's active sessions, newest first. `current` is the id of the caller's session."""
    oldest_ns = call.context.replica.time_ns() - call.context.settings.login_days * key_terms.DAY_NS
    active = []
    for login in reversed(owner.logins.values()):
        address, key_id = split_origin(login.origin)
        if login.ended_ns or login.began_ns <= oldest_ns or (key_id and key_id not in owner.keys):
            continue
        is_current = login.login_id == current
        active.append(
            Session(login.login_id, login.began_ns, address, login.client, is_current, login.new_place, key_id or None)
        )
    return active


async def end_session(call: Call) -> Result:
    """Revoke one session on all nodes and close its WebSockets. `POST /api/auth/logout` revokes all sessions."""
    principal = call.principal
    principal.reject_api_key()
    session_id = call.path["session_id"]
    owner = _owner(call)
    login = owner.logins.get(session_id)
    is_current = owner is principal.user and session_id == principal.claims.grant.login_id
    if (login is None or login.ended_ns) and not is_current:
        raise Refused(rejects.LOGIN_NOT_FOUND, f"session_id {session_id!r}", zh=session_id)
    return await call.submit(EndLogin(owner.user_id, session_id, principal.user_id))


async def keys(call: Call) -> Result:
    """List your API keys, without their secrets."""
    owner = _owner(call)
    key_bodies = [
        Key(
            key.key_id,
            key.name,
            [name for scope, name in SCOPE_NAMES.items() if key.scopes & scope],
            key.addresses,
            key.expires_ns or None,
            key.created_ns,
            role_names(key.roles or owner.roles),
            key.issued_by or None,
            key.issuer_key_id or None,
            bool(key.suspension),
        )
        for key in owner.keys.values()
    ]
    issued = issued_by(call.context.machine, owner)
    suspended = sum(1 for _, key in issued if key.suspension)
    return Result(Keys(key_bodies, needs_password(call), len(issued), suspended))


async def create_key(call: Call) -> Result:
    """Create an API key, which a program can send in place of a password or token.

    Send your `password` unless you logged in within the last ten minutes. The key appears only in this response. It is
    limited by its scopes and by the roles that you have now, and can never change a password, a role or the
    cluster. You are notified by email if the exchange sends mail.
    """
    body: schemas.CreateKey = call.body
    principal = call.principal
    principal.reject_api_key()
    key_terms.check_addresses(body.addresses)
    if "manage" in body.scopes:
        key_terms.check_level(call, "the scope `manage`")
    await require_recent_login(call, "creating an API key", body.password, body.code, field="password")
    expires_ns = key_terms.expiry_ns(call, body.days, body.expires_ns)
    scopes = key_terms.scope_mask(body.scopes)
    made = api_keys.make(principal.user_id, call.context.security.random_bytes)
    created = await call.submit(
        CreateKey(
            principal.user_id,
            made.key_id,
            body.name,
            made.digest,
            scopes,
            expires_ns,
            list(body.addresses),
            principal.user_id,
            principal.user.generation,
        )
    )
    may = [name for scope, name in SCOPE_NAMES.items() if scopes & scope]
    password_reset.notify_new_key(call.services, principal.user, body.name, may, call.origin)
    return Result({**created.data, "key": made.text}, created.receipt)


async def end_key(call: Call) -> Result:
    """Revoke an API key by its id, name or whole text. Its tokens are revoked too, and its connections close."""
    call.principal.reject_api_key()
    return await _revoke_key(call)


async def _revoke_key(call: Call) -> Result:
    query: schemas.RevokeKeyQuery = call.query
    if query.revoke_issued:
        key_terms.check_level(call, "revoke_issued")
    kind = EndKeyAndIssued if query.revoke_issued else EndKey
    owner = _owner(call)
    named = key_id_in(call.path["key_id"])
    key_id = named
    if named not in owner.keys:  # an id comes first, so that a key named after it cannot be revoked in its place
        key_id = next((key.key_id for key in owner.keys.values() if key.name == call.path["key_id"]), named)
    try:
        return await call.submit(kind(owner.user_id, key_id, call.principal.user_id))
    except ApiError as error:
        if error.body.code != rejects.KEY_NOT_FOUND.code:
            raise
        detail = f"user {owner.user_id} has no key {named!r}; if it belongs to another user, it may still work"
        zh = f"用户 {owner.user_id} 没有密钥 {named!r}；如果它属于其他用户，可能仍然有效"
        raise Refused(rejects.KEY_NOT_FOUND, detail, error.body.details, zh=zh) from None


async def user_sessions(call: Call) -> Result:
    """List up to 100 of a user's login sessions, newest first."""
    return await sessions(call)


async def end_user_session(call: Call) -> Result:
    """Revoke one of a user's login sessions, and close its connections."""
    return await end_session(call)


async def user_keys(call: Call) -> Result:
    """List a user's API keys, without their secrets. A frozen user's keys work again when the user is unfrozen.

    An API key with the scope `manage` can do this only for a customer.
    """
    if not call.principal.may(P.FREEZE_USER):
        owner = _owner(call)
        check_rules(lambda _: check_customer(owner), call.context.machine)
    return await keys(call)


async def end_user_key(call: Call) -> Result:
    """Revoke a user's API key by its id, name or whole text, and close its connections.

    An API key with the scope `manage` can do this only for a customer who has no password.
    """
    return await _revoke_key(call)


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/auth/sessions", SELF_SERVICE, sessions),
    write("DELETE", "/api/auth/sessions/<session_id>", SELF_SERVICE, end_session),
    read("/api/auth/keys", EVERYBODY, keys),
    write("POST", "/api/auth/keys", EVERYBODY, create_key, schemas.CreateKey),
    write("DELETE", "/api/auth/keys/<key_id>", EVERYBODY, end_key, query=schemas.RevokeKeyQuery),
    read("/admin/users/<user_id>/sessions", ADMINISTER, user_sessions),
    write("DELETE", "/admin/users/<user_id>/sessions/<session_id>", ADMINISTER, end_user_session),
    read("/admin/users/<user_id>/keys", ADMINISTER_KEYS, user_keys),
    write(
        "DELETE", "/admin/users/<user_id>/keys/<key_id>", ADMINISTER_KEYS, end_user_key, query=schemas.RevokeKeyQuery
    ),
)
