"""Routes for setting up and turning off two-factor authentication (TOTP)."""

from __future__ import annotations

from typing import Final

import segno

from api.access.identity.permissions import SELF_SERVICE, P, any_of
from api.base.errors import Forbidden, Refused
from api.base.schemas import admin as schemas
from api.rest.identity.auth import second_factor_status, token_of
from api.rest.identity.recent_login import STAFF, reauthenticate, require_recent_login
from api.rest.route import Call, Result, Route, read, write
from api.services import second_factor
from node.exchange import rejects
from node.exchange.commands import EndFactor, SetFactor
from qaexchange.bodies.logins import NewFactor, RecoveryCodes, SecondFactor


async def shown(call: Call) -> Result:
    """Get your two-factor authentication status, and whether it is required for you."""
    factor = call.principal.user.factor
    return Result(
        SecondFactor(
            second_factor_status(call.principal),
            bool(call.principal.user.roles & call.services.factor_roles),
            factor.set_ns if factor is not None else None,
            len(factor.recovery) if factor is not None else 0,
        )
    )


async def begin(call: Call) -> Result:
    """Start setting up two-factor authentication. Returns a new TOTP secret, which is shown only once.

    It takes effect when you send one of its codes to `POST /api/auth/second-factor/confirm`. To replace an existing
    secret, include a `code` from that one.
    """
    if not call.context.machine.rules.has_factors:
        level = call.context.machine.rules.level
        raise Refused(
            rejects.RULES_NOT_RAISED,
            f"two-factor authentication is not supported at rules level {level}; run `qaexchange upgrade`",
            zh=f"当前规则级别为 {level}，请联系管理员升级",
        )
    user = await reauthenticate(call, call.body.password, call.body.code)
    made = second_factor.begin(call.services, user)
    return Result(NewFactor(made.secret, made.uri, segno.make(made.uri).svg_data_uri(scale=4, border=2), made.setup))


async def confirm(call: Call) -> Result:
    """Finish setting up two-factor authentication. From now on, logging in requires a code.

    All existing tokens are revoked. The response has a new token and ten recovery codes, which are shown only once.
    """
    body: schemas.ConfirmFactor = call.body
    principal = call.principal
    principal.reject_api_key()
    user, grant = principal.user, principal.claims.grant
    sealed, step = second_factor.confirmed(call.services, user, body.setup, body.code)
    codes = second_factor.recovery_codes(call.context.security.random_bytes)
    digests = [second_factor.digest(code) for code in codes]
    command = SetFactor(user.user_id, sealed, step, digests, user.user_id, user.generation, grant.login_id)
    made = await call.submit(command)
    token = token_of(call, user, grant, command.generation + 1)
    return Result(RecoveryCodes(user.user_id, codes, token["token"], token["expires_at"]), made.receipt)


async def end(call: Call) -> Result:
    """Turn off two-factor authentication. All existing tokens are revoked, and the response has a new one."""
    user = await reauthenticate(call, call.body.password, call.body.code)
    grant = call.principal.claims.grant
    if user.roles & call.services.factor_roles:
        raise Forbidden(
            "this exchange requires two-factor authentication; you can replace your authenticator but not turn it off",
            zh="本交易所要求启用双重验证，只能更换，不能关闭",
        )
    command = EndFactor(user.user_id, user.user_id, user.generation, grant.login_id)
    ended = await call.submit(command)
    return Result({**ended.data, **token_of(call, user, grant, command.generation + 1)}, ended.receipt)


async def disable_for_user(call: Call) -> Result:
    """Turn off two-factor authentication for a user who has lost their authenticator app and recovery codes.

    If the user has the role Admin, RiskManager, Settlement or Analyst, send `own_password` unless you logged in within
    the last ten minutes.
    """
    body: schemas.OwnPassword = call.body
    user = call.context.machine.users.get(call.path["user_id"])
    if user is None:
        raise Refused(rejects.USER_NOT_FOUND, f"user_id {call.path['user_id']!r}", zh=call.path["user_id"])
    if user.roles & STAFF:
        await require_recent_login(call, "turning off the second factor of staff", body.own_password, body.code)
    caller = call.principal.user
    return await call.submit(EndFactor(user.user_id, caller.user_id, caller.generation))


ROUTES: Final[tuple[Route, ...]] = (
    read("/api/auth/second-factor", SELF_SERVICE, shown),
    write("POST", "/api/auth/second-factor", SELF_SERVICE, begin, schemas.ProveOneself),
    write("POST", "/api/auth/second-factor/confirm", SELF_SERVICE, confirm, schemas.ConfirmFactor),
    write("POST", "/api/auth/second-factor/end", SELF_SERVICE, end, schemas.ProveOneself),
    write(
        "POST", "/admin/users/<user_id>/end-second-factor", any_of(P.CREATE_USER), disable_for_user, schemas.OwnPassword
    ),
)
