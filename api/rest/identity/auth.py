"""Routes for registration, login, logout, password changes and the current user."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final

from msgspec.structs import replace

from api.access.identity import email_addresses, node_tokens
from api.access.identity.client_address import address_key
from api.access.identity.common_passwords import refuse_common
from api.access.identity.hash_queue import Priority, Requester, authenticated_requester
from api.access.identity.permissions import PUBLIC, SELF_SERVICE
from api.access.identity.principal import Principal
from api.access.identity.tokens import Grant
from api.base.errors import LOGIN_FAILED, Forbidden, Refused, Unauthenticated
from api.base.schemas import admin as admin_schemas
from api.base.schemas import trading as trading_schemas
from api.operations.commands import trading as trading_commands
from api.operations.responses import objects as render
from api.rest.route import Call, Result, Route, read, write
from api.services import registration_quota
from api.services.logins import check_password, log_in
from node.exchange import rejects
from node.exchange.commands import (
    ChangePassword,
    ChangePasswordEndKeys,
    Command,
    CreateUser,
    EndLogin,
    RegisterUser,
    RevokeTokens,
    SetPassword,
)
from node.exchange.identity.users import User


async def register(call: Call) -> Result:
    """Register a user with the Trader role. No account is opened.

    Names are case-insensitive and Unicode-normalized. A name that looks like an existing one is rejected. An exchange
    with `[api] open_registration = false` responds with 403.
    """
    if not call.context.settings.open_registration and not _is_from_node(call):
        raise Forbidden(
            "registration is closed on this exchange; ask an administrator to create your user",
            zh="本交易所已关闭注册，请联系管理员创建用户",
        )
    return await register_user(call, call.body, trading_commands.register)


def _is_from_node(call: Call) -> bool:
    """Return True if the request is signed with a member's key, as those of `qaexchange up` are."""
    context = call.context
    members = {member.name for member in context.replica.status().members}
    now_s = context.clock.wall_ns() / 1e9
    try:
        keys = context.security.keys
        node_tokens.verify(keys, call.authorization, cluster=context.cluster, members=members, now_s=now_s)
    except Unauthenticated:
        return False
    return True


type NewUser = trading_schemas.Register | admin_schemas.UserFields


@dataclass(frozen=True, slots=True)
class Registration[Body: NewUser]:
    """A request for a new user that has passed its checks, with the hash of its password."""

    body: Body
    password_hash: str
    is_retry: bool  # the user exists, and was created with this request's key and password


async def register_user[Body: NewUser](call: Call, body: Body, command: Callable[[Body, str], RegisterUser]) -> Result:
    """Register a user, after normalizing the user name."""
    registration = await prepare_registration(call, body)
    made = await call.submit(await registration_command(call, registration, command))
    await confirm_registration(call, registration, made)
    return made


async def prepare_registration[Body: NewUser](call: Call, body: Body) -> Registration[Body]:
    """Check a request for a new user, and hash its password. Raises ApiError.

    The slow hash is skipped if the name is rejected or the request is a retry.
    """
    assert body.password is not None
    email_addresses.checked(body.email)
    services, caller = call.services, _caller(call)
    name = await services.names.for_registration(body.username, body.request_id)
    known = call.context.machine.usernames.get(name)
    if known is not None:
        await _check_retry_password(call, known, body, caller)
        # The exchange returns the original result, and ignores this hash.
        return Registration(body, known.password_hash, is_retry=True)
    if caller is None:
        registration_quota.check(services, call.origin, take=False)
    if services.context.settings.refuse_common_passwords:
        await refuse_common("password", body.password, name)
    if caller is None:
        digest = services.unknown_users.digest(name).hex()
        claimant = Requester(Priority.UNAUTHENTICATED, digest, address_key(call.origin))
    else:
        claimant = authenticated_requester(caller, call.origin)
    return Registration(body, await services.passwords.hash(body.password, claimant), is_retry=False)


async def registration_command[Body: NewUser](
    call: Call, registration: Registration[Body], command: Callable[[Body, str], RegisterUser]
) -> Command:
    """Return the command for a prepared registration, which must be submitted at once. Raises ApiError."""
    body = registration.body
    name = await call.services.names.for_registration(body.username, body.request_id)  # taken during the hashing?
    if _caller(call) is None and not registration.is_retry:
        registration_quota.check(call.services, call.origin, take=True)
    return _create_user_command(call, command(replace(body, username=name), registration.password_hash))


async def confirm_registration[Body: NewUser](call: Call, registration: Registration[Body], made: Result) -> None:
    """Raise Refused if a concurrent request with the same key created the user first, with another password."""
    if not registration.is_retry and made.data.get("repeated"):
        user = call.context.machine.users[made.data["user_id"]]
        await _check_retry_password(call, user, registration.body, _caller(call))


def _caller(call: Call) -> User | None:
    return None if call.maybe_principal is None else call.maybe_principal.user


async def _check_retry_password[Body: NewUser](call: Call, known: User, body: Body, requester: User | None) -> None:
    """Raise Refused if a retried registration has a different password than the original request.

    The client would otherwise believe that its new password was set. A mismatch counts as a failed login, so this check
    cannot be used to guess passwords.
    """
    assert body.password is not None
    try:
        await check_password(call.services, known, body.password, call.origin, requester=requester)
    except Unauthenticated:
        detail = f"request_id {body.request_id!r} was used with another password, or the password has changed since"
        raise Refused(rejects.REQUEST_ID_REUSED, detail, zh="该请求编号曾用于另一个密码，或密码已被修改") from None


def _create_user_command(call: Call, made: RegisterUser) -> Command:
    """Return the command that creates a user, tied to the current credentials of the caller.

    It takes effect only if those credentials have not been revoked by the time that it is applied.
    """
    generation = 0
    if call.maybe_principal is not None:
        call.check_again()
        generation = call.principal.user.generation
    if not call.context.machine.rules.keeps_logins:
        return made
    return CreateUser(
        made.username,
        made.password_hash,
        made.roles,
        made.request_id,
        made.phone,
        made.email,
        made.real_name,
        made.by,
        generation,
    )


async def login(call: Call) -> Result:
    """Log in and get an access token. An API key may be sent in place of the password.

    An unknown name takes the same time and gets the same error as a wrong password. A client that sends the token of an
    earlier login, even an expired one, is not delayed by other clients' failed logins.
    """
    body: trading_schemas.Login = call.body
    services, shown = call.services, call.authorization
    principal = await log_in(services, body.username, body.password, call.origin, call.client, shown, body.code)
    return _login_result(call, principal)


def _login_result(call: Call, principal: Principal) -> Result:
    """Build a login response.

    Its fields `password_given` and `second_factor` tell the web pages to ask for a new password or for two-factor
    setup.
    """
    user = principal.user
    return Result(
        {
            **token_of(call, user, principal.claims.grant, user.generation),
            **render.user_body(user),
            "permissions": sorted(principal.permissions),
            "password_given": user.password_given,
            "second_factor": second_factor_status(principal),
        }
    )


def second_factor_status(principal: Principal) -> str:
    """Return a user's two-factor authentication status: "set", "none" or "missing".

    "missing" means that the user must set it up before doing anything else.
    """
    return "set" if principal.user.factor is not None else "missing" if principal.lacks_factor else "none"


def token_of(call: Call, user: User, grant: Grant, generation: int) -> dict[str, Any]:
    """Issue an access token and return it with its expiry time. Raises Unauthenticated if the session is too old.

    `generation` counts the revocations of the user's tokens. If the request itself revoked them, pass the count right
    after that, not the current one, so that any later revocation also applies to this token.
    """
    token, expires_s = call.services.tokens.issue(user, grant, generation)
    return {"token": token, "expires_at": expires_s}


async def refresh(call: Call) -> Result:
    """Get a new token for the current session, unless the session is too old. The old token stays valid until it
    expires.
    """
    return _login_result(call, call.principal)


async def password(call: Call) -> Result:
    """Change your password. All existing tokens are revoked, and the response has a new one.

    API keys stay valid, and are listed in the response, unless `end_keys` is set.
    """
    body: admin_schemas.ChangePassword = call.body
    principal = call.principal
    principal.reject_api_key()
    user, grant = principal.user, principal.claims.grant
    generation, machine = user.generation, call.context.machine
    if body.end_keys and not machine.rules.checks_askers:
        detail = f"end_keys: not supported at rules level {machine.rules.level}; run `qaexchange upgrade`"
        raise Refused(
            rejects.RULES_NOT_RAISED,
            f"{detail}, or revoke keys one by one with `qaexchange key revoke`",
            zh="当前规则级别不支持同时撤销密钥，请逐个撤销",
        )
    await refuse_common("new_password", body.new_password, user.username)
    await check_password(call.services, user, body.old_password, call.origin, requester=user)
    new_hash = await call.services.passwords.hash(body.new_password, authenticated_requester(user, call.origin))
    if user.generation != generation or not principal.is_valid:
        raise Unauthenticated("the password or the session changed during this request", LOGIN_FAILED)
    command: Command = SetPassword(user.user_id, new_hash, user.user_id)
    if machine.rules.keeps_logins:
        change = ChangePasswordEndKeys if body.end_keys else ChangePassword
        command = change(user.user_id, new_hash, user.user_id, generation, grant.login_id)
    changed = await call.submit(command)
    token = token_of(call, user, grant._replace(since_s=0), generation + 1)
    keys = [key.name for key in user.keys.values() if not 0 < key.expires_ns <= machine.real_ns]
    return Result({**changed.data, **token, "keys": keys}, changed.receipt)


async def logout(call: Call) -> Result:
    """Log out everywhere. All your tokens are revoked on all nodes, and their WebSockets close.

    A session that was opened with an API key revokes only itself.
    """
    principal = call.principal
    user_id, grant = principal.user_id, principal.claims.grant
    if not grant.key_id:
        return await call.submit(RevokeTokens(user_id, user_id))
    if not grant.login_id:
        raise Forbidden(
            "there is no session to log out of: the request used an API key, which its owner can revoke",
            zh="本次请求直接使用了密钥，没有可退出的会话",
        )
    return await call.submit(EndLogin(user_id, grant.login_id, user_id))


async def me(call: Call) -> Result:
    """Get the current user, with roles, permissions, accounts and the token's expiry."""
    user = call.principal.user
    return Result(
        {
            **render.user_body(user),
            "permissions": sorted(call.principal.permissions),
            "accounts": list(user.accounts),
            "expires_at": call.principal.claims.expires_s,
            "created_at_ns": user.created_ns,
            "email": user.email,
            "password_given": user.password_given,
            "second_factor": second_factor_status(call.principal),
        }
    )


ROUTES: Final[tuple[Route, ...]] = (
    write("POST", "/api/auth/register", PUBLIC, register, trading_schemas.Register),
    write("POST", "/api/auth/login", PUBLIC, login, trading_schemas.Login),
    write("POST", "/api/auth/logout", SELF_SERVICE, logout),
    write("POST", "/api/auth/refresh", SELF_SERVICE, refresh),
    write("POST", "/api/auth/password", SELF_SERVICE, password, admin_schemas.ChangePassword),
    read("/api/auth/me", SELF_SERVICE, me),
)
